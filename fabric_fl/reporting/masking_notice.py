"""Notices about masking (secure aggregation): who can read which updates, and for whom a round waits."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger.display_names import called, joined, organisations
from fabric_fl.ledger.weights import unequal_weights_warning
from fl_chaincode.records import OPEN, Round, Task
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE


def privacy(task: Task) -> str:
    """Return in a sentence who can read the updates of a task."""
    if task.crossing is not None:
        from fabric_fl.reporting.linked_notice import column_privacy  # with numpy, for which other tasks do not wait

        return column_privacy(task)
    if task.masking is None:
        return "updates are plain: " + organisations(task.validators) + " can read each of them, never the data"
    pairs = (
        "; in a group of three, any two together can read what the third one sends" if _has_group_of_three(task) else ""
    )
    groups = joined(" and over ", map(organisations, task.groups))
    return (
        "updates are masked: members read only sums over "
        + groups
        + "; so each member knows the sum of the others in its group, and single updates are not scored"
        + pairs
    )


def _has_group_of_three(task: Task) -> bool:
    """Return whether any of a task's secure aggregation groups has only three members, the minimum."""
    return any(len(group) == MIN_GROUP_SIZE for group in task.groups)


def readers(task: Task, member: str) -> str:
    """Return a sentence for a trainer about who will read its updates."""
    return joined("; ", filter(None, reader_clauses(task, member)))


def reader_clauses(task: Task, member: str) -> tuple[str, str]:
    """Return two clauses for a trainer: who can read its updates, and what two colluding members can, or ""."""
    if task.crossing is not None:
        from fabric_fl.reporting.linked_notice import before_joining

        return before_joining(task), ""
    group = next((group for group in task.groups if member in group), None)
    if group is None:
        clause = "the validators " + organisations(task.validators) + " read each of your updates; your data stays here"
        return clause, ""
    notice = "your updates are masked: members read only the sum of those of " + organisations(group)
    return notice, "any two of these together can read what the third one sends" if len(group) == MIN_GROUP_SIZE else ""


def unrounded_metric_warning(task: Task) -> str:
    """Return a warning if validators of a masked task publish a metric without rounding; otherwise ""."""
    if task.masking is None or task.stop is None or not kind_of(task.model.kind).holds_out:
        return ""
    name = task.stop.metric
    return f"validators open {name} exactly, because the stop rule compares it; it can reveal single held-out records"


def scored_groups(task: Task) -> tuple[tuple[str, ...], ...]:
    """Return the units that are scored: single trainers, or masked groups if there are several to compare."""
    if task.masking is None:
        return tuple((trainer,) for trainer in task.trainers)
    return task.groups if task.masking.groups > 1 else ()


def warnings(groups: tuple[Mapping[str, int], ...]) -> Iterator[str]:
    """Yield a warning for each secure aggregation group in which one member's weight in the sum dominates."""
    yield from (notice for notice in map(unequal_weights_warning, groups) if notice is not None)


def awaited(round_: Round, submitted: tuple[str, ...]) -> str | None:
    """Return a phrase that names the trainers whose updates an open round still lacks; None if it does not apply.

    In a masked task, it also names the members of their groups, whose updates cannot be summed without them.
    """
    missing = [participant for participant in round_.selected if participant not in submitted]
    if round_.status != OPEN or not missing or not submitted:
        return None
    if round_.groups is None:
        return "waits for " + organisations(sorted(missing))
    parts = []
    for group in round_.groups:
        absent = [member for member in group if member in missing]
        present = [member for member in group if member not in missing]
        if absent:
            together = ", without whom " + organisations(present) + " cannot be summed" if present else ""
            parts.append("waits for " + organisations(absent) + together)
    return joined("; ", parts)


def difference(before: Task, after: Task) -> str:
    """Return a notice about what the sums of a masked task and its continuation reveal if their trainers differ.

    Subtracting one sum from the other gives the total update of the trainers that are in only one of the tasks. If
    nothing is revealed in this way, the notice says that `after` continues from the model of `before`. For a repeated
    analysis, it says when the repetition begins.
    """
    if after.series is not None:
        return (
            f"{after.id} begins once three organisations that took part before have enough new patients; others may "
            "join, stay away, or use the same patients"
        )
    differing = sorted(set(before.trainers) ^ set(after.trainers))
    if before.masking is None or not differing:
        return f"{after.id} continues from the model of {before.id} with the same trainers"
    if len(differing) == 1:
        who = called(differing[0])
        clause = f"{before.id} and {after.id} differ by " + who + " only: if the others use the same data, "
        return clause + "the sums of both together reveal the update of " + who
    differ = f"{before.id} and {after.id} differ by " + organisations(differing)
    return differ + ": together their sums reveal the total of these updates"
