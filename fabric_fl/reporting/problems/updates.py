"""Problems with what a member sends."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from fabric_fl.ledger.display_names import all_of
from fabric_fl.ledger.refusals import cause, refusals
from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.overlong import (
    advice_after_exclusion,
    cause_of_exclusion,
    numbers_of_examples,
    with_newer_guard,
)
from fabric_fl.reporting.problems.problem import TaskProblem
from fabric_fl.reporting.problems.wording import rounds_of
from fl_chaincode.records import Model
from fl_chaincode.specification import MASK_SUM_INVALID, TOO_LONG


def left_out(evidence: Evidence) -> Iterator[TaskProblem]:
    """Yield a problem for each member and reason for which models were made without the member's update."""
    lacking: dict[tuple[tuple[str, ...], str], list[Model]] = defaultdict(list)
    for model in evidence.models:
        for refusal in refusals(model.round, model.refused) if model.refused else ():
            is_joint = refusal.code == MASK_SUM_INVALID  # Validators cannot tell which member of a group is at fault.
            for members in [refusal.participants] if is_joint else [(member,) for member in refusal.participants]:
                lacking[members, refusal.code].append(model)
    for (members, code), models in lacking.items():
        problem = _left_out(evidence, members, code, models)
        yield with_newer_guard(evidence, problem) if code == TOO_LONG else problem


def _left_out(evidence: Evidence, members: tuple[str, ...], code: str, models: Sequence[Model]) -> TaskProblem:
    """Return the problem that these `models` lack the members' updates, for the reason with this error code."""
    subject, verb = ("The update of ", "was") if len(members) == 1 else ("The updates of ", "were")
    why = cause(code)
    if code == TOO_LONG:
        why = cause_of_exclusion(members[0], models) + numbers_of_examples(evidence, members[0])
    finding = subject + all_of(members) + f" {verb} left out in {rounds_of(models)}, because {why}."
    used = [model for model in evidence.models if members[0] in model.included]
    returned = next((model for model in used if model.j > models[-1].j), None)
    # A member that returns and is left out again has a new problem, of which jobs must tell.
    occasion = f"{code} after model {max((model.j for model in used if model.j < models[-1].j), default=0)}"
    if returned is not None:
        finding += f" Round {returned.round} used {'its update' if len(members) == 1 else 'their updates'} again."
        return TaskProblem("left-out", members, finding, occasion=occasion, is_current=False)
    advice = all_of(members) + " can correct this, and then start the job again."
    if code == TOO_LONG:
        advice = advice_after_exclusion(evidence.task, members[0])
    return TaskProblem("left-out", members, finding, advice, occasion=occasion)
