"""The text of a draft paper about an analysis: methods, limitations, and the items that its authors must add.

References:
    The STROBE statement, items 4 to 22, and CONSORT 2010.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from fabric_fl.analyses.presentation import Analysis, Context, Headline
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.sequential_testing import Look
from fabric_fl.analyses.text.methods import methods
from fabric_fl.data import DataSpec
from fabric_fl.data.labels import as_words
from fabric_fl.data.participant_flow import Flow
from fabric_fl.data.schema import Column, Number
from fabric_fl.ledger.display_names import listed
from fl_chaincode.records import Head, Task


@dataclass(frozen=True)
class PaperText:
    """A finished analysis with everything that the text of its paper needs.

    Attributes:
        task: The task's record on the ledger.
        head: The task's current state.
        analysis: Describes the task's kind and options in words.
        report: The task's results.
        context: What other tasks add to the results.
        names: The names of the organisations.
        planned: The day on which the plan was fixed.
        ended: The day of the last totals.
    """

    task: Task
    head: Head
    analysis: Analysis
    report: Report
    context: Context
    names: Sequence[str]
    planned: datetime.date
    ended: datetime.date

    @property
    def answer(self) -> Headline:
        """Return the headline that states the analysis's result in words."""
        return self.analysis.answer(self.report, self.context)

    def methods(self, variables: str) -> Iterator[tuple[str, str]]:
        """Yield (heading, paragraph) for each part of the draft paper's methods section.

        Args:
            variables: Name of the paper's table that explains the columns.
        """
        yield (
            "Design and setting",
            f"{listed(self.names)} analysed their records together; each organisation kept its own. The question, "
            f"the columns and the analysis were planned on {self.planned}, before its first totals. The last totals "
            f"were added on {self.ended}.",
        )
        yield (
            "Variables",
            " ".join((*self.analysis.variables(self.report), f"{variables} says what each column means.")),
        )
        if missing := " ".join(self._missing_data_sentences()):
            yield "Missing values", missing
        repeated = Look(self.context.look, self.analysis.plan.looks).sentence if self.analysis.is_test else ""
        pocock = repeated and f"{repeated} This is Pocock's limit."
        if statistics := " ".join(filter(None, (methods(self.task, self.head, self.report), pocock))):
            yield "Statistics", statistics

    def _missing_data_sentences(self) -> Iterator[str]:
        if isinstance(self.report.flow, Flow):
            yield f"{self.report.flow.sentence} No value was imputed."
        used = {column.name for column in self.report.findings.columns} if self.report.findings else set()
        flagged = [
            as_words(each.name) for each in self.analysis.terms.schema.features if each.flagged and each.name in used
        ]
        if flagged:
            yield f"Records with a missing value of {listed(flagged)} formed a separate category."

    def limits(self) -> Iterator[str]:
        """Yield the sentences of the draft paper's limitations section: the result's cautions and the method's."""
        yield from self.answer.cautions
        yield from self.analysis.limits(self.report)

    def open(self) -> Iterator[str]:
        """Yield the reporting items that the authors must still write, such as eligibility, with STROBE's numbers."""
        is_trial = self.analysis.plan.trial
        for text, items in (
            ("who was eligible, how they were found, and from when to when", "items 5 and 6"),
            ("how each organisation measured each column, and whether all did so in the same way", "item 8"),
            ("how the number of records was chosen", "item 10"),
            ("what the result means beside other studies, and for whom it holds", "items 20 and 21"),
            ("who funded the study, and which ethics committees approved it", "item 22"),
        ):
            yield text if is_trial else f"{text} ({items})"
        if is_trial:
            yield "how people were randomised, how allocation was concealed, who was blinded, and which harms occurred"


def variables(terms: DataSpec) -> Iterator[tuple[str, str]]:
    """Yield (name, range or levels as text) for each column, for the draft paper's table of variables."""
    for column in terms.schema.columns:
        yield column.name, _range_or_levels(column)


def _range_or_levels(column: Column) -> str:
    if isinstance(column, Number):
        unit = f" {column.unit}" if column.unit else ""
        dates = f", {column.between}" if column.between else ""
        return f"{column.low} to {column.high}{unit}{dates}"
    return ", ".join(column.answers)
