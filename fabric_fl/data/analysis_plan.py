"""Define and parse the analysis plan that organisations approve: a research question, and the model to answer it."""

from __future__ import annotations

import datetime
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from fabric_fl.data.population import Population, population_of
from hlf.osutil.strictyaml import Field

_LINE, _TEXT = r"[^\x00-\x1f\x7f]{1,300}", r"[^\x00-\x09\x0b-\x1f\x7f]{1,2000}"
_ID = r"[a-z0-9][a-z0-9-]{0,62}"
_MAX_LOOKS = 100
_EARLIER_FIELDS = ("question", "model", "about", "trial", "until", "message", "curves")

FIRST_DAY, BEFORE_RANDOMISATION = "first-day", "before-randomisation"
COMPETING_EVENTS, SAME_LENGTH = "competing-events", "same-length"
DESIGN = (FIRST_DAY, BEFORE_RANDOMISATION, COMPETING_EVENTS, SAME_LENGTH)
"""Keys of the questions about a study's design, which no table answers."""


@dataclass(frozen=True)
class AnalysisPlan:
    """The analysis plan of a task: the research question and how to answer it, which the organisations approve.

    Attributes:
        question: The question in words.
        model: The kind of model that answers it, and its options, as a task file has them.
        curves: Options of a follow-up task that computes survival curves from the same tables; empty if there is none.
        about: The predictor of interest; "" if the question is about all columns.
        trial: Whether the predictor of interest was randomised.
        until: The last day on which an organisation can join, as 2026-01-31; "" for no deadline.
        message: The creator's message to the other organisations.
        replaces: The ID of an earlier question that this one corrects. It counts only if both have the same creator.
        population: The patients that the question is about. Only analyses of the same population are compared.
        predicts: Whether the question is how likely the outcome is for a new person.
        design: True-or-false facts about the study that no table shows, such as whether there are competing events.
            `DESIGN` lists the keys.
        looks: How often the analysis will be run at most, as more patients arrive; 0 if that is not planned.
        at: The time up to which risks are compared, in the unit of the time column; None to let the follow-up decide.
        impossible: By column, the levels in which the outcome cannot occur. All organisations exclude these people.
    """

    question: str
    model: Mapping[str, Any] = field(default_factory=dict)
    about: str = ""
    trial: bool = False
    until: str = ""
    message: str = ""
    curves: Mapping[str, Any] = field(default_factory=dict)
    replaces: str = ""
    population: Population | None = None
    predicts: bool = False
    design: Mapping[str, bool] = field(default_factory=dict)
    looks: int = 0
    at: float | None = None
    impossible: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    @property
    def requires_answers(self) -> bool:
        """Return whether an organisation must resolve all ambiguities in its table before it joins this analysis.

        Earlier releases of fabric-fl only warned about ambiguities. That remains so for a plan that those releases
        could have written, which is one that uses none of the fields that were added since.
        """
        return bool(self.to_json().keys() - _EARLIER_FIELDS)

    def to_json(self) -> dict[str, Any]:
        """Return the plan as a task file has it, without empty fields."""
        fields = {"question": self.question, "model": dict(self.model), "about": self.about, "trial": self.trial}
        fields |= {"until": self.until, "message": self.message, "curves": dict(self.curves)}
        fields |= {"replaces": self.replaces, "population": self.population and self.population.to_json()}
        fields |= {"predicts": self.predicts, "design": dict(self.design), "looks": self.looks, "at": self.at}
        fields |= {"impossible": {name: list(levels) for name, levels in self.impossible.items()}}
        return {name: value for name, value in fields.items() if value}


def plan_of(place: Field) -> AnalysisPlan:
    """Parse an analysis plan from a field of a YAML or JSON document.

    Raises:
        Exception: The document's own error class, with the name of the invalid field.
    """
    later = ("replaces", "population", "predicts", "design", "looks", "at", "impossible")
    fields = place.mapping(_EARLIER_FIELDS[:1], (*_EARLIER_FIELDS[1:], *later))
    trial = "trial" in fields and fields["trial"].boolean()
    if trial and "about" not in fields:
        raise fields["trial"].error("say with `about` which column was randomised")
    until = fields["until"].string(r"[0-9-]+", "a day such as 2026-01-31") if "until" in fields else ""
    if until and not _is_iso_date(until):
        raise fields["until"].error(f"expected a day such as 2026-01-31, found {until}")
    return AnalysisPlan(
        question=fields["question"].string(_LINE, "a question of up to 300 characters"),
        model=fields["model"].json() if "model" in fields else {},
        about=fields["about"].string(_LINE, "the name of a column") if "about" in fields else "",
        trial=trial,
        until=until,
        message=fields["message"].string(_TEXT, "a text of up to 2,000 characters") if "message" in fields else "",
        curves=_parse_survival_curve_options(fields["curves"]) if "curves" in fields else {},
        predicts="predicts" in fields and fields["predicts"].boolean(),
        design=_parse_design(fields["design"]) if "design" in fields else {},
        looks=fields["looks"].integer(1, _MAX_LOOKS) if "looks" in fields else 0,
        at=_parse_time_horizon(fields["at"]) if "at" in fields else None,
        impossible=_parse_impossible_levels(fields["impossible"]) if "impossible" in fields else {},
        replaces=fields["replaces"].string(_ID, "the ID of an earlier question") if "replaces" in fields else "",
        population=population_of(fields["population"]) if "population" in fields else None,
    )


def _parse_design(place: Field) -> dict[str, bool]:
    """Parse an analysis plan's `design` field: a true or false answer for some of the keys in `DESIGN`."""
    return {key: answer.boolean() for key, answer in place.mapping((), DESIGN).items()}


def _parse_impossible_levels(place: Field) -> dict[str, tuple[str, ...]]:
    """Parse a plan's `impossible` field: for each column, the levels in which the outcome cannot occur."""

    def level(given: Field) -> str:
        """Parse the name of one level of a column, which may be yes or no."""
        return next(filter(given.is_text, ("yes", "no")), "") or given.word(_LINE, "the name of a level")

    columns = place.named(_LINE, "the name of a column")
    return {name: tuple(map(level, levels.sequence() if levels.is_list else [levels])) for name, levels in columns}


def _parse_time_horizon(place: Field) -> float:
    time = place.number()
    if not 0 < time < 10**9:
        raise place.error(f"expected a time after 0 in the unit of the time column, such as 365, found {time}")
    return int(time) if time == int(time) else float(time)


def _parse_survival_curve_options(place: Field) -> dict[str, Any]:
    place.mapping(("time",), ("by", "step"))
    options: dict[str, Any] = place.json()
    return options


def _is_iso_date(text: str) -> bool:
    try:
        return bool(re.fullmatch(r"\d{4}-\d\d-\d\d", text)) and bool(datetime.date.fromisoformat(text))
    except ValueError:
        return False
