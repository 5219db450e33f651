"""`Analysis`, the base class that describes an analysis and its result in words for pages, commands and papers."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar

from fabric_fl.analyses.computation import Model, Study
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.kinds.data_checks import contradictions, require_acceptable
from fabric_fl.analyses.kinds.sentences import with_level
from fabric_fl.analyses.report import Report
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.clarifications import Clarification
from fabric_fl.data.errors import OpenQuestionError
from fabric_fl.data.labels import as_words
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table

if TYPE_CHECKING:
    from fabric_fl.analyses.calculator import Calculator


class Picture(StrEnum):
    """The type of chart with which a result is shown. `DOTS` is an icon array of a hundred dots for each group."""

    CURVES = "curves"
    DOTS = "dots"
    FOREST = "forest"
    CALCULATOR = "calculator"
    BARS = "bars"
    TABLE = "table"


@dataclass(frozen=True)
class Headline:
    """The sentences that state an analysis's result at the top of its web page.

    Attributes:
        sentence: The main result in one sentence. A list of analyses shows only this.
        people: The text after the sentence, which says how large the difference is and how uncertain.
        numbers: The text that says whose records were analysed, and gives the ratios with their intervals.
        cautions: Sentences that say what the result does not show, and that are part of the result.
        checks: Sentences on how reliable the result is, each paired with whether it supports the result.
        p: The p-value of the planned test, if there is one.
        claims: Whether the sentence states that there is a difference or an association.
        associated: The columns that are associated with the outcome after correction for multiple testing.
        shows_ratio: False if a single ratio for the exposure column would mislead.
        ratios: The part of `numbers` with the ratios.
    """

    sentence: str
    people: str = ""
    numbers: str = ""
    cautions: tuple[str, ...] = ()
    checks: tuple[tuple[str, bool], ...] = ()
    p: float | None = None
    claims: bool = False
    associated: tuple[str, ...] = ()
    shows_ratio: bool = True
    ratios: str = ""

    @property
    def limits(self) -> str:
        """Return the cautions as one paragraph."""
        return " ".join(self.cautions)

    @property
    def lead(self) -> str:
        """Return the headline sentence, followed by the sentences that give its numbers and uncertainty."""
        return f"{self.sentence} {self.people}".rstrip()


@dataclass(frozen=True)
class Context:
    """Facts from the ledger that affect how a result is worded, such as earlier analyses of the same outcome.

    Attributes:
        curves: The report of a separate task that computed survival curves for the same research question.
        earlier: How many earlier analyses tested this outcome in these people.
        look: Which run of a repeated analysis this is; 1 for the first.
        brought: For a linked analysis, how many complete records each organisation submitted, by its name.
    """

    curves: Report | None = None
    earlier: int = 0
    look: int = 1
    brought: Mapping[str, int] = field(default_factory=dict)


class Analysis(ABC):
    """The base class that describes an analysis and its result in words, for web pages, commands and papers.

    A new kind of analysis inherits from `Study`, which computes it, and from this class. A kind with several versions
    returns each version's `Study` class from `computed_by`. See `fabric-fl docs own-studies`.

    Args:
        kind: The kind of analysis, such as "logistic".
        fields: Its options.
        terms: The task's data specification, with its schema and analysis plan.

    Attributes:
        defaults: Options that new tasks have unless they say otherwise.
        effect: What its estimates are called, such as "odds ratio"; "" if it has none.
        is_test: Whether it tests for a difference, and so counts towards warnings about multiple testing.
        has_calculator: Whether the analysis offers a calculator that predicts one person's outcome.
        reveals_categories: Whether its totals can reveal how many people an organisation has in each category.
        companion: Where its table goes in the draft paper of another analysis of the same columns: before that
            analysis's table if negative, after it if positive, and nowhere if 0.
    """

    defaults: ClassVar[Mapping[str, Any]] = {}
    effect: ClassVar[str] = ""
    is_test: ClassVar[bool] = True
    has_calculator: ClassVar[bool] = False
    reveals_categories: ClassVar[bool] = False
    companion: ClassVar[int] = 0

    def __init__(self, kind: str, fields: Mapping[str, Any], terms: DataSpec) -> None:
        self.kind, self.fields, self.terms = kind, dict(fields), terms
        self.target = terms.schema.column(terms.schema.target)

    @classmethod
    def computed_by(cls, fields: Mapping[str, Any] | None) -> type[Study]:
        """Return the `Study` class that computes a task with these options.

        If `fields` is None, return the class whose `options` describe what a new task accepts.
        """
        if not issubclass(cls, Study):
            raise StudyError(f"no Study computes {cls.__name__}")
        return cls

    @classmethod
    def new_study(cls, kind: str, fields: Mapping[str, Any], terms: DataSpec) -> Study:
        """Create the `Study` that computes a new task, in the newest version that supports these options."""
        return cls.computed_by(None)(kind, fields, terms)

    @cached_property
    def plan(self) -> AnalysisPlan:
        """Return the task's plan; an empty one if it has none."""
        return self.terms.plan or AnalysisPlan("")

    @cached_property
    def outcome(self) -> str:
        """Return the name of the outcome column as it is written in a sentence."""
        return as_words(self.target.name)

    @abstractmethod
    def planned(self) -> str:
        """Return what will be computed, as a clause without a full stop, for those who decide whether to take part."""

    @abstractmethod
    def answer(self, report: Report, context: Context) -> Headline:
        """Return a headline that states the report's result in words. The report has at least one row."""

    @abstractmethod
    def picture(self, report: Report) -> Picture:
        """Return the type of chart, or a plain table, with which the report is to be shown."""

    @abstractmethod
    def methods(self, report: Report) -> Iterable[str]:
        """Return the sentences of a paper's paragraph on statistics. They mention each option that the task has."""

    @abstractmethod
    def limits(self, report: Report) -> Iterable[str]:
        """Return the sentences of a paper's limitations section, without the cautions that the headline already has."""

    def variables(self, report: Report) -> Iterable[str]:
        """Return the sentences of a paper's paragraph on variables."""
        return [f"The outcome is {self.outcome}."]

    @property
    def ineligible(self) -> str:
        """Return a clause that names the people who are excluded because they cannot have the outcome.

        The analysis plan's `impossible` entry names these people by column and level. Without one, the result is "".
        """
        columns = ((self.terms.schema.column(name), levels) for name, levels in self.plan.impossible.items())
        who = " or ".join(with_level(column, level) for column, levels in columns for level in levels)
        return who and f"{self.terms.noun} {who} are excluded, because {self.outcome} is impossible in them"

    def reveals(self) -> Iterable[str]:
        """Return what the combined totals reveal about a single organisation, as clauses without a full stop."""
        return ()

    def questions(self) -> Iterable[Clarification]:
        """Return the study-design questions that the analyst answers in the plan before the task is created."""
        return ()

    def check_design(self) -> None:
        """Reject a plan whose study-design answers show a bias that no analysis can correct.

        Raises:
            StudyError: FL-STUDY-DESIGN.
        """
        return

    def table_questions(self, table: Table) -> Iterable[Clarification]:
        """Return the questions that an organisation must answer about its own table before it takes part.

        `ReadingOptions.answers` has the answers.
        """
        return ()

    def check_table(self, table: Table, answers: Mapping[str, str]) -> list[str]:
        """Check an organisation's table against the analysis plan, and return warnings about contradictions.

        The table may raise questions for its owner, such as whether a patient's rows are successive periods, and
        `answers` holds the replies. An unanswered question is a warning, or an error if the plan requires answers.

        Raises:
            TableError: An answer is missing (FL-DATA-AMBIGUOUS), or an answer rules the table out (FL-DATA-DESIGN).
        """
        warnings = [*contradictions(table, self.plan)]
        for question in self.table_questions(table):
            if question.key in answers:
                require_acceptable(question, answers)
            elif not self.plan.requires_answers:
                warnings.append(f"{question.sentence}.")
            else:
                raise OpenQuestionError(question.text, replace(question, assumed=""))
        return warnings

    def calculator(self, model: Model) -> Calculator:
        """Return the calculator that predicts the outcome of one person from a committed model.

        Raises:
            StudyError: The analysis has no calculator (FL-CALCULATOR).
        """
        raise StudyError(
            f"an analysis of the kind {self.kind} has no calculator: it does not predict a person's own outcome",
            code="FL-CALCULATOR",
            remedy="`fabric-fl results TASK` shows its results.",
        )


class Undescribed(Analysis):
    """Gives generic sentences for an analysis that has none, such as a plug-in's `Study` without an `Analysis`."""

    def planned(self) -> str:
        """Return a generic clause for approvers that names only the kind of analysis."""
        return f"an analysis of the kind {self.kind} is computed from these columns"

    def answer(self, report: Report, context: Context) -> Headline:
        """Return the report's title as the result's headline."""
        return Headline(f"{report.title.rstrip('.')}.")

    def picture(self, report: Report) -> Picture:
        """Choose the chart for a plug-in's report from its field `picture`; a table if that names no known chart."""
        drawn = {"ratios": Picture.FOREST, "differences": Picture.FOREST, "curves": Picture.CURVES}
        return (drawn | {"importance": Picture.BARS}).get(report.picture, Picture.TABLE)

    def methods(self, report: Report) -> Iterable[str]:
        """Return no sentences for a paper's methods section, because the plug-in describes none."""
        return ()

    def limits(self, report: Report) -> Iterable[str]:
        """Return no sentences for a paper's limitations section, because the plug-in describes none."""
        return ()
