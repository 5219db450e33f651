"""`TaskStatus`: a task's current state and the actions that are due, as the query `tasks:Status` returns them.

The types of the other responses are in `fl_chaincode.responses`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Self

from fl_chaincode.codec import to_jsonable
from fl_chaincode.records import (
    CLOSE,
    DISPUTED,
    OPEN,
    RUNNING,
    SEALED,
    WAITING,
    Attestation,
    Head,
    Model,
    Reveal,
    Round,
    Task,
    Update,
)
from fl_chaincode.responses import (
    Answer,
    Attested,
    Electorate,
    Exchanged,
    Exchanging,
    Renewal,
    Revealed,
    ScoreBoard,
    ScoredRound,
    SubmittedUpdate,
    Unsettled,
    fields_of,
)
from fl_chaincode.training.quorum import DISPUTE, FIX, current_attestations, decide

__all__ = [
    "Action",
    "Attested",
    "Electorate",
    "Exchanged",
    "Revealed",
    "ScoreBoard",
    "ScoredRound",
    "SubmittedUpdate",
    "TaskStatus",
    "Unsettled",
]


_LARGE = 1 << 25  # From this model size in bytes, each update is fetched as soon as it is revealed.


@dataclass(frozen=True)
class Action:
    """A contract call that is due from the caller's organisation.

    Attributes:
        task: The task's ID; None if the action concerns no task.
        function: The contract function to call, such as ``updates:Submit``.
        when: "now"; "patience" for after the task's timeout; or "choice" for an optional vote that others have started.
        kind: The kind of vote, if the action is a vote.
        attempt: The round's attempt, if the action is a vote.
        about: The function's further arguments, by name.
    """

    task: str | None
    round: int | None
    function: str
    when: str
    kind: str | None = None
    attempt: int | None = None
    about: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Build an `Action` from the contract's JSON. Fields without an attribute of their name go into `about`."""
        fields = dict(value)
        own = {name: fields.pop(name, None) for name in ("task", "round", "kind", "attempt")}
        return cls(function=fields.pop("function"), when=fields.pop("when"), about=fields, **own)


@dataclass(frozen=True)
class TaskStatus(Answer):
    """The current state of a task and its latest round, as one organisation sees it.

    Attributes:
        model: The newest committed model; the initial one before the first commit.
        round: The newest round. It is shown as closed to updates, in its first attempt at aggregation, as soon as all
            selected trainers have submitted, even if the stored record still says that it is open.
        submitted: The trainers that have submitted an update, sorted.
        absent: The trainers that have not joined yet, if the task requires joining.
        reveals: The updates whose hash commitments have been opened, by the trainer's MSP ID.
        votes: The validators that have voted, by the kind of vote and then by the attempt at aggregating the round.
        attestations: The aggregation result that each validator has reported, in whichever attempt, by MSP ID.
        unsettled: The committed rounds whose rewards have not been paid yet, oldest first.
        state: created (nobody has submitted yet), running, finished or cancelled.
        cancel_wanted_by: The organisations that have asked to cancel the task.
        cancelled: Whether those requests suffice, so that the task ends with the current round.
        actions: The contract calls that are due from the caller's organisation.
        exchange: In a linked analysis, how far the parties have got with the messages that they exchange in the open
            round; otherwise None.
        renewal: For a repeated analysis that cannot start until enough organisations have new patients, which of them
            have new patients and which do not; otherwise None.
    """

    task: Task
    head: Head
    model: Model
    round: Round
    submitted: tuple[str, ...]
    reveals: Mapping[str, Revealed]
    votes: Mapping[str, Mapping[int, tuple[str, ...]]]
    attestations: Mapping[str, Attestation]
    unsettled: tuple[Unsettled, ...]
    state: str
    cancel_wanted_by: tuple[str, ...]
    cancelled: bool
    actions: tuple[Action, ...]
    absent: tuple[str, ...] = ()
    exchange: Exchanging | None = None
    renewal: Renewal | None = None

    def __repr__(self) -> str:
        return f"TaskStatus({self.task.id!r}, {self.state}, {self.head.j} of {self.task.rounds} models)"

    @property
    def ending(self) -> bool:
        """Whether the current round is the task's last, because of a cancellation or early stopping."""
        return self.cancelled or self.head.stopped is not None

    def due(self, function: str) -> bool:
        """Return whether this organisation is due to call the named contract function in the current round."""
        return any(action.function == function and action.round == self.round.number for action in self.actions)

    @property
    def is_update_due(self) -> bool:
        """Whether the round waits for this organisation's update."""
        return self.due("updates:Submit") or self.due("updates:Publish")

    @property
    def sealed(self) -> bool:
        """Whether the round takes no more updates."""
        return self.round.status not in (WAITING, OPEN)

    @property
    def stuck(self) -> bool:
        """Whether the round is closed to updates, and its validators can no longer reach a quorum on the aggregate.

        The contract may let the validators aggregate the round again; this property covers only their current attempt.
        """
        if self.round.status not in (SEALED, DISPUTED):
            return False
        # Once a quorum (`q`) has voted to close this attempt, validators that have not attested are not awaited.
        silence_counts = len(self.votes.get(CLOSE, {}).get(self.round.attempt, ())) >= self.round.q
        return decide(self.round, self.attestations, silence_counts, aggregate=None).kind in (FIX, DISPUTE)

    @property
    def awaited(self) -> Mapping[str, int]:
        """How many more calls of a contract function the round needs for its next phase, as {function name: count}.

        A process that waits for chaincode events uses this to sleep until that many calls have happened, or until any
        other function is called. For a large model, the count for `updates:Reveal` is 1, so that the process can
        download each update as soon as it is revealed.
        """
        round_ = self.round
        if round_.status == WAITING:
            return {"tasks:Join" if self.task.masking is None else "masks:Join": len(self.absent)}
        if round_.status == OPEN:
            publishes = "updates:Publish" if round_.publishes else "updates:Submit"
            return {publishes: len(round_.selected) - len(self.submitted)}
        missing = sum(participant not in self.reveals for participant in round_.included or round_.set or ())
        if missing:
            return {"updates:Reveal": 1 if self.task.model.size >= _LARGE else missing}
        return {"attestations:Submit": round_.q - len(current_attestations(round_, self.attestations))}

    @property
    def finished(self) -> bool:
        """Whether no more rounds come: the task is finished or cancelled."""
        return self.head.status != RUNNING

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Parse the JSON response of the contract's `tasks:Status` query."""
        return super().from_json(_with_cancellation(value))

    @classmethod
    def from_rule(cls, answer: Mapping[str, Any]) -> Self:
        """Take the result of the contract's own function for that query, and keep the records that it has decoded."""
        rest = _with_cancellation(answer)
        records = {name: rest.pop(name) for name in ("task", "head", "model", "round", "reveals", "attestations")}
        return cls(**records, unsettled=tuple(rest.pop("unsettled")), **fields_of(cls, to_jsonable(rest)))


def agreeing(round_: Round, attestations: Mapping[str, Attestation]) -> list[Attestation]:
    """Return the attestations of the result that has a quorum in a round's current attempt; [] if none has."""
    current = current_attestations(round_, attestations)
    results = [attestation.result for attestation in current]
    return [each for each in current if results.count(each.result) >= round_.q]


def _with_cancellation(answer: Mapping[str, Any]) -> dict[str, Any]:
    return {**answer, "cancel_wanted_by": answer["cancel"]["wanted_by"], "cancelled": answer["cancel"]["decided"]}


def reveals_of(updates: Iterable[tuple[Update, Reveal | None]]) -> dict[str, Revealed]:
    """Return the files of a round's revealed updates by trainer, as a status has them for its own round."""
    return {each.participant: Revealed(each.digest, each.size, each.num_examples) for _, each in updates if each}
