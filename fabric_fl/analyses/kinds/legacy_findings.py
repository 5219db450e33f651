"""Extract numeric results (`Findings`) from a regression's results table, if its report has none.

Two kinds of regression need this: those of old tasks (`analyses.legacy`), and all linked regressions, also new ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from fabric_fl.analyses.findings import ColumnFindings, Effect, Estimate, Findings, Subgroups
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.inference import holm

Record = Mapping[str, Any]


def findings_in(report: Report, kind: str, columns: Sequence[str], about: str) -> Findings:
    """Build a regression's `Findings` from the rows of its results table, for a report that has none.

    The coefficients' covariance is not used, so joint tests of several rows use Bonferroni's correction.

    Args:
        report: The regression's report.
        kind: The kind of regression.
        columns: The columns of the model, without interactions.
        about: The exposure column that the analysis plan names; "" for none.
    """
    rows: dict[tuple[str, ...], list[Record]] = {}
    for record in report.records:
        if record["term"] != "intercept":
            rows.setdefault(_columns_of(record["term"], columns), []).append(record)
    tested = [_column_findings(name, rows.get((name,), []), rows.get((name, name), [])) for name in columns]
    corrected = holm({column.name: column.p for column in tested if column.p is not None})
    about = about if about in columns else columns[0] if len(columns) == 1 else ""
    interactions = {
        other: p
        for other in columns
        if other != about
        and (p := _bonferroni_p([*rows.get((about, other), ()), *rows.get((other, about), ())])) is not None
    }
    clearest = min(holm(interactions).items(), key=lambda pair: pair[1], default=None)
    facts = report.facts
    return Findings(
        kind=kind,
        organisations=1,
        records=round(facts.get("records", facts.get("people", 0))),
        outcomes=round(facts["yes"]) if "yes" in facts else None,
        coefficients=sum(record["why"] is None for records in rows.values() for record in records),
        columns=tuple(replace(column, holm_p=corrected.get(column.name)) for column in tested),
        about=about,
        subgroups=None if clearest is None else Subgroups(clearest[0], (), clearest[1], None),
        joint_p=facts.get("f_p", facts.get("likelihood_ratio_p")),
        link_p=facts.get("link_p"),
    )


def _columns_of(term: str, columns: Sequence[str]) -> tuple[str, ...]:
    """Return the names of the columns in a regression term: "age:sex: male" has age and sex.

    Names and levels may contain colons.
    """
    if term in columns:
        return (term,)
    for place in (place for place, letter in enumerate(term) if letter == ":"):
        first, second = _column_of(term[:place], columns), _column_of(term[place + 1 :], columns)
        if first and second:
            return first, second
    return (_column_of(term, columns),)


def _column_of(factor: str, columns: Sequence[str]) -> str:
    """Return the name of the column that a factor such as "sex: male" belongs to; "" if there is none."""
    return max((name for name in columns if factor == name or factor.startswith(f"{name}: ")), key=len, default="")


def _column_findings(name: str, rows: Sequence[Record], squares: Sequence[Record]) -> ColumnFindings:
    effects = tuple(_effect_from_row(name, record) for record in rows)
    return ColumnFindings(name, effects, p=_bonferroni_p([*rows, *squares]), has_square=bool(squares))


def _effect_from_row(name: str, record: Record) -> Effect:
    level, against = record["term"].removeprefix(name).removeprefix(": "), record["label"].partition(", against ")[2]
    effect = Effect(record["label"], level, against, record["per"], p=record["p"], why=record["why"] or "")
    if effect.why:
        return effect
    value = record["coefficient"] if record["ratio"] is None else record["ratio"]
    return replace(effect, estimate=Estimate(value, record["low"], record["high"], record["standard_error"]))


def _bonferroni_p(rows: Iterable[Record]) -> float | None:
    """Return the smallest p-value of the rows times the number of p-values, at most 1; None if there are none."""
    known = [record["p"] for record in rows if record["p"] is not None]
    return min(1.0, len(known) * min(known)) if known else None
