"""Read-only queries on the web server's local copy of the ledger, with one module per subject.

They return plain data, which the pages show and the JSON API returns.
"""

from fabric_fl.ledger.waiting import Wait
from fabric_fl.web.queries.column_counts import CountedColumn, counted_columns, fewest, question
from fabric_fl.web.queries.counts_progress import as_people_see, counts_for
from fabric_fl.web.queries.market import Market, market
from fabric_fl.web.queries.members import Member, MemberList, member, members, names, voters
from fabric_fl.web.queries.outcomes import TaskOutcome, number_to_use, task_outcome
from fabric_fl.web.queries.overview import Finding, Overview, overview
from fabric_fl.web.queries.pay import PaidSpan, Pay, explained, paid_spans, pay, recent_contributions
from fabric_fl.web.queries.rounds import RoundLine, RoundReport, round_lines, round_report
from fabric_fl.web.queries.tasks import TaskList, TaskReport, has_ended, task_list, task_report
from fabric_fl.web.queries.todo import Duty, Step, duties, steps

__all__ = [
    "CountedColumn",
    "Duty",
    "Finding",
    "Market",
    "Member",
    "MemberList",
    "Overview",
    "PaidSpan",
    "Pay",
    "RoundLine",
    "RoundReport",
    "Step",
    "TaskList",
    "TaskOutcome",
    "TaskReport",
    "Wait",
    "as_people_see",
    "counted_columns",
    "counts_for",
    "duties",
    "explained",
    "fewest",
    "has_ended",
    "market",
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
