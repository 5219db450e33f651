"""The chaincode definitions of a channel, read from the state of ``_lifecycle``."""

from __future__ import annotations

from typing import Any

from fabric_protos.peer.lifecycle import db_pb2

from hlf.channel.lifecycle_tx import (
    ChaincodeDefinition,
    GetState,
    defined_names,
    read_definition,
    sequence_key,
    state_reader,
)
from hlf.devnet.handler import ChaincodeError
from hlf.ledger.kvledger import KVLedger
from hlf.protoutil import unmarshal


class Definitions:
    """The chaincode definitions of a channel. The definition of a sequence number never changes, so it is read once."""

    def __init__(self, ledger: KVLedger) -> None:
        self._ledger = ledger
        self._known: dict[tuple[str, int], ChaincodeDefinition] = {}
        self._current: dict[str, ChaincodeDefinition | None] = {}  # as of `_height`
        self._height = 0

    def current(self, name: str) -> ChaincodeDefinition | None:
        """Return a chaincode's committed definition; None if it has none."""
        if self._height != self._ledger.height:
            self._current.clear()
            self._height = self._ledger.height
        if name not in self._current:
            self._current[name] = self._latest_committed_definition(name)
        return self._current[name]

    def at(self, name: str, sequence: int) -> ChaincodeDefinition:
        """Return a chaincode's definition with this sequence number, which the caller has read from the ledger.

        Raises:
            ChaincodeError: The chaincode was upgraded since that number was read, and the old definition is not cached.
        """
        definition = self._known.get((name, sequence)) or self._latest_committed_definition(name)
        if definition is None or definition.sequence != sequence:
            raise ChaincodeError(f"chaincode definition for '{name}' changed during invoke")
        return definition

    def names(self) -> list[str]:
        """Return the sorted names of all chaincodes that have a committed definition on the channel."""
        with self._ledger.snapshot() as snapshot:
            return defined_names(snapshot)

    def _latest_committed_definition(self, name: str) -> ChaincodeDefinition | None:
        with self._ledger.snapshot() as snapshot:
            get_state = state_reader(snapshot)
            sequence = read_sequence(get_state, name)
            return self._read_cached_definition(get_state, name, sequence) if sequence else None

    def _read_cached_definition(self, get_state: GetState, name: str, sequence: int) -> ChaincodeDefinition | None:
        definition = self._known.get((name, sequence))
        if definition is None:
            definition = read_definition(get_state, name)
            if definition is not None:
                self._known[name, sequence] = definition
        return definition


def read_sequence(get_state: GetState, name: str) -> int:
    """Return the sequence number of a chaincode's committed definition, or 0 if it has none."""
    data: Any = unmarshal(db_pb2.StateData, get_state(sequence_key(name)) or b"")
    sequence: int = data.Int64
    return sequence
