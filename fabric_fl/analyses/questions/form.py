"""Hold an analyst's entries in the form that sets up an analysis, and phrase their research question as a sentence."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Any

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.kinds.regressions import SAME_LENGTH_QUESTION
from fabric_fl.analyses.registry import analysis_of
from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.mapping.replies import apply_replies, by_kind
from fabric_fl.data.options import reading_of
from fabric_fl.data.schema import Column, Number

SOON, OFTEN, ALONG, NEXT, WHO = KINDS = ("soon", "often", "along", "next", "who")
COMPARING = (SOON, OFTEN)
"""The kinds of question that ask about the effect of one column, the exposure."""
TIME, AGE = "time until then", "age"
"""The names of the two columns that can be derived as the time between two dates."""
_SENTENCES = {
    SOON: "Does {about} affect the time to {target}?",
    OFTEN: "Does {about} affect how often {target} occurs?",
    ALONG: "What is associated with {target}?",
    NEXT: "How likely is {target} for a new case?",
    WHO: "What are the characteristics of these people?",
}
_OF_NUMBERS = {OFTEN: "Does {about} affect {target}?", NEXT: "Which {target} can be expected for a new case?"}


def wording(kind: str, *, is_number: bool = False) -> str:
    """Return the sentence template for a kind of research question, such as "What is associated with {target}?".

    The blank `{target}` is for the outcome's name, and `{about}` for the exposure's.

    Args:
        kind: The kind of question: "soon", "often", "along", "next" or "who".
        is_number: Whether the outcome is a number.
    """
    return (_SENTENCES | _OF_NUMBERS if is_number else _SENTENCES)[kind]


@dataclass(frozen=True)
class QuestionForm:
    """An analyst's entries in the web form that turns a table and a research question into an analysis.

    The program guesses empty fields. Columns are named as in the table's headers.

    Attributes:
        kind: The kind of research question, which selects its sentence template; see `wording`.
        target: The column with the outcome.
        about: The exposure: the column whose effect is asked about.
        used: The columns to analyse; None lets the program choose.
        trial: Whether the exposure was randomised: "yes", "no" or "unknown".
        control: If the exposure is a category, the level with which the others are compared.
        design: The answers to the other questions about the study's design. Each is keyed by the question's text, so
            that an answer is not reused when other columns are chosen.
        trees: Whether to predict with boosted trees instead of a regression.
        time: The column with the time until the outcome.
        at: The time at which the groups are compared, in that column's unit; empty lets the follow-up decide.
        since: The header of the date from which that time is counted.
        until: The header of the date until which that time is counted.
        born: The header of the date from which the age is counted; "-" if no age is counted.
        aged: The header of the date at which the age is counted.
        kinds: By column, what it is: yes-no, number, category or date.
        ranges: By column, the lowest and highest plausible value.
        labels: By column, its name in the question and the result.
        reading: The options for parsing the table, such as its units and the codes that mean yes and no.
        population: The ID of an earlier analysis's patient population, or `populations.NEW` for a new one.
        patients: What the patients of a new population are called.
        replaces: The ID of the question that this one corrects.
        earlier: By column, its `kind`, `unit`, `low` and `high` in the corrected question. These values apply unless
            the analyst or the new table says otherwise.
        looks: How often the analysis will be run at most, if the corrected question planned repeated runs.
    """

    kind: str = ""
    target: str = ""
    about: str = ""
    used: tuple[str, ...] | None = None
    trial: str = ""
    control: str = ""
    design: Mapping[str, str] = field(default_factory=dict)
    trees: bool = False
    time: str = ""
    at: str = ""
    since: str = ""
    until: str = ""
    born: str = ""
    aged: str = ""
    kinds: Mapping[str, str] = field(default_factory=dict)
    ranges: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    reading: ReadingOptions = field(default_factory=ReadingOptions)
    population: str = ""
    patients: str = ""
    replaces: str = ""
    earlier: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    looks: int = 0

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> QuestionForm:
        """Rebuild a form from its stored JSON, also in the older layout with table parsing options at the top level."""
        own = {each.name for each in fields(cls)}
        reading = stored.get("reading") or {name: value for name, value in stored.items() if value and name not in own}
        parsed: dict[str, Any] = {
            "used": None if stored["used"] is None else tuple(stored["used"]),
            "ranges": {name: (str(low), str(high)) for name, (low, high) in stored["ranges"].items()},
            "reading": reading_of({"absent": (), "missing": (), **reading}),
        }
        return cls(**{name: value for name, value in stored.items() if name in own} | parsed)

    @classmethod
    def correcting(cls, question: str, terms: DataSpec) -> QuestionForm:
        """Return a form prefilled from an earlier question, so that the analyst can submit a corrected version.

        Answers that the earlier question's plan does not record are left empty, so the analyst is asked again.
        """
        schema, plan = terms.schema, terms.plan or AnalysisPlan("")
        names = {column.name: next(iter(column.aliases), column.name) for column in schema.columns}
        kind = NEXT if plan.predicts else WHO if plan.model.get("kind") == "summary" else ALONG
        spans = {names[each.name]: dates for each in schema.columns if (dates := _dates(each))}
        born, aged = spans.pop(AGE, ("", ""))
        since, until = next(iter(spans.values()), ("", ""))
        return cls(
            kind=(SOON if "time" in plan.model else OFTEN) if plan.about else kind,
            target=names.get(schema.target, ""),
            about=names.get(plan.about, ""),
            used=tuple(names.values()),
            trial="yes" * plan.trial,
            control=plan.model.get("reference", {}).get(plan.about, ""),
            design=_design(terms, plan),
            trees=plan.model.get("kind") == "trees",
            time=names.get(plan.model.get("time", ""), ""),
            at="" if plan.at is None else f"{plan.at:g}",
            since=since,
            until=until,
            born=born,
            aged=aged,
            labels={name: label for label, name in names.items() if name != label},
            population=terms.population.id if terms.population else "",
            replaces=question,
            earlier={names[column.name]: _kind_unit_and_range(column) for column in schema.columns},
            looks=plan.looks,
        )

    def with_form(self, form: Mapping[str, str], shown: QuestionForm) -> QuestionForm:
        """Return the answers updated from a submitted web form.

        Args:
            form: The submitted fields.
            shown: What the page showed, with the program's guesses.
        """
        given, reading = by_kind(form), apply_replies(self.reading, form)
        low, high, kinds = (given.get(name, {}) for name in ("low", "high", "kind"))
        ranges = {**self.ranges, **{name: (low[name], high[name]) for name in low if name in high}}
        texts = (
            "kind",
            "target",
            "about",
            "trial",
            "control",
            "time",
            "at",
            "since",
            "until",
            "born",
            "aged",
            "population",
            "patients",
        )
        chosen: dict[str, Any] = {name: form[name].strip() for name in texts if name in form}
        changed = {name for name, value in chosen.items() if value != getattr(shown, name)}
        # The exposure's checkbox is disabled, so the browser does not send it.
        used = (*given.get("use", {}), *kinds, *filter(None, [shown.about])) if "columns" in form else self.used
        is_taken = shown.about in (chosen.get("target"), chosen.get("time"))  # It is now the outcome or the time.
        if shown.about and (is_taken or "about" in changed):  # The answer on randomisation was for the old exposure.
            chosen["trial"] = ""
        return replace(
            self,
            **chosen,
            used=None if changed & {"kind", "target", "born"} else used,
            design={**self.design, **given.get("design", {})},
            trees="trees" in form,
            kinds={**self.kinds, **kinds},
            ranges={
                name: ends for name, ends in ranges.items() if reading.units.get(name) == self.reading.units.get(name)
            },
            labels={**self.labels, **given.get("label", {})},
            reading=reading,
        )


def _kind_unit_and_range(column: Column) -> dict[str, str]:
    if not isinstance(column, Number):
        return {"kind": column.kind}
    return {"kind": column.kind, "unit": column.unit or "", "low": str(column.low), "high": str(column.high)}


def _dates(column: Column) -> tuple[str, str] | None:
    """Return the headers of the start and end dates from which a duration column is derived; None for others."""
    if isinstance(column, Number) and isinstance(column.since, tuple) and isinstance(column.until, tuple):
        return column.since[0], column.until[0]
    return None


def _design(terms: DataSpec, plan: AnalysisPlan) -> dict[str, str]:
    """Return a plan's yes-no answers to the study-design questions, keyed by each question's text."""
    options = {name: value for name, value in plan.model.items() if name != "kind"}
    try:
        analysis = analysis_of(plan.model.get("kind", ""), options, terms)
    except StudyError:
        return {}
    questions = () if analysis is None else (*analysis.questions(), SAME_LENGTH_QUESTION)
    return {each.text: "yes" if plan.design[each.key] else "no" for each in questions if each.key in plan.design}
