"""Resolve which chaincodes an organisation's peer can run, and the address of the process that serves each.

A definition belongs to the channel, in the state of ``_lifecycle``. Each organisation chooses the process that serves
it: devnet's configuration names one, or the organisation installs and approves a package, as on Fabric.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from hlf.channel.lifecycle_tx import (
    CHAINCODE_SOURCES,
    NAMESPACE,
    VERSION,
    ChaincodeDefinition,
    implicit_collection,
    read_fields,
    sequence_key,
)
from hlf.devnet.chaincode import ChaincodeServer, EndorsementInfo
from hlf.devnet.definitions import Definitions, read_sequence
from hlf.devnet.handler import ChaincodeError
from hlf.devnet.initial_chaincodes import ConfiguredChaincode
from hlf.devnet.packages import ChaincodeStore
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.simulator import TxSimulator

SYSTEM_CHAINCODES = ("_lifecycle", "cscc", "qscc")
LOCAL_PACKAGE_TYPE = "ChaincodeLocalPackage"
_LEGACY_LIFECYCLE = "lscc"
_NO_LEGACY_LIFECYCLE = (
    "devnet has no legacy lifecycle: deploy with `peer lifecycle chaincode`, or use Hyperledger Fabric with "
    "capabilities before V2_0"
)


class Deployment:
    """The chaincodes that one organisation's devnet peer can run, and the server that runs each of them.

    Args:
        msp_id: The MSP ID of that organisation.
        ledger: The channel's ledger.
        definitions: The channel's chaincode definitions.
        configured: The chaincodes in devnet's configuration, by name.
        store: The packages that the organisation has installed.
    """

    def __init__(
        self,
        msp_id: str,
        ledger: KVLedger,
        definitions: Definitions,
        configured: Mapping[str, ConfiguredChaincode],
        store: ChaincodeStore,
    ) -> None:
        self.msp_id = msp_id
        self.definitions = definitions
        self.configured = configured
        self.store = store
        self._ledger = ledger

    def endorsement_info(self, channel_id: str, name: str, simulator: TxSimulator | None) -> EndorsementInfo:
        """Return what a peer needs to run a chaincode: its version, its `init_required` flag and its server.

        The sequence number of the chaincode's definition is added to the transaction's read set, so that the
        transaction becomes invalid if the chaincode is upgraded before the transaction is committed.

        Raises:
            ChaincodeError: The chaincode is not defined, or this peer has not approved and installed it.
        """
        if name in SYSTEM_CHAINCODES:
            return EndorsementInfo(VERSION)
        if name == _LEGACY_LIFECYCLE:
            raise ChaincodeError(_NO_LEGACY_LIFECYCLE)
        if simulator is None:
            raise ChaincodeError(
                f"could not get current sequence for chaincode '{name}' on channel '{channel_id}': could not get "
                f"state for key {sequence_key(name)}: invalid channel-less operation"
            )
        sequence = read_sequence(lambda key: simulator.get_state(NAMESPACE, key), name)
        if sequence == 0:
            raise ChaincodeError(f"chaincode {name} not found")
        definition = self.definitions.at(name, sequence)
        return EndorsementInfo(
            version=definition.version,
            enforce_init=definition.init_required,
            server=self._find_chaincode_server(definition),
        )

    def can_run(self, definition: ChaincodeDefinition) -> bool:
        """Return whether this peer has a server for a chaincode, either configured or approved and installed."""
        try:
            self._find_chaincode_server(definition)
        except ChaincodeError:
            return False
        return True

    def is_configured(self, definition: ChaincodeDefinition, msp_id: str) -> bool:
        """Return whether devnet's configuration gives an organisation a server for this chaincode definition."""
        configured = self.configured.get(definition.name)
        return configured is not None and configured.definition == definition and msp_id in configured.servers

    def is_in_process(self, definition: ChaincodeDefinition, msp_ids: Iterable[str]) -> bool:
        """Return whether devnet runs the chaincode in-process for all these organisations."""
        servers = self.configured[definition.name].servers if definition.name in self.configured else {}
        return all(self.is_configured(definition, each) and servers[each].inside is not None for each in msp_ids)

    def _find_chaincode_server(self, definition: ChaincodeDefinition) -> ChaincodeServer:
        """Return the server that runs a chaincode for this peer, or raise `ChaincodeError` if there is none.

        The server comes from devnet's configuration, or else from the installed package that the organisation approved.
        """
        if self.is_configured(definition, self.msp_id):
            return self.configured[definition.name].servers[self.msp_id]
        name = definition.name
        with self._ledger.snapshot() as snapshot:
            collection = implicit_collection(self.msp_id)

            def get_private(key: str) -> bytes | None:
                entry = snapshot.state.get_private(NAMESPACE, collection, key.encode())
                return entry.value if entry is not None else None

            source = read_source(get_private, name, definition.sequence)
        if source is None:
            raise ChaincodeError(
                f"chaincode definition for '{name}' at sequence {definition.sequence} on channel "
                f"'{self._ledger.channel_id}' has not yet been approved by this org"
            )
        package = self.store.get(source)
        if package is None:
            raise ChaincodeError(f"chaincode definition for '{name}' exists, but chaincode is not installed")
        return package.server


def private_name(name: str, sequence: int) -> str:
    """Return `name#sequence`, which identifies an organisation's approval of one definition of a chaincode.

    Fabric's `_lifecycle` chaincode stores the approval under this name in the organisation's private data collection.
    """
    return f"{name}#{sequence}"


def read_source(get_private: Callable[[str], bytes | None], name: str, sequence: int) -> str | None:
    """Return the ID of the package that an organisation approved for a chaincode definition.

    The result is "" if the approval names no package, and None if there is no approval.
    """
    fields = read_fields(get_private, CHAINCODE_SOURCES, private_name(name, sequence), LOCAL_PACKAGE_TYPE)
    return str(fields["PackageID"]) if fields is not None else None
