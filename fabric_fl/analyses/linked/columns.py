"""Build the design matrix of a linked regression, and record which organisation holds each predictor."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from fractions import Fraction
from typing import Any

import numpy as np

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.linked.errors import CrossingError
from fabric_fl.analyses.linked.party import HolderInput, LinkedPlan
from fabric_fl.analyses.linked.record_linkage import Key, normalise
from fabric_fl.analyses.linked.regressions import cannot_fit_error, singles_out
from fabric_fl.analyses.options import Options
from fabric_fl.analyses.regression.design_matrix import Float64, Predictors, complete, in_units, predictors
from fabric_fl.data.schema import Number, YesNo
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.data.values import Integers, missing_in

LINEAR, LOGISTIC = "linear", "logistic"
_BITS = {LINEAR: 16, LOGISTIC: 13}
_MAX_SUM_OF_SQUARES = 2.0**61


class LinkedDesign:
    """The predictors and outcome of a linked regression, and which organisation holds each.

    Args:
        kind: `linear` or `logistic`.
        fields: The options of the task's model: `columns` and `reference`.
        terms: The task's data specification, whose `crossing` says which organisation holds each column.

    Attributes:
        fields: The options as the task's record stores them.
        whole: The schema before numeric columns are converted to categories at the task's cut points.
        owners: MSP ID of the organisation that holds each predictor, in order and without the intercept, then of the
            organisation that holds the target.

    Raises:
        StudyError: The options do not fit the schema.
    """

    def __init__(self, kind: str, fields: Mapping[str, Any], terms: DataSpec) -> None:
        if terms.crossing is None:
            raise StudyError("the task does not say which organisation holds each column", code="FL-TASK-CROSSING")
        options = Options(kind, fields)
        names, reference = options.names("columns"), options.words("reference")
        options.end()
        self.kind, self.crossing = kind, terms.crossing
        self.whole = terms.schema
        self.terms = DataSpec(terms.crossing.levelled(terms.schema))
        schema = self.terms.schema
        self.target = schema.column(schema.target)
        wanted = Number if kind == LINEAR else YesNo
        if not isinstance(self.target, wanted):
            noun = "a number without `cuts`" if kind == LINEAR else "yes or no"
            raise StudyError(f"the target {schema.target} is not {noun}, which {kind} needs", code="FL-TASK-CROSSING")
        names = names or [column.name for column in schema.features]
        self.fields = {"columns": names} | ({"reference": reference} if reference else {})
        self.predictors: Predictors = predictors(self.terms, names, reference, without=(schema.target,))
        self.owners = (*map(self._owner, self.predictors.terms[1:]), self.crossing.owners[schema.target])

    def _owner(self, term: Any) -> str:
        """Return the organisation that holds a term's columns; reject an interaction across organisations."""
        owners = dict.fromkeys(self.crossing.owners[factor.column.name] for factor in term.factors)
        if len(owners) > 1:
            raise StudyError(
                f"{term.name} is a product of columns of {' and '.join(owners)}: only one organisation's own can be "
                "multiplied",
                code="FL-TASK-CROSSING",
            )
        return next(iter(owners))

    @property
    def bits(self) -> tuple[int, ...]:
        """Return the number of fractional bits of each column; 0 for indicators."""
        scaled = [any(factor.kind == "number" for factor in term.factors) for term in self.predictors.terms[1:]]
        return tuple(_BITS[self.kind] * is_scaled for is_scaled in (*scaled, self.kind == LINEAR))

    @property
    def plan(self) -> LinkedPlan:
        """Return the linked regression's public layout: each column's holder and precision, and the record limits."""
        return LinkedPlan(
            is_logistic=self.kind == LOGISTIC,
            owners=self.owners,
            bits=self.bits,
            records={part.owner: part.records for part in self.crossing.parts},
            rules=len(self.crossing.by),
            least=self.whole.least,
        )

    def usable(self, table: Table) -> Table:
        """Return an organisation's records that are complete in the columns that it contributes."""
        own = [column for column in self.predictors.columns if column.name in table.values]
        target = [self.target.name] if self.target.name in table.values else []
        return table.take(complete(table, own, target))

    def holder_input(self, owner: str, table: Table, people: Mapping[str, Sequence[str]]) -> HolderInput:
        """Return an organisation's input: linkage keys and fixed-point columns.

        Args:
            owner: The organisation's MSP id.
            table: The organisation's usable records.
            people: Each record's text in each identifying field, by the field's name.

        Raises:
            CrossingError: A column has extreme values (FL-CROSS-APART), or singles people out (FL-CROSS-GROUPS).
        """
        numbers = self._fixed_point_columns(owner, self._levelled(table))
        if (numbers.astype(np.float64) ** 2).sum(axis=1).max(initial=0.0) >= _MAX_SUM_OF_SQUARES:
            raise cannot_fit_error("a column has extreme values")
        self._require_groups(owner, numbers)
        return HolderInput(self._keys(people, len(table)), numbers.view(np.uint64))

    def _fixed_point_columns(self, owner: str, table: Table) -> np.ndarray[Any, np.dtype[np.int64]]:
        """Return an organisation's predictors, and the outcome if it holds that, as fixed-point integers."""
        places = [place for place, term in enumerate(self.predictors.terms) if place and self._owner(term) == owner]
        mine = Predictors(tuple(self.predictors.terms[place] for place in places))
        columns: list[Float64] = list(mine.matrix(table).T)
        bits = [self.bits[place - 1] for place in places]
        if self.owners[-1] == owner:
            values = table.values[self.target.name]
            outcomes = values.astype(np.float64)
            if isinstance(self.target, Number):
                center, scale = map(float, self.terms.scaling[self.target.name])
                outcomes = (in_units(self.target, values) - center) / scale
            columns.append(outcomes)
            bits.append(self.bits[-1])
        scaled = [np.rint(column * 2.0**power) for column, power in zip(columns, bits, strict=True)]
        if any(np.abs(column).max(initial=0.0) >= 2.0**31 for column in scaled):
            raise cannot_fit_error("a column has extreme values")
        return np.asarray(np.stack(scaled), np.int64)

    def _require_groups(self, owner: str, numbers: np.ndarray[Any, np.dtype[np.int64]]) -> None:
        """Raise an error that names the column if an organisation's 0/1 predictors single out a few people.

        The other parties would reject these predictors later.
        """
        own = [place for place, known in enumerate(self.owners) if known == owner]
        chosen = [row for row, place in enumerate(own) if not self.bits[place]]
        table = np.concatenate([np.ones((1, numbers.shape[1]), np.int64), numbers[chosen]])
        counts, least = table @ table.T, self.whole.least
        if not singles_out(counts, least):
            return
        names = [*(term.name for term in self.predictors.terms[1:]), self.target.name]
        few = [
            names[own[row]]
            for row, yes in zip(chosen, counts[0, 1:].tolist(), strict=True)
            if not least <= yes <= numbers.shape[1] - least
        ]
        which = (
            f"{', '.join(few)}: fewer than {least} records have it, or lack it"
            if few
            else "Together they form groups with too few people"
        )
        raise CrossingError(
            f"your columns would single people out. {which}",
            code="FL-CROSS-GROUPS",
            remedy="Ask the creator to combine levels, to use fewer cuts, or to leave out that column or interaction.",
        )

    def _levelled(self, table: Table) -> Table:
        """Return the table with numeric columns converted to categories, where the task gives cut points for them."""
        values: dict[str, Integers] = {}
        for name in table.values:
            column = self.whole.column(name)
            values[name] = table.values[name]
            if name in self.crossing.cuts and isinstance(column, Number):
                steps = [Fraction(cut) * 10**column.decimals for cut in self.crossing.cuts[name]]
                bounds = np.array([-(-step.numerator // step.denominator) for step in steps], np.int64)
                levels = np.searchsorted(bounds, table.values[name].astype(np.int64), side="right").astype(np.int16)
                values[name] = np.where(table.given(name), levels, missing_in(levels)).astype(np.int16)
        return replace(table, values=values)

    def _keys(self, people: Mapping[str, Sequence[str]], records: int) -> list[list[Key]]:
        """Return each record's linkage key under each rule: its normalised identifying fields."""
        words = self.crossing.words
        known = {
            word: list(texts) if words[word] == "date" else [normalise(words[word], word, text) for text in texts]
            for word, texts in people.items()
        }
        keys: list[list[Key]] = [[] for _ in range(records)]
        for rule in self.crossing.by:
            if any(word not in known for word in rule):
                rows: Any = [()] * records
            else:
                rows = zip(*(known[word] for word in rule), strict=True)
            for key, row in zip(keys, rows, strict=True):
                key.append(tuple(row) if all(row) else ())
        return keys


def count_linkable(keys: Sequence[Sequence[Key]]) -> int:
    """Return the number of records with at least one linkage key that is unique in the table."""
    times = Counter((rule, key) for record in keys for rule, key in enumerate(record) if key)
    return sum(any(times[rule, key] == 1 for rule, key in enumerate(record)) for record in keys)
