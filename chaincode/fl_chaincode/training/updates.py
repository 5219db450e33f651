"""Commit-reveal of updates: a trainer submits a commitment, and reveals its update once the round is sealed.

A round is *sealed* once it takes no more submissions, so no trainer can adapt its update to a revealed one. To *open* a
commitment is to reveal the digest, weight (number of examples) and nonce that it hashes. It also hashes its trainer's
ID, so a copy cannot be opened. Duplicates are accepted: otherwise a copy that arrived first would block the original.
A *declaration* is a trainer's revocable statement of how many examples it has for the task's purpose.
"""

from dataclasses import dataclass

from fl_chaincode import args, lookup
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.governance import declarations, privacy_budgets
from fl_chaincode.hashes import update_commitment
from fl_chaincode.records import ABORTED, OPEN, Reveal, Round, Task, Update
from fl_chaincode.responses import SubmittedUpdate
from fl_chaincode.state import Reader, Writer


@dataclass(frozen=True)
class RevealClaim:
    """The argument of updates:Reveal: ``{"digest","size","num_examples","nonce"}``."""

    digest: str
    size: int
    num_examples: int
    nonce: str


def reveal_claim(what: str, text: str) -> RevealClaim:
    """Decode the JSON argument with which a trainer reveals its update: digest, size, weight and nonce."""
    with Fields.of(what, text) as fields:
        return RevealClaim(
            digest=fields.take("digest", args.digest),
            size=fields.integer("size", 1),
            num_examples=fields.integer("num_examples", 1),
            nonce=fields.take("nonce", args.digest),
        )


def submit_keys(caller: Caller, task_id: str, number: int, _commitment: str) -> list[str]:
    """Return the ledger keys that every call of updates:Submit reads, so that they can be prefetched."""
    return [Round.key_of(task_id, number), Update.key_of(task_id, number, caller.msp_id)]


def reveal_keys(caller: Caller, task_id: str, number: int, _claim: RevealClaim) -> list[str]:
    """Return the ledger keys that every call of updates:Reveal reads, so that they can be prefetched."""
    own = [kind.key_of(task_id, number, caller.msp_id) for kind in (Update, Reveal)]
    return [Task.key_of(task_id), Round.key_of(task_id, number), *own]


def submit(state: Writer, caller: Caller, task_id: str, number: int, commitment: str) -> Update:
    """Submit the caller's commitment to an update; one per participant and round."""
    round_ = lookup.started_round(state, task_id, number)
    _refuse_published(round_)
    update = Update(task_id, number, caller.msp_id, commitment)
    stored = state.get(Update, task_id, number, caller.msp_id)
    if stored is not None:
        if stored != update:
            raise FLError("FL-CONFLICT", f"{caller.msp_id} has committed to another update in round {number}")
        return stored
    if caller.msp_id not in round_.selected:
        raise FLError("FL-ROUND-UNSELECTED", f"round {number} did not select {caller.msp_id}")
    if round_.status != OPEN:
        raise FLError("FL-ROUND-SEALED", f"round {number} is {round_.status}")
    if caller.msp_id in round_.declarations:
        task = lookup.task(state, task_id)
        declarations.check_round(state, round_.declarations, task, caller.msp_id, number)
        privacy_budgets.charge(state, task, caller.msp_id, round_.j)
    state.put(update)
    return update


def reveal(state: Writer, caller: Caller, task_id: str, number: int, claim: RevealClaim) -> Reveal:
    """Reveal the digest and weight of the caller's model update, which must match its earlier commitment."""
    round_ = lookup.effective_round(state, lookup.started_round(state, task_id, number))
    _refuse_published(round_)
    opened = Reveal(task_id, number, caller.msp_id, claim.digest, claim.size, claim.num_examples, claim.nonce)
    stored = state.get(Reveal, task_id, number, caller.msp_id)
    if stored is not None:
        if stored != opened:  # The commitment does not cover the size, so a second reveal could differ in it.
            raise FLError("FL-CONFLICT", f"{caller.msp_id} has revealed something else in round {number}")
        return stored
    if round_.status == OPEN:
        raise FLError("FL-ROUND-OPEN", f"round {number} still takes updates")
    if round_.status == ABORTED:
        raise FLError("FL-ROUND-FINAL", f"round {number} is aborted")
    # `included` is set once a retry or the commit has decided which updates count. `set` lists all that submitted.
    if round_.included is not None:
        raise FLError("FL-ROUND-FIXED", f"what round {number} includes is decided")
    if round_.set is None or caller.msp_id not in round_.set:
        raise FLError("FL-ROUND-UNSELECTED", f"{caller.msp_id} is not among those who submitted to round {number}")
    _check_opening(state, caller, round_, claim)
    state.put(opened)
    return opened


def _refuse_published(round_: Round) -> None:
    """Reject a commit or reveal in a round whose updates are sent in one step, with updates:Publish."""
    if round_.publishes:
        # Here "sealed" is the task's setting `sending: sealed`, not the status of the round.
        how = "sealed" if round_.groups is None else "masked"
        raise FLError("FL-TASK-MASKED", f"updates of task {round_.task} are {how}, and published in one step")


def check_weight(state: Writer, task: Task, round_: Round, participant: str, weight: int) -> None:
    """Reject an update whose weight exceeds the task's or the data declaration's limit, or whose data is revoked."""
    if participant in round_.declarations:
        declaration = declarations.check_round(state, round_.declarations, task, participant, round_.number)
        check_declared(task, declaration.num_examples, participant, weight)
    if weight > task.max_examples:
        raise FLError("FL-UPDATE-OPENING", f"an update weighs at most max_examples = {task.max_examples}")


def check_declared(task: Task, declared: int, participant: str, weight: int) -> None:
    """Reject an update whose weight exceeds its trainer's declared number of examples times the task's epochs."""
    max_weight = declared * task.training.epochs
    if weight > max_weight:
        raise FLError(
            "FL-DECLARATION-EXAMPLES", f"with what {participant} declared, an update weighs {max_weight} at most"
        )


def _check_opening(state: Writer, caller: Caller, round_: Round, claim: RevealClaim) -> None:
    """Reject a revealed update that does not match the trainer's commitment, or whose weight is not allowed."""
    task = lookup.task(state, round_.task)
    number, base = round_.number, round_.base
    check_weight(state, task, round_, caller.msp_id, claim.num_examples)
    opens = update_commitment(task.id, number, caller.msp_id, base, claim.num_examples, claim.digest, claim.nonce)
    update = state.get(Update, task.id, number, caller.msp_id)
    if update is None or update.commitment != opens:
        raise FLError("FL-UPDATE-OPENING", f"this does not open what {caller.msp_id} submitted to round {number}")


def read(state: Reader, task_id: str, number: int, participant: str) -> SubmittedUpdate:
    """Return a trainer's commitment to its update in a round and, once revealed, its digest, size and weight."""
    lookup.round_record(state, task_id, number)
    update = state.get(Update, task_id, number, participant)
    if update is None:
        raise FLError("FL-UPDATE-UNKNOWN", f"{participant} has submitted nothing to round {number}")
    return SubmittedUpdate(update, state.get(Reveal, task_id, number, participant))


def list_round(state: Reader, task_id: str, number: int) -> list[SubmittedUpdate]:
    """Return all updates of a round, each with what was revealed."""
    round_ = lookup.round_record(state, task_id, number)
    return [read(state, task_id, number, participant) for participant in sorted(lookup.submitters(state, round_))]


def check_magnitudes(state: Writer, magnitudes: tuple[int, ...] | None, *, has_guard: bool) -> None:
    """Reject a join or an update unless it has magnitudes exactly if its task is masked and has a guard."""
    if has_guard != (magnitudes is not None) or (has_guard and not state.has_level(5)):
        raise FLError("FL-MASK-GUARD", "a masked task with a guard needs magnitudes, and no other task has any")
