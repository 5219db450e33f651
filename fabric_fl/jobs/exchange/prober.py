"""A validator's part in the score exchange: share its probes, wait once for the answers, and return its scores."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Sequence
from functools import partial

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import ModelBlob, RoundInputs, Tensors
from fabric_fl.aggregation.unscored import MISSING, NO_PROBE, UnscoredError
from fabric_fl.blobs.progress import SLOWEST_BYTES_PER_S
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.exchange.answering import Answering, Parts, pause_s
from fabric_fl.jobs.exchange.holder import HolderRole
from fabric_fl.jobs.exchange.shared_lock import one_at_a_time
from fabric_fl.learning.interruption import raise_if_interrupted
from fabric_fl.notices import Notice, WarningError
from fabric_fl.scoring.exchange.field import Elements, reduced
from fabric_fl.scoring.exchange.integers import GroupIntegers
from fabric_fl.scoring.exchange.probes import Probes, Sums, gradient_from_update, limited_scores
from fabric_fl.scoring.exchange.protocol import PROBE
from fabric_fl.scoring.exchange.sketch import Sketcher
from fabric_fl.scoring.gains import Gradient, Loss
from fabric_fl.scoring.updates import Float64, Held, Row, flat_weights
from fl_chaincode.records import Round
from hlf.osutil import scheduler

_WAIT_S = 20.0
"""Seconds to wait for the answers, besides the time that the prober's messages need on the slowest line."""
_STOP_CHECK_S = 0.2


class StoppedError(Exception):
    """The job was stopped while it waited for answers. The next job reads them."""


class Prober:
    """Scores each member's masked update for one validator.

    Args:
        context: The job's context.
        holder: The same organisation's part as a holder.
        loss: Returns a model's loss on the held-out records.
        gradient: Returns the gradient of that loss, or None if the trainer knows none.

    Attributes:
        lost_s: The seconds that the last exchange has waited in vain.
    """

    def __init__(self, context: JobContext, holder: HolderRole, loss: Loss, gradient: Gradient) -> None:
        self._context, self._holder, self._loss, self._gradient = context, holder, loss, gradient
        self._has_warned = False
        self.lost_s = 0.0

    def gains(
        self, round_: Round, inputs: RoundInputs, rows: Sequence[Row], earlier: Callable[[], Sequence[Row]]
    ) -> dict[str, Float64]:
        """Return `helped` and `new` for each included member, in units of the loss.

        Args:
            round_: The round.
            inputs: The inputs of its aggregation.
            rows: The updates of each group that its model includes.
            earlier: Returns those of the model before.

        Raises:
            UnscoredError: The exchange has failed, for whichever reason.
            StoppedError: The job was stopped.
        """
        self.lost_s = 0.0
        answering = self._holder.answering(round_.number)
        if answering is None:
            raise UnscoredError(NO_PROBE, self._context.msp_id)
        holder, sketcher = answering.parts.holder, answering.parts.sketcher
        try:
            sums = {_members(row): self._sketch_of_sum(sketcher, round_, row) for row in rows}
            units = self._units(round_, rows)
            probes = self._share_probes(round_, answering, partial(self._probes, round_, inputs, rows, earlier, sums))
            products = probes.products(self._await_answers(answering), holder.round.holders, sums)
        except (UnscoredError, StoppedError, WarningError):
            raise
        except Exception as error:
            self._warn(round_, error)
            raise UnscoredError(NO_PROBE, self._context.msp_id) from error
        scores = limited_scores(np.array([units[member] * each for member, each in products.items()]).T)
        return dict(zip(products, scores.T, strict=True))

    def _share_probes(self, round_: Round, answering: Answering, make: Callable[[Answering], Probes]) -> Probes:
        """Return the round's probes, which are made only once, and shared unless the store already announces them."""
        holder, journal = answering.parts.holder, self._holder.journal
        probes, has_shared = journal.probes(round_.number), holder.has_shared(PROBE)
        if probes is None:
            if has_shared:  # The private folder has lost their secrets.
                raise UnscoredError(NO_PROBE, holder.name)
            probes = make(answering)
            journal.record_probes(round_.number, probes)
        if not has_shared:
            with one_at_a_time(answering.parts.lock):
                holder.share(PROBE, probes.hidden())
        answering.wake()
        return probes

    def _probes(
        self,
        round_: Round,
        inputs: RoundInputs,
        rows: Sequence[Row],
        earlier: Callable[[], Sequence[Row]],
        sums: Sums,
        answering: Answering,
    ) -> Probes:
        """Make the probes from the held-out gradient halfway along the groups' mean update, or from the own update."""
        context, sketcher = self._context, answering.parts.sketcher
        layout, weights = flat_weights(inputs.model)
        known: list[npt.NDArray[np.generic]] = [sketcher.of_floats(layout.split(weights).arrays())]
        del weights
        if rows_before := earlier():
            before = context.ledger.as_of_status().round(round_.task, context.models.record(round_.j - 1).round)
            known += [self._sketch_of_sum(sketcher, before, row) for row in rows_before]
        updates = Held().updates(rows, layout.size, inputs.bound, layout, inputs.scales(layout), inputs.wide)

        def moved(fraction: float) -> ModelBlob:
            _, weights = flat_weights(inputs.model)
            if fraction:
                updates.add_combined(np.full(len(rows), -fraction * 2.0**-inputs.f / len(rows)), weights)
            return ModelBlob(layout.split(weights))

        own = answering.own_sketch()
        with np.errstate(all="ignore"):  # What is not finite is found below.
            slope: Tensors | None = self._gradient(moved(0.5))
            if slope is not None:
                gradient = sketcher.of_floats(slope.arrays())
            else:
                mean = np.mean([self._step(round_, row) / _weight(row) * sums[_members(row)] for row in rows], axis=0)
                fall = self._loss(moved(0)) - self._loss(moved(1))
                gradient = gradient_from_update(own.astype(np.float64), mean, fall)
            if not math.isfinite(np.square(np.stack([gradient, known[0]])).sum()):
                raise UnscoredError(NO_PROBE, context.msp_id)
        return Probes.of(gradient, known, [own, *sums.values()])

    def _sketch_of_sum(self, sketcher: Sketcher, round_: Round, row: Row) -> npt.NDArray[np.int64]:
        return sketcher.of_integers(self._integers(round_, row).read(row))

    def _integers(self, round_: Round, row: Row) -> GroupIntegers:
        return self._holder.integers(round_, row[0].participant, _weight(row))

    def _step(self, round_: Round, row: Row) -> float:
        """Return the change of a weight for which a group's integer stands, in a member that has the weight 1."""
        return self._integers(round_, row).step * 2.0**-self._context.task.quantisation.f

    def _units(self, round_: Round, rows: Sequence[Row]) -> dict[str, float]:
        """Return the factors that turn each member's integers back into its update."""
        return {update.participant: self._step(round_, row) / update.num_examples for row in rows for update in row}

    def _await_answers(self, answering: Answering) -> Elements:
        """Return the sum of all answers. They are read in a thread, so that a store that hangs prolongs no wait."""
        context, began = self._context, scheduler.monotonic()
        seconds = min(_WAIT_S + answering.parts.stores.written / SLOWEST_BYTES_PER_S, context.task.patience_s / 2)
        reading = _Answers(answering.parts)
        try:
            while not reading.ended.wait(min(_STOP_CHECK_S, seconds)):
                raise_if_interrupted()
                if context.options.is_stopped:
                    raise StoppedError
                if answering.refusal is not None or scheduler.monotonic() - began >= seconds:
                    break
        finally:
            reading.ended.set()
        if reading.total is not None:
            return reading.total
        self.lost_s = scheduler.monotonic() - began
        # A missing sketch stops all answers, so its sender is named first.
        raise reading.error or answering.refusal or UnscoredError(MISSING, answering.missing_sketch or reading.awaited)

    def _warn(self, round_: Round, error: Exception) -> None:
        if not self._has_warned:
            self._has_warned = True
            text = (
                f"Your job could not score round {round_.number} of {round_.task}, so that round has no scores: "
                f"{type(error).__name__}: {error}. The model does not depend on them."
            )
            self._context.notify(Notice("FL-WARN-UNSCORED", text))


class _Answers:
    """A thread that adds up the answers to one prober, until it has all, finds one unreadable, or is `ended`."""

    def __init__(self, parts: Parts) -> None:
        self.total: Elements | None = None
        self.error: UnscoredError | None = None
        self.awaited = parts.holder.round.holders[0]
        self.ended: threading.Event = scheduler.event()
        scheduler.start_thread(partial(self._read, parts), "score-answers")

    def _read(self, parts: Parts) -> None:
        total, began = np.zeros((), np.uint64), scheduler.monotonic()
        unread = list(parts.holder.round.holders)
        while unread and not self.ended.is_set():
            self.awaited = unread[0]
            try:
                with one_at_a_time(parts.lock):
                    total = reduced(total + parts.holder.answer_from(self.awaited))
            except UnscoredError as error:
                if error.reason != MISSING:
                    self.error = error
                    break
                self.ended.wait(pause_s(began))
            else:
                del unread[0]
        self.total = None if unread else total
        self.ended.set()


def _members(row: Row) -> tuple[str, ...]:
    return tuple(update.participant for update in row)


def _weight(row: Row) -> int:
    return sum(update.num_examples for update in row)
