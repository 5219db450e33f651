"""Look up tasks, rounds, votes and models on the ledger by key; shared by several contract functions.

An *attestation* is a validator's result of recomputing a round, in one *attempt* to agree on it. An *opening* holds its
revealed scores, from which the round's *settlement* pays. A *sealed* round takes no more updates.
"""

from fl_chaincode.args import quote_safely
from fl_chaincode.errors import FLError
from fl_chaincode.records import (
    OPEN,
    WAITING,
    Attestation,
    Head,
    Join,
    Masking,
    Model,
    Opening,
    Round,
    Task,
    Update,
    Vote,
)
from fl_chaincode.state import KeyReader


def task(state: KeyReader, task_id: str) -> Task:
    """Read a task's specification from the ledger; raise `FLError` if there is no such task."""
    stored = state.get(Task, task_id)
    if stored is None:
        raise FLError("FL-TASK-UNKNOWN", f"there is no task {quote_safely(task_id)}")
    return stored


def head(state: KeyReader, task_id: str) -> Head:
    """Read a task's head record (its status, current round and latest model); raise `FLError` if it is unknown."""
    stored = state.get(Head, task_id)
    if stored is None:
        raise FLError("FL-TASK-UNKNOWN", f"there is no task {quote_safely(task_id)}")
    return stored


def round_record(state: KeyReader, task_id: str, number: int) -> Round:
    """Return a round as stored on the ledger, where its status stays OPEN even after all trainers have submitted."""
    stored = state.get(Round, task_id, number)
    if stored is None:
        task(state, task_id)  # This raises the clearer error if the task itself is unknown.
        raise FLError("FL-ROUND-UNKNOWN", f"task {task_id} has no round {number}")
    return stored


def started_round(state: KeyReader, task_id: str, number: int) -> Round:
    """Return a round's record from the ledger; reject a round that still waits for the task's trainers to join."""
    stored = round_record(state, task_id, number)
    if stored.status == WAITING:
        raise FLError("FL-TASK-WAITING", f"task {task_id} waits for its trainers")
    return stored


def joined_trainers(state: KeyReader, task: Task) -> tuple[str, ...]:
    """Return which of a task's trainers have joined it."""
    kind: type[Join | Masking] = Join if task.masking is None else Masking
    records = state.get_many(kind, [(task.id, trainer) for trainer in task.trainers])
    return tuple(record.participant for record in records if record is not None)


def maskings(state: KeyReader, task: Task) -> list[Masking]:
    """Return the trainers' join records, with public keys and weights, of a task with secure aggregation."""
    records = state.get_many(Masking, [(task.id, trainer) for trainer in task.trainers])
    return [record for record in records if record is not None]


def effective_round(state: KeyReader, round_: Round) -> Round:
    """Return a round with its effective status: SEALED as soon as every selected participant has submitted."""
    return round_.effective(submitters(state, round_)) if round_.status == OPEN else round_


def voting_keys(round_: Round, kind: str, attempt: int) -> list[str]:
    """Return the ledger keys of the validators' votes of one kind in one attempt of a round."""
    return [Vote.key_of(round_.task, round_.number, kind, attempt, validator) for validator in round_.validators]


def update_keys(round_: Round) -> list[str]:
    """Return the ledger keys of the updates of a round's selected trainers."""
    return [Update.key_of(round_.task, round_.number, participant) for participant in round_.selected]


def attestation_keys(round_: Round) -> list[str]:
    """Return the ledger keys of the attestations of a round's validators."""
    return [Attestation.key_of(round_.task, round_.number, organisation) for organisation in round_.validators]


def settlement_keys(round_: Round) -> list[str]:
    """Return the ledger keys of the records that a committed round's settlement depends on."""
    openings = [Opening.key_of(round_.task, round_.number, organisation) for organisation in round_.validators]
    return [Model.key_of(round_.task, round_.j), *attestation_keys(round_), *openings]


def submitters(state: KeyReader, round_: Round) -> tuple[str, ...]:
    """Return the trainers that have submitted an update to a round, in order of selection."""
    updates = state.get_many(Update, [(round_.task, round_.number, participant) for participant in round_.selected])
    return tuple(update.participant for update in updates if update is not None)


def attestations(state: KeyReader, round_: Round) -> dict[str, Attestation]:
    """Return what the round's validators have attested, by organisation in sorted order."""
    stored = state.get_many(
        Attestation, [(round_.task, round_.number, organisation) for organisation in round_.validators]
    )
    return {attestation.organisation: attestation for attestation in stored if attestation is not None}


def openings(state: KeyReader, round_: Round) -> dict[str, Opening]:
    """Return the scores that a round's validators have revealed, by organisation."""
    stored = state.get_many(Opening, [(round_.task, round_.number, organisation) for organisation in round_.validators])
    return {opening.organisation: opening for opening in stored if opening is not None}


def voters(state: KeyReader, round_: Round, kind: str, attempt: int) -> tuple[str, ...]:
    """Return the validators that have cast a vote of one kind (close, abort or settle) in an attempt of a round."""
    return tuple(vote.organisation for vote in votes(state, round_, kind, attempt))


def votes(state: KeyReader, round_: Round, kind: str, attempt: int) -> tuple[Vote, ...]:
    """Return the vote records of one kind (close, abort or settle) that validators cast in an attempt of a round."""
    keys = [(round_.task, round_.number, kind, attempt, organisation) for organisation in round_.validators]
    return tuple(vote for vote in state.get_many(Vote, keys) if vote is not None)


def model(state: KeyReader, task_id: str, j: int) -> Model:
    """Read the record of a task's j-th committed model; raise `FLError` if the task or the model is unknown."""
    stored = state.get(Model, task_id, j)
    if stored is None:
        task(state, task_id)  # This raises the clearer error if the task itself is unknown.
        raise FLError("FL-MODEL-UNKNOWN", f"task {task_id} has no model {j}")
    return stored
