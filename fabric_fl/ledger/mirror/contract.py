"""The contract's own queries, answered from the copy; and its own judgement on what somebody means to write."""

from __future__ import annotations

from collections.abc import Sequence

from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.mirror.database import Mirror, Reading
from fl_chaincode import dispatch
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.state import Entries, Modifications


class MirrorState:
    """One moment of the copy, as the contract's rules see it (`fl_chaincode.state.State`).

    What a rule writes goes nowhere: nothing is decided here.
    """

    def __init__(self, reading: Reading) -> None:
        self._reading = reading

    def get(self, key: str) -> bytes | None:
        return self._reading.get(key)

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        return [self._reading.get(key) for key in keys]

    def put(self, key: str, value: bytes) -> None:
        pass

    def delete(self, key: str) -> None:
        pass

    def scan(self, start: str, end: str) -> Entries:
        yield from self._reading.scan(start, end)

    def history(self, key: str) -> Modifications:
        raise FLError("FL-RECORD-UNKNOWN", f"the copy keeps no history of {key}; the ledger does")


class MirrorContract:
    """The contract over the copy, in the name of one caller. It answers queries and writes nothing.

    Args:
        mirror: The copy; or one moment of it, for several questions that must fit together.
        caller: Who asks.
    """

    def __init__(self, mirror: Mirror | Reading, caller: Caller) -> None:
        self._mirror = mirror
        self._caller = caller

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Return what the contract answers, or would answer to a call that writes.

        Raises:
            LedgerRefused: It refuses.
        """
        if isinstance(self._mirror, Reading):
            return self._dispatch(self._mirror, name, args)
        with self._mirror.reading() as reading:
            return self._dispatch(reading, name, args)

    def submit(self, name: str, /, *args: str) -> bytes:
        raise LedgerRefused("FL-FUNCTION-UNKNOWN", f"{name} cannot be submitted to a copy of the ledger")

    def _dispatch(self, reading: Reading, name: str, args: Sequence[str]) -> bytes:
        try:
            return dispatch(MirrorState(reading), self._caller, name, args).payload
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from error


def mirrored_ledger(mirror: Mirror | Reading, caller: Caller) -> FLLedger:
    """Return the typed contract over the copy."""
    return FLLedger(MirrorContract(mirror, caller), patience=0)
