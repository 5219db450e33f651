"""What a reviewer asks of a study beside its tables: how it was done, what limits it, and what only its authors know.

References:
    The STROBE statement, whose items 4 to 22 are the questions that are answered here.
"""

from __future__ import annotations

import datetime
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from fabric_fl.analyses.report import Report
from fabric_fl.data import Terms
from fabric_fl.data.plan import Plan
from fabric_fl.data.schema import Column, Number
from fabric_fl.data.spoken import spoken
from fabric_fl.explain.methods import methods
from fabric_fl.ledger.names import listed
from fl_chaincode.records import Head, Task

_REGRESSIONS = ("linear", "logistic", "poisson", "cox")
_FEW = 10  # outcomes for each column, below which ratios are often too large
_MUCH = 0.05  # of the records: so many lacked a value that the result may be wrong by it


@dataclass(frozen=True)
class Described:
    """A study as its ledger describes it.

    Attributes:
        task: Its record.
        head: Where it stands.
        terms: What its columns mean.
        report: What it has found.
        names: What the organisations are called.
        planned: The day on which the plan was fixed.
        ended: The day of the last sum.
    """

    task: Task
    head: Head
    terms: Terms
    report: Report
    names: Sequence[str]
    planned: datetime.date
    ended: datetime.date

    @property
    def plan(self) -> Plan:
        return self.terms.plan or Plan("")

    @property
    def untold(self) -> Mapping[str, str]:
        """Return the columns for which nothing is adjusted, with why."""
        return {
            next(_columns(record["term"])): record["why"]
            for record in self.report.records
            if "not adjusted for it" in (record.get("why") or "")
        }

    @property
    def used(self) -> Sequence[str]:
        """Return the columns of which a regression tells something."""
        terms = [record["term"] for record in self.report.records if record.get("why") is None]
        return list(dict.fromkeys(name for term in terms for name in _columns(term) if name != "intercept"))

    def methods(self, variables: str) -> Iterator[tuple[str, str]]:
        """Yield headings and paragraphs of how it was done.

        Args:
            variables: Which table says what the columns mean.
        """
        least, is_regression = self.terms.schema.least, self.task.model.kind in _REGRESSIONS
        yield (
            "Design and setting",
            f"{listed(self.names)} analysed their records together; each organisation kept its own. The question, "
            f"the columns and the analysis were fixed on {self.planned}, before the study's own first sum. The last "
            f"sum is of {self.ended}.",
        )
        yield "Variables", " ".join(self._variables(variables))
        if self.report.flow:
            yield "Missing values", " ".join(self._missing())
        said = [methods(self.task, self.head, self.report)]
        if is_regression:
            said.append("Intervals are of 95 %, tests are two-sided, and no p was corrected for the number of tests.")
            said.append(
                f"A column was used where it tells apart {2 * least} people, {(least + 1) // 2} at each of three "
                f"organisations or {least} at each of two."
            )
        if self.report.records and "organisations_p" in self.report.records[-1]:
            said.append("Whether organisations differ was tested with Cochran's Q.")
        if "time_p" in self.report.facts:
            said.append("Whether ratios change with time was tested with the score test against time.")
        yield "Statistics", " ".join(filter(None, said))

    def _variables(self, table: str) -> Iterator[str]:
        schema, about = self.terms.schema, self.plan.about
        time = json.loads(self.task.model.architecture or "{}").get("time")
        yield f"The outcome is {spoken(schema.target)}."
        if time and self.task.model.kind == "poisson":
            yield f"It was counted in a time, {spoken(time)}."
        elif time:
            yield f"The column “{time}” holds the time to that event, or to the end of observation."
        if about:
            yield f"The question is about {spoken(about)}, which was {'' if self.plan.trial else 'not '}given by lot."
        if self.task.model.kind in _REGRESSIONS and len(self.used) > 1:
            yield f"Each result is at equal values of the others: {listed(list(map(spoken, self.used)))}."
        yield f"{table} says what each column means."

    def _missing(self) -> Iterator[str]:
        lacked = [(label.removeprefix("lacked "), n) for label, n in self.report.flow if label.startswith("lacked ")]
        flagged = [spoken(name) for name in self.used if self.terms.schema.column(name).flagged]
        if lacked:
            told = listed([f"{spoken(name)} {number:,}" for name, number in lacked])
            yield f"Records that lacked a value were left out ({told}); no value was made up."
        else:
            yield "No record was left out for lack of a value."
        if flagged:
            are = "is" if len(flagged) == 1 else "are"
            yield f"Where {listed(flagged)} {are} not known, the model has a column that says so."

    def limits(self) -> Iterator[str]:
        """Yield what may be wrong with the result, as far as the ledger can tell."""
        target, about = spoken(self.terms.schema.target), self.plan.about
        if self.task.model.kind in _REGRESSIONS and not self.plan.trial:
            if about:
                yield (
                    f"Those who differ in {spoken(about)} may differ in more than the columns above, which may explain "
                    "the result."
                )
            else:
                yield f"What goes along with {target} need not be its cause."
        if self.untold:
            names = listed(list(map(spoken, self.untold)))
            yield f"Results are not adjusted for {names}; why, stands below the table."
        flow = dict(self.report.flow)
        lacking = sum(number for label, number in self.report.flow if label.startswith("lacked "))
        taken = flow.get("took part", 0)
        if lacking > _MUCH * (lacking + taken):
            share = 100 * lacking / (lacking + taken)
            yield (
                f"About {share:.0f} of 100 records lacked a value. If these people are unlike the others, the result "
                "is wrong by it."
            )
        if self.task.model.kind in ("logistic", "cox"):
            yes = flow.get(f"had {self.terms.schema.target}", 0)
            fewer = min(yes, taken - yes) if self.task.model.kind == "logistic" else yes
            columns = sum(record.get("ratio") is not None for record in self.report.records)
            if fewer < _FEW * columns:
                yield f"There are fewer than ten outcomes for each of the {columns} rows: ratios may be too large."
        yield "Who is in the records of two organisations counts twice."

    def open(self) -> Iterator[str]:
        """Yield what a journal asks and the ledger does not know, with the items of STROBE."""
        is_trial = self.plan.trial
        for text, items in (
            ("who was eligible, how they were found, and from when to when", "items 5 and 6"),
            ("how each organisation measured each column, and whether they did so alike", "item 8"),
            ("why there are so many records and not more", "item 10"),
            ("what the result means beside other studies, and for whom it holds", "items 20 and 21"),
            ("who paid, and which ethics committees agreed", "item 22"),
        ):
            yield text if is_trial else f"{text} ({items})"
        if is_trial:
            yield "how the lot was drawn and kept secret, who knew the groups, and what harm was seen"


def variables(terms: Terms) -> Iterator[tuple[str, str]]:
    """Yield each column with what it may hold."""
    for column in terms.schema.columns:
        yield column.name, _meaning(column)


def _meaning(column: Column) -> str:
    if isinstance(column, Number):
        unit = f" {column.unit}" if column.unit else ""
        dates = f", {column.between}" if column.between else ""
        return f"{column.low} to {column.high}{unit}{dates}"
    return ", ".join(column.answers)


def _columns(term: str) -> Iterator[str]:
    """Yield the columns of which a row tells: "age:sex: male" is of age and sex."""
    for part in re.split(r":(?! )", term.partition(" where ")[0]):
        yield part.partition(": ")[0]
