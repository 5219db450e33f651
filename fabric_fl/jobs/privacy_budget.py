"""What an organisation has spent of its privacy budgets, in a file that no backup of the network takes back.

A ledger that was restored from a backup has forgotten what was spent since, and would let the same budget be spent
again. So each organisation keeps the sum as well, before a noisy update leaves it, and tells it to a ledger that knows
less.
"""

from __future__ import annotations

import hashlib
import json
import logging
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography import x509

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.journal import make_folder, writing
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.budgets import as_told, spent_of
from fl_chaincode.governance import privacy_accountant
from fl_chaincode.records import Budget
from hlf.osutil import portability
from hlf.osutil.atomic_write import PRIVATE, write_whole
from hlf.profile import ConnectionProfile

logger = logging.getLogger(__name__)

Spent = tuple[int, ...]
"""Divergences by the orders of fl_chaincode/governance/privacy_accountant.py."""

_BEGUN = ".spent"  # in the private folder: purposes of which the file knows; no task has such an id
_SCHEMA = 1


class SpentError(FabricFLError):
    """Nobody can say what an organisation has spent of its privacy budgets."""

    code = "FL-PRIVACY-SPENT"


@dataclass(frozen=True)
class SpentFile:
    """The file in which an organisation keeps what it has spent.

    Attributes:
        path: Where it lies.
        private: The organisation's private folder, which remembers that there was such a file.
        named: Whether participant.json names it. Otherwise a place that cannot be written to is only warned of.
    """

    path: Path
    private: Path
    named: bool = True

    @classmethod
    def of(cls, profile: ConnectionProfile) -> SpentFile:
        """Return the file that participant.json names, or one in the user's state folder.

        Its name there follows from who has issued the organisation's certificate: a new network begins anew, and a
        restored one does not.
        """
        settings = profile.participant
        if settings.spent is not None:
            return cls(settings.spent, settings.private)
        network = hashlib.sha256(_issuer(profile.identity.identity.certificate)).hexdigest()[:12]
        name = f"{settings.msp_id}-{settings.channel}-{network}.json"
        return cls(_state_folder() / "fabric-fl" / "spent" / name, settings.private, named=False)

    def lost(self) -> frozenset[str]:
        """Return the purposes of which the file knew once what was spent, and knows it no more."""
        try:
            begun = (self.private / _BEGUN).read_text(encoding="ascii").split()
        except FileNotFoundError:
            return frozenset()
        return frozenset(begun) - self.read().keys()

    def read(self) -> dict[str, Spent]:
        """Return what was spent, by purpose; nothing where there is no file.

        Raises:
            SpentError: It cannot be read.
        """
        try:
            return _spent_in(json.loads(self.path.read_text(encoding="utf-8")))
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
            raise SpentError(
                f"{self.path}, which records the spent privacy budgets, cannot be read: {error}",
                remedy="Restore a copy of it. If you have none, remove the file: you are then asked what was spent.",
            ) from error

    def keep(self, spent: dict[str, Spent]) -> None:
        """Write what was spent, on the disk when this returns; no number ever falls.

        Raises:
            SpentError: The file that participant.json names cannot be written.
        """
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            with self._alone():
                known = self.read()
                kept = known | {purpose: _most(known.get(purpose), told) for purpose, told in spent.items()}
                if kept != known:
                    record = {"schema": _SCHEMA, "spent": kept}
                    write_whole(self.path, json.dumps(record, sort_keys=True), mode=PRIVATE, durable=True)
        except OSError as error:
            told = f"{self.path} cannot be written: {error.strerror}"
            remedy = "Set `spent` in participant.json to a file that can be written."
            if self.named:
                raise SpentError(told, remedy=remedy) from error
            logger.warning("only the ledger knows what is spent of privacy budgets. %s. %s", told, remedy)
            return
        self._remember(kept)

    def _remember(self, purposes: Iterable[str]) -> None:
        """Write into the private folder what the file knows."""
        text, begun = "\n".join(sorted(purposes)), self.private / _BEGUN
        if text and not self._vanishes() and not (begun.exists() and begun.read_text(encoding="ascii") == text):
            make_folder(self.private)
            with writing(begun):
                write_whole(begun, text, mode=PRIVATE)

    @contextmanager
    def _alone(self) -> Iterator[None]:
        """Keep the organisation's jobs for other tasks from writing meanwhile."""
        with self.path.with_suffix(".lock").open("w") as lock:
            with suppress(OSError):  # a file system without locks
                portability.lock(lock, wait=True)
            yield

    def _vanishes(self) -> bool:
        """Return whether the file ends with a container, and the private folder does not."""
        return (
            not self.named
            and portability.is_containers_own(self.path)
            and not portability.is_containers_own(self.private)
        )


class Spending:
    """An organisation's privacy budgets: on the ledger, and in its own file.

    Args:
        msp_id: The organisation.
        ledger: In its name.
        file: Its own; None where it keeps none.
        tell: Is given sentences for people.
    """

    def __init__(
        self, msp_id: str, ledger: FLLedger, file: SpentFile | None, tell: Callable[[str], None] = logger.warning
    ) -> None:
        self._msp_id = msp_id
        self._ledger = ledger
        self._file = file
        self._tell = tell

    def unknown(self) -> tuple[Budget, ...]:
        """Return the budgets of which only the ledger says what is spent, where it may have been restored since."""
        if self._file is None or self._file.path.exists():
            return ()
        budgets = self._ledger.budgets(self._msp_id)
        lost = self._file.lost()
        return tuple(budget for budget in budgets if budget.purpose in lost or any(budget.spent))

    def recall(self) -> None:
        """Tell the ledger what it has forgotten; called before anything is spent.

        Raises:
            SpentError: The organisation's file is lost, and nobody has said what was spent.
        """
        if self._file is None:
            return
        lost, kept = self._file.lost(), self._file.read()  # before the ledger, which other jobs go on charging
        budgets = self._ledger.budgets(self._msp_id)
        if unknown := [budget for budget in budgets if budget.purpose in lost]:
            raise self._asks(unknown)
        for budget in budgets:
            forgotten = any(own > known for own, known in zip(kept.get(budget.purpose, ()), budget.spent, strict=False))
            if forgotten:
                self._recall(budget, kept[budget.purpose])
        self._file.keep({budget.purpose: budget.spent for budget in budgets})

    def keep(self) -> None:
        """Write down what the ledger has charged; called before the update leaves that was paid for."""
        if self._file is not None:
            self._file.keep({budget.purpose: budget.spent for budget in self._ledger.budgets(self._msp_id)})

    def answer(self, budget: Budget, epsilon: float) -> Budget:
        """Take a person's word for what was spent of a budget, where the ledger says less; return the budget."""
        told = as_told(budget, epsilon)
        if told != budget.spent:
            budget = self._ledger.recall_spent(budget.purpose, told)
        if self._file is not None:
            self._file.keep({budget.purpose: budget.spent})
        return budget

    def _recall(self, budget: Budget, kept: Spent) -> None:
        known = self._ledger.recall_spent(budget.purpose, kept)
        self._tell(
            f"The ledger had too low an amount for what {self._msp_id} has spent for {budget.purpose}, as happens "
            f"after a restore: {spent_of(budget)} instead of {spent_of(known)} of {budget.epsilon}. "
            "This is now corrected."
        )

    def _asks(self, budgets: Sequence[Budget]) -> SpentError:
        assert self._file is not None
        told = ", ".join(f"{spent_of(budget)} of {budget.epsilon} for {budget.purpose}" for budget in budgets)
        answers = " and ".join(
            f"`fabric-fl participant privacy {budget.purpose} --spent {spent_of(budget)}`" for budget in budgets
        )
        return SpentError(
            f"how much has {self._msp_id} spent? {self._file.path}, which records it, is missing. "
            f"The ledger says {told}, which is too little if it was restored from a backup",
            remedy=(
                f"Restore the file. If it is lost, state what was spent: {answers}; more if the ledger was restored."
            ),
        )


def _most(known: Spent | None, told: Spent) -> Spent:
    return told if known is None else tuple(map(max, known, told))


def _spent_in(record: Any) -> dict[str, Spent]:
    if record["schema"] != _SCHEMA:
        raise ValueError(f"version {record['schema']} is not known")
    return {purpose: _by_order(spent) for purpose, spent in record["spent"].items()}


def _by_order(spent: Sequence[int]) -> Spent:
    if len(spent) != len(privacy_accountant.ORDERS) or not all(type(part) is int and part >= 0 for part in spent):
        raise ValueError("it holds other numbers")
    return tuple(spent)


def _state_folder() -> Path:
    """Return where programs keep what is to last, and is neither settings nor a document."""
    if portability.is_posix():
        return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    return Path(os.environ.get("LOCALAPPDATA") or Path.home())


def _issuer(certificate: x509.Certificate) -> bytes:
    """Return what tells the authority that has issued a certificate from all others, also from one of the same name."""
    name = certificate.issuer.public_bytes()
    with suppress(x509.ExtensionNotFound):
        key = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
        return name + (key or b"")
    return name
