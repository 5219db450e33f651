"""Read and watch the progress of a task's rounds, and pass their metrics to TensorFlow Federated release managers."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from fabric_fl.aggregation.millionths import UNRELATED, decode_metrics
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import joined
from fabric_fl.ledger.refusals import refusals
from fabric_fl.ledger.waiting import waits
from fabric_fl.reporting.masking_notice import awaited
from fl_chaincode.records import COMMITTED, WAITING, Round, Settlement


@dataclass(frozen=True)
class RoundProgress:
    """A snapshot of a training round's progress on the ledger, for display.

    Attributes:
        j: Number of the model that the round produces.
        q: The quorum: how many validators must attest the same result.
        model: Digest of the model that the round committed; "" before that.
        attested: The validators that have attested a result in the round's current attempt.
        agreeing: The largest number of validators that attest the same result.
        metrics: The lower median of each metric over the validators, in millionths; empty until the round's payments
            are made. `values` has them as floats.
        awaits: A phrase that says which organisations the round is waiting for; "" if it waits for none, or if it is
            open for updates and none has arrived yet.
        refused: A phrase that says whose updates were rejected, and why; "" if none was.
    """

    round: int
    j: int
    status: str
    attempt: int
    selected: tuple[str, ...]
    submitted: tuple[str, ...]
    revealed: tuple[str, ...]
    attested: tuple[str, ...]
    agreeing: int
    q: int
    model: str
    metrics: dict[str, int]
    awaits: str = ""
    refused: str = ""

    @property
    def values(self) -> dict[str, float]:
        """The round's metrics as floats, decoded from the integers that the ledger stores."""
        return decode_metrics(self.metrics)

    def to_json(self) -> dict[str, Any]:
        """Return the round's progress as a JSON-compatible dict."""
        return {name: list(value) if isinstance(value, tuple) else value for name, value in vars(self).items()}


def progress(ledger: FLLedger, task: str, leave_out: Container[int] = ()) -> tuple[RoundProgress, ...]:
    """Return the progress of each of a task's rounds in ascending order, except the rounds in `leave_out`.

    Raises:
        LedgerRefused: There is no such task.
    """
    settlements = {scored.round: scored.settlement for scored in ledger.scores(task).rounds}
    rounds = [round_ for round_ in ledger.rounds(task) if round_.number not in leave_out]
    return tuple(_read_round_progress(ledger, round_, settlements.get(round_.number)) for round_ in rounds)


def watch(ledger: FLLedger, task: str) -> Iterator[RoundProgress]:
    """Yield a round's progress whenever it changes, until the task has ended and all its payments have been made.

    Raises:
        LedgerRefused: There is no such task.
    """
    shown: dict[int, RoundProgress] = {}
    over: set[int] = set()
    # Open the event stream before the first read, so that no change is missed.
    with ledger.events(task) as events:
        happened = iter(events)
        while True:
            status = ledger.unmarked().status(task)
            unsettled = {committed.round.number for committed in status.unsettled}
            # The last round that had ended when `status` was read. Later rounds are read again next time.
            final = status.round.number if status.round.final else status.round.number - 1
            for number in sorted(set(range(1, status.round.number + 1)) - over):
                each = _read_one_round(ledger, task, number)
                if shown.get(each.round) != each:
                    shown[each.round] = each
                    yield each
                if each.round <= final and each.round not in unsettled:
                    over.add(each.round)
            if status.finished and not unsettled:
                return
            next(happened, None)


def _read_one_round(ledger: FLLedger, task: str, number: int) -> RoundProgress:
    round_ = ledger.round(task, number)
    settlement = ledger.find_settlement(task, number) if round_.status == COMMITTED else None
    return _read_round_progress(ledger, round_, settlement)


def _read_round_progress(ledger: FLLedger, round_: Round, settlement: Settlement | None) -> RoundProgress:
    """Read one round's status, updates, attestations and model from the ledger into a `RoundProgress`."""
    updates = ledger.updates(round_.task, round_.number)
    attestations = [attestation.attestation for attestation in ledger.attestations(round_.task, round_.number)]
    current = [attestation for attestation in attestations if attestation.attempt == round_.attempt]
    results = [attestation.result for attestation in current]
    model = ledger.unmarked().model(round_.task, round_.j) if round_.status == COMMITTED else None
    refused = refusals(round_.number, round_.refused if model is None else model.refused)
    medians = settlement.metrics if settlement else {}
    return RoundProgress(
        round=round_.number,
        j=round_.j,
        status=round_.status,
        attempt=round_.attempt,
        selected=round_.selected,
        submitted=tuple(update.update.participant for update in updates),
        revealed=tuple(update.update.participant for update in updates if update.reveal),
        attested=tuple(attestation.organisation for attestation in current),
        agreeing=max(map(results.count, results), default=0),
        q=round_.q,
        model="" if model is None else model.digest,
        metrics={name: value for name, value in medians.items() if not name.startswith(UNRELATED)},
        awaits=_waiting_phrase(ledger, round_, tuple(update.update.participant for update in updates)),
        refused=joined("; ", (refusal.reason for refusal in refused)),
    )


def _waiting_phrase(ledger: FLLedger, round_: Round, submitted: tuple[str, ...]) -> str:
    """Return a phrase that says which organisations a round is waiting for; "" if there is nothing to report."""
    if round_.status == WAITING:
        return joined(", ", map(str, waits(ledger.status(round_.task))))
    return awaited(round_, submitted) or ""


class ReleaseManager(Protocol):
    """The interface of `tff.program.ReleaseManager`."""

    async def release(self, value: Any, key: Any) -> None:
        """Publish a value under a key."""
        ...


def watch_and_release(ledger: FLLedger, task: str, managers: Sequence[ReleaseManager]) -> Iterator[RoundProgress]:
    """Yield each change in a task's rounds, and send each round's metrics once to the TFF release managers.

    The metrics are released under the number of the round's model.

    Raises:
        LedgerRefused: There is no such task.
    """
    released: set[int] = set()
    for round_ in watch(ledger, task):
        if round_.metrics and round_.round not in released:
            released.add(round_.round)
            asyncio.run(_release(managers, round_.values, round_.j))
        yield round_


async def _release(managers: Sequence[ReleaseManager], values: dict[str, float], key: int) -> None:
    """Send a round's metrics to all TFF release managers concurrently, under the given key."""
    await asyncio.gather(*(manager.release(values, key) for manager in managers))
