"""Client selection: choose the trainers of a round, and build the new round's record.

If scores add up over the task (`is_cumulative`), the least often selected trainers come first, so that chance does
not decide who can earn. Ties, and the whole order in other tasks, are decided by a hash of the *base*, the model
from which the round starts. The task's creator chooses the first base, and a trainer can change a later one by
withholding its update, so both can influence the order a little.

Two kinds of trainers are *moved* to the end: those that failed in an earlier round for the same model, and those whose
update for the previous model a quorum found invalid. So other trainers get their turn if there are any. The penalty
lasts for one model only, so a passing fault excludes no trainer for good.
"""

from collections.abc import Mapping, Sequence

from fl_chaincode import lookup
from fl_chaincode.args import MAX_NUMBER
from fl_chaincode.errors import FLError
from fl_chaincode.governance import declarations, privacy_budgets
from fl_chaincode.hashes import selection_rank
from fl_chaincode.records import ACTIVE, COMMITTED, OPEN, WAITING, Participant, Round, Task
from fl_chaincode.specification import BLAMELESS
from fl_chaincode.state import KeyReader
from fl_chaincode.training.elections import Electorate
from fl_chaincode.training.mask_groups import Groups


def open_round(
    state: KeyReader,
    task: Task,
    number: int,
    j: int,
    base: str,
    electorate: Electorate,
    moved: Sequence[str] = (),
    joined: Sequence[str] | None = None,
    before: Round | None = None,
) -> Round:
    """Select the trainers for a task's j-th model, and return the new round's record without storing it.

    Only active trainers qualify. If the task names a purpose, they must have declared data for it and, if it adds
    noise, have privacy budget left. In a masked task (secure aggregation), a trainer's whole group must qualify.

    Args:
        state: where the trainers' status and declarations are read.
        task: the task.
        number: the new round's number.
        j: the model that the round is to make.
        base: digest of the model before it.
        electorate: the round's validators, their quorum, and how often these have changed.
        moved: the trainers that come last in the selection order.
        joined: the trainers that have joined, if the task requires joining; None to read them from the ledger.
        before: the round that has just ended; None for the first.
    """
    if number > MAX_NUMBER:
        raise FLError("FL-ROUND-LIMIT", f"there is no round number after {MAX_NUMBER}")
    records = state.get_many(Participant, [(trainer,) for trainer in task.trainers])
    eligible = [record.msp_id for record in records if record is not None and record.status == ACTIVE]
    # `task.joined` says that the task requires joining; the argument `joined` lists the trainers that have joined.
    if task.joined:
        present = lookup.joined_trainers(state, task) if joined is None else joined
        eligible = [participant for participant in eligible if participant in present]
    declared: dict[str, int] = {}
    if task.purpose is not None:
        declared = declarations.covering_declarations(state, task.purpose, number, eligible)
        eligible = [participant for participant in eligible if participant in declared]
        eligible = list(privacy_budgets.payers(state, task, eligible, j))
    groups = None if task.masking is None else _complete_groups(task, eligible)
    if groups is not None:
        eligible = [member for group in groups for member in group]
    turns = turns_after(before) if task.scoring.is_cumulative else None
    # `task.lot` seeds the order: it is the task's ID unless the task sets `seed`. A round takes the first `k`.
    selected = tuple(order(task.lot, j, base, eligible, moved, turns)[: task.k])
    return Round(
        task=task.id,
        number=number,
        j=j,
        base=base,
        selected=selected,
        moved=tuple(moved),
        min_updates=task.min_updates,
        validators=electorate.validators,
        q=electorate.q,
        status=OPEN,
        attempt=0,
        set=None,
        included=None,
        missed=(),
        term=electorate.term,
        declarations={participant: declared[participant] for participant in selected if participant in declared},
        groups=groups,
        turns=turns,
        sending=task.sending if groups is None else None,
    )


def _complete_groups(task: Task, eligible: Sequence[str]) -> Groups:
    """Return the masking groups whose members can all take part; an incomplete group's masks would not cancel."""
    return tuple(group for group in task.groups if all(trainer in eligible for trainer in group))


def waiting_round(task: Task, electorate: Electorate) -> Round:
    """Build a task's first round with the status WAITING: it selects no trainers until they have joined the task."""
    return Round(
        task=task.id,
        number=1,
        j=1,
        base=task.model.initial,
        selected=(),
        moved=(),
        min_updates=task.min_updates,
        validators=electorate.validators,
        q=electorate.q,
        status=WAITING,
        attempt=0,
        set=None,
        included=None,
        missed=(),
        term=electorate.term,
    )


def turns_after(before: Round | None) -> dict[str, int]:
    """Return how often each trainer has been selected, up to and including the round `before`; omit counts of zero.

    An aborted round counts only for trainers whose update was missing or invalid through their own fault. The others
    earned nothing in it, so they keep their place when the round is repeated.
    """
    if before is None:
        return {}
    turns = dict(before.turns or {})
    counted = before.selected if before.status == COMMITTED else (*before.missed, *invalid_senders(before.refused))
    for participant in counted:
        turns[participant] = turns.get(participant, 0) + 1
    return {participant: turns[participant] for participant in sorted(turns)}


def order(
    task_id: str,
    j: int,
    base: str,
    eligible: Sequence[str],
    moved: Sequence[str],
    turns: Mapping[str, int] | None = None,
) -> list[str]:
    """Return the eligible trainers in the order in which they are selected for a task's j-th model.

    Those selected least often so far (`turns`) come first, and ties are broken pseudo-randomly by `selection_rank`.
    The trainers in `moved`, whose earlier updates were missing or invalid, come last, in the order given.
    """
    counts = turns or {}
    ranked = sorted(eligible, key=lambda trainer: (counts.get(trainer, 0), selection_rank(task_id, j, base, trainer)))
    return [trainer for trainer in ranked if trainer not in moved] + [
        trainer for trainer in moved if trainer in eligible
    ]


def move_to_end(moved: Sequence[str], missed: Sequence[str]) -> tuple[str, ...]:
    """Move the trainers that failed in a round to the end of the selection order, keeping their relative order."""
    return (*(trainer for trainer in moved if trainer not in missed), *missed)


def invalid_senders(refused: Mapping[str, str]) -> tuple[str, ...]:
    """Return the trainers whose updates were rejected through their own fault (a code not in `BLAMELESS`), sorted."""
    return tuple(sorted(participant for participant, code in refused.items() if code not in BLAMELESS))
