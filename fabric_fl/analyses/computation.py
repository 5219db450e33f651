"""Define `Study`, the base class that computes an analysis: each organisation's totals, and results from their sum."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from copy import copy
from dataclasses import replace
from typing import Any, ClassVar

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses import encoding
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.options import Options
from fabric_fl.analyses.regression.design_matrix import Term, initial_count
from fabric_fl.analyses.report import Report
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.participant_flow import Flow, OwnFlow
from fabric_fl.data.random_rounding import KeyedUniform
from fabric_fl.data.schema import YesNo, canonical
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask

Model = npt.NDArray[Any]
"""The numbers that a round has committed: the mean of all organisations' digits, `[size]`."""
Secret = npt.NDArray[np.uint8]

FLOW = "flow"
"""The option with which new analyses count who was excluded. Analyses by earlier versions lack it."""
STEP = "step"
"""The name of the metric that ends an iterative analysis: the length of its last step, in standard errors."""


class Study(ABC):
    """The base class that computes an analysis: each organisation's sums, and the results from their total.

    Args:
        kind: The kind of analysis, such as "logistic".
        fields: The options from the task's `model` section. `organisations` is the number that take part.
        terms: The data specification that all organisations' tables follow.

    Attributes:
        options: The fields that a task file allows under `model` besides `kind`, each with a line of help.
        iterates: Whether rounds repeat until convergence, which is when `evaluate` reports a `step` of at most 0.00001.
        fields: The options as the task's record stores them, without those that have no effect.
        width: Number of base-256 digits in which each sum is sent.
        rounds: Maximum number of rounds.
        can_count_flow: Whether the class supports counting the participant flow (people analysed and excluded). If so,
            new analyses count it.
        has_flow: Whether this task's updates end with these counts of people. The option `flow` sets it.
        impossible: By column, the indices of the levels in which the analysis plan says that the outcome cannot occur.

    Raises:
        StudyError: The options do not fit the schema.
    """

    options: ClassVar[Mapping[str, str]] = {}
    iterates: ClassVar[bool] = False
    width = 4
    rounds = 1
    can_count_flow: ClassVar[bool] = False
    _chance: KeyedUniform | None = None
    _table: Table | None = None
    _own_flow: OwnFlow | None = None

    def __init__(self, kind: str, fields: Mapping[str, Any], terms: DataSpec) -> None:
        options = Options(kind, fields)
        self.kind, self.terms = kind, terms
        self.target = terms.schema.column(terms.schema.target)
        self.organisations = options.organisations()
        self.fields: dict[str, Any] = {"organisations": self.organisations}
        self.has_flow = options.flag(FLOW) and self.can_count_flow
        self.fields |= {FLOW: True} if self.has_flow else {}
        self.impossible = impossible_levels(terms)
        self._read(options)
        options.end()
        self._prepare()

    @abstractmethod
    def _read(self, options: Options) -> None:
        """Read and store the analysis's options from the task's `model` section. Subclasses implement this."""

    @abstractmethod
    def _prepare(self) -> None:
        """Check the analysis's options against the schema, and set derived attributes. Subclasses implement this."""

    @property
    def architecture(self) -> str:
        """Return the analysis's options as canonical JSON, the form in which the task stores them on the ledger."""
        return canonical(self.fields)

    @property
    @abstractmethod
    def count(self) -> int:
        """Return how many integers an organisation's update has in one round, before they are split into digits."""

    @property
    def size(self) -> int:
        """Return the length of the model's vector: the number of totals times the digits per total."""
        return self.width * self.count

    @property
    def secrets(self) -> int:
        """Return how many secret random bytes an organisation needs per round, for the carries that `digits` adds."""
        return (self.width - 1) * self.count

    def at_home(self, table: Table, chance: KeyedUniform) -> Study:
        """Return a copy of the analysis that can compute one organisation's totals, because it holds its table.

        Args:
            table: All the organisation's records, including those that will be excluded.
            chance: The organisation's keyed pseudorandom function, with which it randomly rounds counts.
        """
        own = copy(self)
        own._table, own._chance = table, chance
        return own

    @property
    def chance(self) -> KeyedUniform:
        """Return the organisation's keyed pseudorandom function, with which counts are randomly rounded for privacy.

        Raises:
            StudyError: The analysis has not been bound to an organisation's table and key with `at_home`.
        """
        if self._chance is None:
            raise StudyError("an analysis counts in the name of an organisation: see Study.at_home")
        return self._chance

    @property
    def required(self) -> tuple[str, ...]:
        """Return the columns in which a missing value excludes a record."""
        return ()

    def missing(self, table: Table) -> dict[str, Mask]:
        """Return, for each required column, a mask of the records that have no usable value in it."""
        return {name: ~table.given(name) for name in self.required}

    def _ineligible(self, table: Table) -> dict[str, Mask]:
        """Return, by column, a mask of the records with a level in which the plan calls the outcome impossible."""
        return {name: np.isin(table.values[name], codes) for name, codes in self.impossible.items()}

    def eligible(self, table: Table) -> Table:
        """Return the table without the records in which, according to the analysis plan, the outcome cannot occur."""
        return table.take(~np.any([*self._ineligible(table).values()], axis=0)) if self.impossible else table

    def own_flow(self, table: Table, records: Table, held_out: Table | None = None) -> OwnFlow:
        """Return the exact numbers of an organisation's people who are available, excluded and analysed.

        Args:
            table: All the organisation's records, except the held-out ones.
            records: The records that are analysed.
            held_out: The records that are held out to test the model; None if there are none.
        """
        analysed = np.isin(table.rows, records.rows) & (len(records) >= self.terms.schema.least)
        tested = 0 if held_out is None else len(np.unique(held_out.by_group()))
        return OwnFlow.of(table, analysed, self.missing(table), tested, self._ineligible(table))

    def with_flow(self, flow: OwnFlow) -> Study:
        """Return a copy of the analysis that reports the given counts of available, excluded and analysed people.

        Otherwise the analysis derives the counts from the table that it holds, which is wrong if records have already
        been removed from that table.
        """
        own = copy(self)
        own._own_flow = flow
        return own

    @property
    def flow_count(self) -> int:
        """Return how many numbers at the end of each update count the available, excluded and analysed people."""
        return Flow.size(self.required, self.impossible) if self.has_flow else 0

    def flow_totals(self) -> list[int]:
        """Return an organisation's counts of available, excluded and analysed people, to append to its update.

        The counts are sent in every round, so that the newest committed model always has them. The list is empty if the
        task does not collect these counts.
        """
        if not self.has_flow:
            return []
        chance = self.chance
        if self._own_flow is None:
            assert self._table is not None  # It is set together with the random function.
            self._own_flow = self.own_flow(self._table, self.usable(self._table))
        return self._own_flow.totals(chance)

    def flow(self, model: Model, records: int) -> Flow:
        """Return a committed model's participant flow: how many people were available, excluded and analysed.

        Args:
            model: The committed model.
            records: Number of analysed records. It is used only for a task that does not count its participant flow.
        """
        if not self.has_flow:
            return Flow.not_recorded(records, self.organisations)
        totals = encoding.totals(model[-self.width * self.flow_count :], self.organisations, self.width).tolist()
        yes_no = isinstance(self.target, YesNo)
        flow = Flow.from_totals(totals, self.required, self.organisations, yes_no=yes_no, impossible=self.impossible)
        return replace(flow, noun=self.terms.noun)

    @property
    def columns_read(self) -> tuple[str, ...]:
        """Return the names of the table columns that the analysis uses, except the outcome and the follow-up time."""
        known = [column.name for column in self.terms.schema.columns]
        named = self.fields.get("columns")
        if named is None:  # By default, survival curves use only their `by` column, and other analyses use all.
            named = [self.fields.get("by")] if self.kind == "survival" else known
        parts = [part for name in named if name for part in ([name] if name in known else name.split(":"))]
        return tuple(name for name in dict.fromkeys(parts) if name not in (self.target.name, self.fields.get("time")))

    @property
    def left_out(self) -> str:
        """Return a phrase that explains why some of an organisation's records are excluded from the analysis."""
        return f"others lack a value, or are fewer than {self.terms.schema.least} of their group"

    @abstractmethod
    def usable(self, table: Table) -> Table:
        """Return the records to include: those that are complete, and in groups that are large enough."""

    @abstractmethod
    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return an organisation's totals for a round, `[count]`.

        Args:
            table: The organisation's usable records.
            before: The model from which the round starts; None in the first round.
        """

    def digits(self, totals: encoding.Integers, secret: Secret | None) -> npt.NDArray[np.float64]:
        """Encode an organisation's integer sums as base-256 digits, which federated averaging can add exactly.

        `secret` holds random carries between neighbouring digits, which leave each value unchanged. They keep the
        summed digits from revealing how a sum is divided among the organisations.
        """
        return encoding.digits(totals, self.width, None if secret is None else secret.reshape(len(totals), -1))

    def added_up(self, model: Model) -> encoding.Integers:
        """Return the totals of all organisations together, `[count]`, which a committed model holds."""
        return encoding.totals(model, self.organisations, self.width)

    def check(self) -> None:
        """Reject an analysis if the counts taken before the task show too few records with, or without, the outcome.

        Raises:
            StudyError: FL-DATA-TOO-FEW.
        """
        if self.terms.counts is None or not isinstance(self.target, YesNo):
            return
        for word, number in zip(("no", "yes"), self.terms.counts[self.target.name][1:], strict=True):
            if number < self.terms.schema.least:
                raise too_few_records_error(
                    f"{self.target.name}: {number} {word} were counted, and an analysis needs {self.terms.schema.least}"
                )

    def evaluate(self, model: Model) -> dict[str, float]:
        """Return metrics of the analysis's progress, computed from the model without any records; by default none."""
        return {}

    def follows(self, before: Model | None, model: Model) -> bool:
        """Return whether the progress recorded in `model` is what the previous round's model `before` implies.

        The audit calls this. The base class records no progress between rounds, so it returns True.
        """
        return True

    @property
    def needed(self) -> tuple[str, ...]:
        """Return the columns that a record needs for a prediction."""
        return ()

    def outputs(self, model: Model, table: Table) -> dict[str, npt.NDArray[np.float64]]:
        """Return a model's predictions for each record, by output name.

        Raises:
            StudyError: The analysis makes no prediction for single records.
        """
        remedy = "`fabric-fl results TASK` shows what it has found."
        raise StudyError(f"a {self.kind} analysis makes no prediction for single records", remedy=remedy)

    @abstractmethod
    def report(self, model: Model) -> Report:
        """Return the results of a committed model.

        Raises:
            StudyError: The model contains no records' totals.
        """


def impossible_levels(terms: DataSpec) -> dict[str, list[int]]:
    """Return, by column, the codes of the levels in which the analysis plan says that the outcome cannot occur.

    Raises:
        StudyError: The schema lacks such a column or level, or nobody would be left to compare.
    """
    plan, known, codes = terms.plan or AnalysisPlan(""), {each.name: each.answers for each in terms.schema.features}, {}
    for name, levels in plan.impossible.items():
        answers = known.get(name, ())
        if name == plan.about or not set(levels) < set(answers):
            raise StudyError(
                f"`impossible` in the plan names {', '.join(levels)} of {name}; expected some, but not all, levels of "
                "a category or yes-no column other than the outcome and `about`"
            )
        codes[name] = [answers.index(level) for level in levels]
    return codes


def require_records(terms: DataSpec, columns: Iterable[Term], smallest: int) -> None:
    """Reject a regression that has fewer records per predictor than the schema's minimum cell size, `least`.

    Args:
        terms: The task's data specification. Nothing is rejected while it has no initial counts.
        columns: The predictors, without an intercept.
        smallest: Minimum number of records that must have a level for its indicator to count as a predictor.

    Raises:
        StudyError: FL-DATA-TOO-FEW.
    """
    counts, least = terms.counts, terms.schema.least
    if counts is None:
        return
    records = sum(counts[terms.schema.target][1:])
    kept = sum(
        all(factor.kind == "number" or initial_count(counts, factor) >= smallest for factor in column.factors)
        for column in columns
    )
    if records < least * kept:
        raise too_few_records_error(
            f"{records:,} records were counted, and a regression of {kept} columns needs {least * kept:,}"
        )


def too_few_records_error(message: str) -> StudyError:
    """Return the error for an analysis with too few records."""
    remedy = "Take fewer columns, or columns with larger groups; more organisations help, too."
    return StudyError(message, code="FL-DATA-TOO-FEW", remedy=remedy)
