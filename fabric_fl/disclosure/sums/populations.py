"""Decide whether two tasks may use records of the same people, by comparing their study populations or columns."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import lru_cache

from fabric_fl.data.population import Population
from fabric_fl.data.words import heading
from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.taskgroup import COUNTS
from fl_chaincode.records import Task


def population_in(task: Task) -> Population | None:
    """Return the study population, the group of people whose records a task analyses; None if the task names none."""
    subject = _population_and_columns(task.data)
    return None if subject is None else subject.population


def populations_on(ledger: FLLedger) -> list[Population]:
    """Return the distinct populations of people that the ledger's tasks analyse, sorted by name."""
    named: dict[str, Population] = {}
    for population in filter(None, map(population_in, ledger.tasks(hint="population"))):
        named.setdefault(population.id, population)
    return sorted(named.values(), key=lambda population: population.name.casefold())


def may_share_people(task: Task, other: Task, same_populations: Collection[str] = ()) -> bool:
    """Return whether two tasks may analyse some of the same people, so that their results could be subtracted.

    If both tasks name a study population, the result is whether these are the same or known to overlap. Otherwise it is
    True unless the tasks' schemas share no column, or only one column, such as `sex`, that is neither numeric nor an
    outcome.

    Args:
        task: The first task.
        other: The task to compare it with.
        same_populations: IDs of other populations that are known to overlap with that of the first task.
    """
    one, two = _population_and_columns(task.data), _population_and_columns(other.data)
    if one is None or two is None:
        return True
    if one.population is not None and two.population is not None:
        return two.population.id in {one.population.id, *same_populations}
    shared = (one.columns.keys() & two.columns.keys()).difference(map(heading, (*uncounted(task), *uncounted(other))))
    return len(shared) > 1 or any(subject.columns[name] for name in shared for subject in (one, two))


def uncounted(task: Task) -> tuple[str, ...]:
    """Return the columns for which a task's initial counts are zeros, because earlier sums could be subtracted."""
    return uncounted_in(task.model.architecture) if task.model.kind == COUNTS else ()


def uncounted_in(architecture: str) -> tuple[str, ...]:
    """Return the `uncounted` columns, given the architecture of the initial counts."""
    try:
        return tuple(map(str, json.loads(architecture)["without"]))
    except (ValueError, LookupError, TypeError, RecursionError):
        return ()


def shared_columns(names: Collection[str], other: Task) -> set[str]:
    """Return those of these columns that another task sums, too; all of them if its columns are unknown."""
    subject = _population_and_columns(other.data)
    if subject is None:
        return set(names)
    summed = subject.columns.keys() - set(map(heading, uncounted(other)))
    return {name for name in names if heading(name) in summed}


@dataclass(frozen=True)
class _Subject:
    """The parts of a task's data schema that show which people it may be about.

    Attributes:
        population: The study population that the task names, if any.
        columns: For each column's name, whether the column is numeric or is the outcome.
    """

    population: Population | None
    columns: Mapping[str, bool]


@lru_cache(maxsize=4096)
def _population_and_columns(data: str | None) -> _Subject | None:
    """Parse the population and columns from a task's data schema, or return None if it has neither or is malformed.

    This reads the JSON directly, because `DataSpec` is much slower.
    """
    try:
        fields = json.loads(data or "")
        named = fields.get("plan", {}).get("population")
        columns = {
            heading(column["name"]): column["kind"] == "number" or column["name"] == fields["target"]
            for column in fields.get("columns", ())
        }
        population = None if named is None else Population(str(named["id"]), str(named["name"]))
    except (ValueError, AttributeError, KeyError, TypeError, RecursionError):
        return None
    return _Subject(population, columns) if columns or population else None
