"""Read-only queries on the web server's local copy of the ledger, with one module per subject.

They return plain data, which the pages show and the JSON API returns.
"""

from fabric_fl.ledger.waiting import Wait
from fabric_fl.web.queries.column_counts import CountedColumn, counted_columns, fewest, question
from fabric_fl.web.queries.counts_progress import BeingCounted, as_people_see, being_counted, counts_for
from fabric_fl.web.queries.market import Market, market
from fabric_fl.web.queries.members import Member, MemberList, member, members, names, voters
from fabric_fl.web.queries.outcomes import TaskOutcome, medians, number_to_use, task_outcome
from fabric_fl.web.queries.overview import Finding, Overview, overview
from fabric_fl.web.queries.pay import PaidRound, PaidSpan, Pay, explained, paid_spans, pay, recent_contributions
from fabric_fl.web.queries.rounds import RoundLine, RoundReport, round_lines, round_report
from fabric_fl.web.queries.tasks import (
    Curve,
    TaskLine,
    TaskList,
    TaskReport,
    curves,
    has_ended,
    task_list,
    task_report,
)
from fabric_fl.web.queries.todo import Duty, Step, duties, steps

__all__ = [
    "BeingCounted",
    "CountedColumn",
    "Curve",
    "Duty",
    "Finding",
    "Market",
    "Member",
    "MemberList",
    "Overview",
    "PaidRound",
    "PaidSpan",
    "Pay",
    "RoundLine",
    "RoundReport",
    "Step",
    "TaskLine",
    "TaskList",
    "TaskOutcome",
    "TaskReport",
    "Wait",
    "as_people_see",
    "being_counted",
    "counted_columns",
    "counts_for",
    "curves",
    "duties",
    "explained",
    "fewest",
    "has_ended",
    "market",
    "medians",
    "member",
    "members",
    "names",
    "number_to_use",
    "overview",
    "paid_spans",
    "pay",
    "question",
    "recent_contributions",
    "round_lines",
    "round_report",
    "steps",
    "task_list",
    "task_outcome",
    "task_report",
    "voters",
]
