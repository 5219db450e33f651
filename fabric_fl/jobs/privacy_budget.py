"""A local record of spent privacy budgets (differential privacy) that survives a restore of the ledger.

A ledger that is restored from a backup loses the spending since that backup, and would allow the same budget to be
spent again. So each organisation also records its total before it sends a noisy update, and reports that total to a
ledger that shows less.
"""

from __future__ import annotations

import hashlib
import logging
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography import x509

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.journal import make_folder, writing
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.budgets import spent_at, spent_of
from fabric_fl.notices import Channel, Notice, Notify, warn
from fl_chaincode.governance import privacy_accountant
from fl_chaincode.records import Budget
from hlf.osutil import portability
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import read_json, write_json
from hlf.profile import ConnectionProfile

logger = logging.getLogger(__name__)
_TO_LOG = Channel.to_log(logger)

Spent = tuple[int, ...]
"""Rényi divergences, one for each order in fl_chaincode/governance/privacy_accountant.py."""

_PURPOSES_FILE = ".spent"  # in the private folder: the recorded purposes; no task has such an id
_SCHEMA = 1


class SpentError(FabricFLError):
    """The record of an organisation's spent privacy budgets is missing, unreadable or cannot be written."""

    code = "FL-PRIVACY-SPENT"


@dataclass(frozen=True)
class SpentFile:
    """The file in which an organisation records its spent privacy budgets.

    Attributes:
        path: The file's path.
        private: The organisation's private folder, which lists the recorded purposes so that a lost file is noticed.
        named: Whether participant.json names the file. If not, a failed write is only a warning.
    """

    path: Path
    private: Path
    named: bool = True

    @classmethod
    def of(cls, profile: ConnectionProfile) -> SpentFile:
        """Return the file that records spent privacy budgets: the one in participant.json, or a default one.

        The default name is derived from the issuer of the organisation's certificate, so a new network gets a new file
        and a restored network keeps its old one.
        """
        settings = profile.participant
        if settings.spent is not None:
            return cls(settings.spent, settings.private)
        network = hashlib.sha256(_issuer(profile.identity.identity.certificate)).hexdigest()[:12]
        name = f"{settings.msp_id}-{settings.channel}-{network}.json"
        return cls(_state_folder() / "fabric-fl" / "spent" / name, settings.private, named=False)

    def lost(self) -> frozenset[str]:
        """Return the purposes whose spent privacy budget was once recorded but is now missing from the file."""
        try:
            begun = (self.private / _PURPOSES_FILE).read_text(encoding="ascii").split()
        except FileNotFoundError:
            return frozenset()
        return frozenset(begun) - self.read().keys()

    def read(self) -> dict[str, Spent]:
        """Return the spent privacy budget of each purpose; an empty dictionary if there is no file.

        Raises:
            SpentError: The file cannot be read.
        """
        remedy = (
            "It records the spent privacy budgets. Restore a copy of it. If you have none, remove the file: you are "
            "then asked what was spent."
        )
        return read_json(self.path, _parse_spent_file, missing={}, error=SpentError, remedy=remedy)

    def keep(self, spent: dict[str, Spent]) -> None:
        """Record the spent privacy budget of each purpose durably. A recorded amount never decreases.

        Raises:
            SpentError: The file that participant.json names cannot be written.
        """
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            with self._locked():
                known = self.read()
                kept = known | {purpose: _elementwise_max(known.get(purpose), new) for purpose, new in spent.items()}
                if kept != known:
                    record = {"schema": _SCHEMA, "spent": kept}
                    write_json(self.path, record, durable=True, sort_keys=True)
        except OSError as error:
            problem = f"{self.path} cannot be written: {error.strerror}"
            remedy = "Set `spent` in participant.json to a file that can be written."
            if self.named:
                raise SpentError(problem, remedy=remedy) from error
            warn(
                logger,
                "FL-WARN-SPENT-BUDGET",
                "only the ledger knows what is spent of privacy budgets. %s. %s",
                problem,
                remedy,
            )
            return
        self._record_purposes(kept)

    def _record_purposes(self, purposes: Iterable[str]) -> None:
        """List in the private folder the purposes with a recorded privacy budget, so that a lost file is noticed."""
        text, begun = "\n".join(sorted(purposes)), self.private / _PURPOSES_FILE
        if text and not self._is_ephemeral() and not (begun.exists() and begun.read_text(encoding="ascii") == text):
            make_folder(self.private)
            with writing(begun):
                write_atomically(begun, text, mode=PRIVATE)

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Hold the file's lock, so that the organisation's other jobs cannot write meanwhile."""
        with self.path.with_suffix(".lock").open("w") as lock:
            portability.lock_if_possible(lock, wait=True)
            yield

    def _is_ephemeral(self) -> bool:
        """Return whether the file is at a default path that is lost with this container, unlike the private folder."""
        return (
            not self.named
            and portability.is_on_container_overlay(self.path)
            and not portability.is_on_container_overlay(self.private)
        )


class Spending:
    """Keep the spent privacy budgets on the ledger and in the organisation's local file in step.

    Args:
        msp_id: The organisation's MSP ID.
        ledger: The ledger client that signs as this organisation.
        file: The local record; None if the organisation keeps none.
        notify: Callback for messages to the user.
    """

    def __init__(self, msp_id: str, ledger: FLLedger, file: SpentFile | None, notify: Notify = _TO_LOG) -> None:
        self._msp_id = msp_id
        self._ledger = ledger
        self._file = file
        self._notify = notify

    def unknown(self) -> tuple[Budget, ...]:
        """Return the privacy budgets whose spent amount cannot be checked, because its local record is missing."""
        if self._file is None or self._file.path.exists():
            return ()
        budgets = self._ledger.budgets(self._msp_id)
        lost = self._file.lost()
        return tuple(budget for budget in budgets if budget.purpose in lost or any(budget.spent))

    def restore_ledger(self) -> None:
        """Correct the ledger if it shows less privacy budget spent than this organisation's local file does.

        That happens after the ledger was restored from a backup. The local file is then brought up to date with the
        ledger. Call this before spending more.

        Raises:
            SpentError: The local file is lost, and the user has not yet stated what was spent.
        """
        if self._file is None:
            return
        # Read before the ledger, which other jobs may charge meanwhile.
        lost, kept = self._file.lost(), self._file.read()
        budgets = self._ledger.budgets(self._msp_id)
        if unknown := [budget for budget in budgets if budget.purpose in lost]:
            raise self._lost_file_error(unknown)
        for budget in budgets:
            forgotten = any(own > known for own, known in zip(kept.get(budget.purpose, ()), budget.spent, strict=False))
            if forgotten:
                self._correct_ledger_spending(budget, kept[budget.purpose])
        self._file.keep({budget.purpose: budget.spent for budget in budgets})

    def save(self) -> None:
        """Copy the ledger's spent privacy budgets to the local file. Call it before a noisy update is sent."""
        if self._file is not None:
            self._file.keep({budget.purpose: budget.spent for budget in self._ledger.budgets(self._msp_id)})

    def set_stated_epsilon(self, budget: Budget, epsilon: float) -> Budget:
        """Record that at least `epsilon` of a privacy budget is spent, on the ledger and locally; return the budget.

        This is for an amount that the user enters by hand, for example because the local file of spent amounts was
        lost. If the ledger already shows more as spent, the ledger's amount is kept.
        """
        stated = spent_at(budget, epsilon)
        if stated != budget.spent:
            budget = self._ledger.recall_spent(budget.purpose, stated)
        if self._file is not None:
            self._file.keep({budget.purpose: budget.spent})
        return budget

    def _correct_ledger_spending(self, budget: Budget, kept: Spent) -> None:
        known = self._ledger.recall_spent(budget.purpose, kept)
        self._notify(
            Notice(
                "FL-WARN-SPENT-BUDGET",
                f"The ledger had too low an amount for what {self._msp_id} has spent for {budget.purpose}, as happens "
                f"after a restore: {spent_of(budget)} instead of {spent_of(known)} of {budget.epsilon}. "
                "This is now corrected.",
            )
        )

    def _lost_file_error(self, budgets: Sequence[Budget]) -> SpentError:
        """Return the error that asks the user to restore the file of spent privacy budgets, or to state the amounts."""
        assert self._file is not None
        on_ledger = ", ".join(f"{spent_of(budget)} of {budget.epsilon} for {budget.purpose}" for budget in budgets)
        answers = " and ".join(
            f"`fabric-fl participant privacy {budget.purpose} --spent {spent_of(budget)}`" for budget in budgets
        )
        return SpentError(
            f"how much has {self._msp_id} spent? {self._file.path}, which records it, is missing. "
            f"The ledger says {on_ledger}, which is too little if it was restored from a backup",
            remedy=(
                f"Restore the file. If it is lost, state what was spent: {answers}; more if the ledger was restored."
            ),
        )


def _elementwise_max(known: Spent | None, new: Spent) -> Spent:
    """Return the larger of two spent privacy budgets at each Rényi order; `new` if `known` is None."""
    return new if known is None else tuple(map(max, known, new))


def _parse_spent_file(record: Any) -> dict[str, Spent]:
    if record["schema"] != _SCHEMA:
        raise ValueError(f"version {record['schema']} is not known")
    return {purpose: _parse_divergences(spent) for purpose, spent in record["spent"].items()}


def _parse_divergences(spent: Sequence[int]) -> Spent:
    """Validate a spent privacy budget, one non-negative integer Rényi divergence per order; return it as a tuple."""
    if len(spent) != len(privacy_accountant.ORDERS) or not all(type(part) is int and part >= 0 for part in spent):
        raise ValueError("it holds other numbers")
    return tuple(spent)


def _state_folder() -> Path:
    if portability.is_posix():
        return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    return Path(os.environ.get("LOCALAPPDATA") or Path.home())


def _issuer(certificate: x509.Certificate) -> bytes:
    """Return bytes that identify a certificate's issuer, even among authorities with the same name."""
    name = certificate.issuer.public_bytes()
    with suppress(x509.ExtensionNotFound):
        key = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
        return name + (key or b"")
    return name
