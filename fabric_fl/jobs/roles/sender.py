"""The interface of the three ways to send an update: in two steps, sealed, or masked."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable

from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.roles.publisher import ModelPublisher
from fabric_fl.jobs.scaffold import Scaffold
from fabric_fl.learning import TrainResult
from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.status import TaskStatus
from fl_chaincode.records import Round


class Sender(ABC):
    """A trainer's transactions in a task. By default, a step that only one way of sending has does nothing.

    Args:
        context: The job's context.
        publisher: Writes committed models to the blob store. Its files are flushed before an update is published.
        train: `train(j, round_number)` trains locally from global model j - 1.
        scaffold: The SCAFFOLD state, which is given each update as quantised for the sum; None without SCAFFOLD.
    """

    def __init__(
        self,
        context: JobContext,
        publisher: ModelPublisher,
        train: Callable[[int, int], TrainResult],
        scaffold: Scaffold | None = None,
    ) -> None:
        self._context = context
        self._publisher = publisher
        self._train = train
        self._scaffold = scaffold

    @abstractmethod
    def join(self, status: TaskStatus) -> None:
        """Join the task on the ledger."""

    @abstractmethod
    def publish(self, round_: Round) -> bool:
        """Produce a round's update unless the journal has it, and put its hash on the ledger; return whether it did."""

    @property
    def trains_before_joining(self) -> bool:
        """Whether `join` always trains the first update."""
        return False

    def join_again(self, status: TaskStatus) -> bool:
        """Report a new version of the organisation's table, if the task waits for that; return whether it did."""
        return False

    def must_sit_out(self, round_: Round) -> bool:
        """Return whether this organisation can have no update for a round."""
        return False

    def has_key(self) -> bool:
        """Return whether this private folder has the key, if any, with which the organisation has joined."""
        return True

    def sit_out(self, status: TaskStatus) -> bool:
        """Ask the others not to wait for this organisation's update; return whether a transaction was sent."""
        return False

    def prepare_file(self, round_: Round) -> None:
        """Make the saved update the file that a sealed round names."""
        return

    def reveal(self, round_: Round) -> bool:
        """Open the commitment to an update; return whether a transaction was sent."""
        return False

    def _pay_again(self, round_: Round) -> None:
        """Charge the privacy budget for a new update in place of a lost one."""
        try:
            self._context.ledger.pay_again(round_.task, round_.number)
        except LedgerRefused as refused:
            if refused.code != "FL-PRIVACY-UNPAID":  # After a model was given up, sending the update charges for it.
                raise
