"""Data declarations: a participant's commitment to its training data for a purpose, valid up to a round number.

A task that names a purpose accepts only trainers with a valid declaration for it, and each round records the
declaration of every selected trainer. A revoked declaration is rejected from then on. Committed models do not change,
but a query for a model lists the revoked declarations that it, or an earlier model of its task, was trained on.
`last_round` limits each task's rounds (null: no limit). `Declared` holds the number of the newest declaration.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from fl_chaincode import args
from fl_chaincode.args import Fields, between, nullable
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import Declaration, Declared, Model, RevokedDeclaration, Task
from fl_chaincode.state import KeyReader, Reader, Writer


@dataclass(frozen=True)
class DeclarationClaim:
    """The argument of declarations:Submit: ``{"purpose","number","digest","num_examples","last_round":int|null}``."""

    purpose: str
    number: int
    digest: str
    num_examples: int
    last_round: int | None


def declaration_claim(what: str, text: str) -> DeclarationClaim:
    """Decode the JSON argument with which an organisation declares its training data for a purpose."""
    with Fields.of(what, text) as fields:
        return DeclarationClaim(
            purpose=fields.take("purpose", args.identifier),
            number=fields.integer("number", 1, args.MAX_NUMBER),
            digest=fields.take("digest", args.digest),
            num_examples=fields.integer("num_examples", 1),
            last_round=fields.take("last_round", nullable(between(1, args.MAX_NUMBER))),
        )


def submit(state: Writer, caller: Caller, claim: DeclarationClaim) -> Declaration:
    """Declare the caller's training data for a purpose, replacing its previous declaration for that purpose.

    The caller numbers its declarations, so that a delayed repetition cannot bring back one that was replaced.
    """
    declaration = Declaration(caller.msp_id, revoked=False, **vars(claim))
    stored = state.get(Declaration, caller.msp_id, claim.purpose, claim.number)
    if stored is not None:
        if replace(stored, revoked=False) != declaration:
            raise FLError("FL-CONFLICT", f"declaration {claim.number} for {claim.purpose} says something else")
        return stored
    newest = state.get(Declared, caller.msp_id, claim.purpose)
    next_number = newest.number + 1 if newest else 1
    if claim.number != next_number:
        raise FLError("FL-DECLARATION-NUMBER", f"the next declaration for {claim.purpose} has the number {next_number}")
    state.put(declaration)
    state.put(Declared(caller.msp_id, claim.purpose, claim.number))
    return declaration


def revoke(state: Writer, caller: Caller, purpose: str, number: int) -> Declaration:
    """Permanently revoke one of the caller's data declarations, even if the caller is suspended or withdrawn."""
    stored = read(state, caller.msp_id, purpose, number)
    revoked = replace(stored, revoked=True)
    if revoked != stored:
        state.put(revoked)
    return revoked


def covering_declarations(
    state: KeyReader, purpose: str, round_number: int, participants: Sequence[str]
) -> dict[str, int]:
    """Return the number of each participant's newest declaration for a purpose, if it covers the round."""
    newest = _newest_declarations(state, purpose, participants)
    return {
        participant: declaration.number
        for participant, declaration in newest.items()
        if declaration.covers(round_number)
    }


def check_assignment(state: KeyReader, task: Task) -> None:
    """Reject a task if one of its trainers has no valid data declaration for the task's purpose."""
    if task.purpose is None:
        return
    newest = _newest_declarations(state, task.purpose, task.trainers)
    for trainer in task.trainers:
        if trainer not in newest:
            raise FLError("FL-DECLARATION-UNKNOWN", f"{trainer} has declared no data for {task.purpose}")
        _check_covers_round(newest[trainer], 1)


def check_round(
    state: KeyReader, declared: Mapping[str, int], task: Task, participant: str, number: int
) -> Declaration:
    """Return the data declaration under which a participant trains in a round; reject it if since revoked."""
    stored = read(state, participant, task.purpose or "", declared[participant])
    _check_covers_round(stored, number)
    return stored


def _check_covers_round(declaration: Declaration, round_number: int) -> None:
    subject = f"declaration {declaration.number} of {declaration.participant} for {declaration.purpose}"
    if declaration.revoked:
        raise FLError("FL-DECLARATION-REVOKED", f"{subject} is revoked")
    if not declaration.covers(round_number):
        raise FLError("FL-DECLARATION-ENDED", f"{subject} has ended with round {declaration.last_round}")


def _newest_declarations(state: KeyReader, purpose: str, participants: Sequence[str]) -> dict[str, Declaration]:
    pointers = state.get_many(Declared, [(participant, purpose) for participant in participants])
    keys = [(pointer.participant, purpose, pointer.number) for pointer in pointers if pointer is not None]
    return {
        declaration.participant: declaration
        for declaration in state.get_many(Declaration, keys)
        if declaration is not None
    }


def read(state: KeyReader, participant: str, purpose: str, number: int) -> Declaration:
    """Return one of a participant's declarations of its training data."""
    stored = state.get(Declaration, participant, purpose, number)
    if stored is None:
        raise FLError("FL-DECLARATION-UNKNOWN", f"{participant} has no declaration {number} for {purpose}")
    return stored


def list_participant(state: Reader, participant: str) -> list[Declaration]:
    """Return all of a participant's declarations of its training data, by purpose and number."""
    return list(state.scan(Declaration, participant))


def with_revocations(state: Reader, task: Task, model: Model) -> Model:
    """Return a model marked with the revoked data declarations that it, or a model before it, was trained on."""
    if task.purpose is None:
        return model
    revoked = frozenset(
        (declaration.participant, declaration.number)
        for trainer in task.trainers
        for declaration in state.scan(Declaration, trainer, task.purpose)
        if declaration.revoked
    )
    if not revoked:
        return model
    revocations: list[RevokedDeclaration] = []
    for ancestor in state.scan(Model, task.id):
        if ancestor.j > model.j:
            break
        for participant, number in sorted(ancestor.declarations.items()):
            if (participant, number) in revoked:
                revocations.append(
                    RevokedDeclaration(participant=participant, purpose=task.purpose, number=number, j=ancestor.j)
                )
    return replace(model, revoked=tuple(revocations))
