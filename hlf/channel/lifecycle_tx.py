"""Chaincode definitions as the ``_lifecycle`` chaincode stores them, and the transactions that commit them.

A definition is ordinary state in the namespace ``_lifecycle``, with one metadata key and one key per field. It is
endorsed, validated and committed like any other state, so a Fabric peer that replays the chain knows the chaincodes.

References:
    Fabric, ``core/chaincode/lifecycle/{lifecycle,serializer}.go``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from fabric_protos.peer import chaincode_pb2, collection_pb2, policy_pb2, proposal_response_pb2
from fabric_protos.peer.lifecycle import chaincode_definition_pb2, db_pb2, lifecycle_pb2

from hlf.identity import SigningIdentity
from hlf.ledger.rwset import RWSetBuilder
from hlf.ledger.statedb import Snapshot
from hlf.protoutil import (
    create_chaincode_proposal,
    create_tx,
    endorse,
    proposal_response_payload,
    sign_envelope,
    unmarshal,
    unpack_proposal,
)

NAMESPACE = "_lifecycle"
VERSION = "syscc"  # the version of every system chaincode
NAMESPACES = "namespaces"
"""The key prefix of definitions. An organisation's approvals use the same prefix in its implicit collection."""
CHAINCODE_SOURCES = "chaincode-sources"  # the key prefix of the package IDs that an organisation has approved
DEFINITION_TYPE = "ChaincodeDefinition"
ENDORSEMENT_POLICY = "/Channel/Application/Endorsement"
LIFECYCLE_ENDORSEMENT_POLICY = "/Channel/Application/LifecycleEndorsement"

_IMPLICIT_COLLECTION = "_implicit_org_"

GetState = Callable[[str], bytes | None]
"""Reads a key of ``_lifecycle``, as a simulator or a snapshot does."""


def metadata_key(table: str, name: str) -> str:
    """Return the `_lifecycle` state key with the type and field names of a record, such as a chaincode definition.

    Fabric stores such a record under this metadata key and one further key per field.
    """
    return f"{table}/metadata/{name}"


def field_key(table: str, name: str, field: str) -> str:
    """Return the `_lifecycle` state key that holds one field of a record, such as a chaincode definition."""
    return f"{table}/fields/{name}/{field}"


def sequence_key(name: str) -> str:
    """Return the `_lifecycle` state key of a chaincode definition's sequence number.

    Every endorsement reads this key, so that a new definition makes earlier endorsements invalid.
    """
    return field_key(NAMESPACES, name, "Sequence")


def implicit_collection(msp_id: str) -> str:
    """Return the name of an organisation's implicit private data collection, which holds its chaincode approvals."""
    return _IMPLICIT_COLLECTION + msp_id


def implicit_collection_owner(collection: str) -> str | None:
    """Return the MSP id that an implicit collection belongs to; None for any other collection."""
    return collection.removeprefix(_IMPLICIT_COLLECTION) if collection.startswith(_IMPLICIT_COLLECTION) else None


def policy_reference(path: str) -> bytes:
    """Return a serialised `ApplicationPolicy` that refers to a channel policy by its path in the configuration."""
    reference: bytes = policy_pb2.ApplicationPolicy(channel_config_policy_reference=path).SerializeToString()
    return reference


def state_entries(
    table: str, name: str, datatype: str, fields: Mapping[str, int | str | bytes], get_state: GetState | None = None
) -> list[tuple[str, bytes]]:
    """Return the (key, value) pairs to write to the `_lifecycle` state for a record, such as a chaincode definition.

    Keys that already have the right value are omitted.

    Args:
        table: The prefix of the keys, ``namespaces`` or ``chaincode-sources``.
        name: The record's name, such as ``fl`` or ``fl#1``.
        datatype: The name of the record's type in Fabric's source, which is stored with it.
        fields: The record's fields in the order of declaration. Protobuf messages must be serialised.
        get_state: Function that reads the current state. None means that the state is empty.
    """
    current = get_state or (lambda _: None)
    metadata = db_pb2.StateMetadata(datatype=datatype, fields=list(fields)).SerializeToString()
    entries = {field_key(table, name, field): _encode_state_data(value) for field, value in fields.items()}
    entries[metadata_key(table, name)] = metadata
    return [(key, value) for key, value in entries.items() if current(key) != value]


def _encode_state_data(value: int | str | bytes) -> bytes:
    """Serialise an integer, string or bytes as the `StateData` message in which `_lifecycle` stores a field."""
    kind = {int: "Int64", str: "String", bytes: "Bytes"}[type(value)]
    data: bytes = db_pb2.StateData(**{kind: value}).SerializeToString()
    return data


def read_fields(get_state: GetState, table: str, name: str, datatype: str) -> dict[str, Any] | None:
    """Read a record, such as a chaincode definition, from the `_lifecycle` state, and return its fields by name.

    The result is None if the record is missing, or if its type is not `datatype`.

    Raises:
        MalformedMessage: The stored values cannot be parsed.
    """
    stored = get_state(metadata_key(table, name))
    if stored is None:
        return None
    metadata = unmarshal(db_pb2.StateMetadata, stored)
    if metadata.datatype != datatype:
        return None
    fields = {}
    for field in metadata.fields:
        data = unmarshal(db_pb2.StateData, get_state(field_key(table, name, field)) or b"")
        kind = data.WhichOneof("Type")
        fields[field] = getattr(data, kind) if kind else b""
    return fields


@dataclass(frozen=True)
class ChaincodeDefinition:
    """A chaincode definition: the parameters that a channel's organisations approve and commit.

    Attributes:
        name: The name by which clients call the chaincode.
        version: The version, as free text. Every transaction of the chaincode records it.
        sequence: The definition's sequence number, starting at 1.
        validation_parameter: The endorsement policy, an ``ApplicationPolicy``.
        init_required: Whether the chaincode must be initialised before it is invoked.
        collections: The private data collections, as a serialised ``CollectionConfigPackage``.
    """

    name: str
    version: str
    sequence: int = 1
    validation_parameter: bytes = policy_reference(ENDORSEMENT_POLICY)
    init_required: bool = False
    endorsement_plugin: str = "escc"
    validation_plugin: str = "vscc"
    collections: bytes = b""

    def parameters(self) -> dict[str, int | str | bytes]:
        """Return the fields that organisations approve (Fabric's ``ChaincodeParameters``)."""
        endorsement = chaincode_definition_pb2.ChaincodeEndorsementInfo(
            version=self.version, init_required=self.init_required, endorsement_plugin=self.endorsement_plugin
        )
        validation = chaincode_definition_pb2.ChaincodeValidationInfo(
            validation_plugin=self.validation_plugin, validation_parameter=self.validation_parameter
        )
        return {
            "EndorsementInfo": endorsement.SerializeToString(),
            "ValidationInfo": validation.SerializeToString(),
            "Collections": self.collections,
        }

    @classmethod
    def of_parameters(cls, name: str, sequence: int, fields: Mapping[str, Any]) -> ChaincodeDefinition:
        """Build a chaincode definition from its name, its sequence number and its serialised approved fields.

        Raises:
            MalformedMessage: The serialised fields cannot be parsed.
        """
        endorsement = unmarshal(chaincode_definition_pb2.ChaincodeEndorsementInfo, fields["EndorsementInfo"])
        validation = unmarshal(chaincode_definition_pb2.ChaincodeValidationInfo, fields["ValidationInfo"])
        return cls(
            name=name,
            version=endorsement.version,
            sequence=sequence,
            validation_parameter=validation.validation_parameter,
            init_required=endorsement.init_required,
            endorsement_plugin=endorsement.endorsement_plugin,
            validation_plugin=validation.validation_plugin,
            collections=fields["Collections"],
        )

    def public_writes(self, get_state: GetState | None = None) -> list[tuple[str, bytes]]:
        """Return the (key, value) pairs that a transaction must write to commit this chaincode definition.

        The keys are in the public state of Fabric's `_lifecycle` chaincode. If `get_state`, which reads that state, is
        given, keys that already have the right value are omitted.
        """
        fields = {"Sequence": self.sequence, **self.parameters()}
        return state_entries(NAMESPACES, self.name, DEFINITION_TYPE, fields, get_state)

    @property
    def collection_config(self) -> collection_pb2.CollectionConfigPackage:
        """The parsed configuration of the chaincode's private data collections."""
        return unmarshal(collection_pb2.CollectionConfigPackage, self.collections)


def read_definition(get_state: GetState, name: str) -> ChaincodeDefinition | None:
    """Return a chaincode's committed definition; None if it has none.

    Raises:
        MalformedMessage: The stored definition cannot be parsed.
    """
    fields = read_fields(get_state, NAMESPACES, name, DEFINITION_TYPE)
    if fields is None:
        return None
    return ChaincodeDefinition.of_parameters(name, fields["Sequence"], fields)


def state_reader(snapshot: Snapshot) -> GetState:
    """Return a function that gives a key's value, or None, from the `_lifecycle` state in a ledger snapshot."""

    def get_state(key: str) -> bytes | None:
        entry = snapshot.get(NAMESPACE, key)
        return entry.value if entry else None

    return get_state


def defined_names(snapshot: Snapshot) -> list[str]:
    """Return the sorted names of all chaincodes that have a committed definition in a ledger snapshot."""
    prefix = metadata_key(NAMESPACES, "")
    return [
        key.removeprefix(prefix)
        for key, entry in snapshot.range(NAMESPACE, prefix, prefix.removesuffix("/") + "0")  # "0" follows "/"
        if unmarshal(db_pb2.StateMetadata, entry.value).datatype == DEFINITION_TYPE
    ]


def definition_transaction(
    channel_id: str,
    definition: ChaincodeDefinition,
    creator: SigningIdentity,
    endorsers: Sequence[SigningIdentity],
    snapshot: Snapshot | None = None,
) -> bytes:
    """Return an endorsed and signed `CommitChaincodeDefinition` transaction, as a serialised envelope.

    Args:
        channel_id: The channel's name.
        definition: The definition to commit, with the next sequence number.
        creator: The client or administrator who signs the transaction, and who must be allowed to write to the channel.
        endorsers: The peer identities that endorse it, enough for the channel's lifecycle endorsement policy.
        snapshot: The state that holds the previous definition. None for a first definition.
    """
    argument = lifecycle_pb2.CommitChaincodeDefinitionArgs(
        name=definition.name,
        version=definition.version,
        sequence=definition.sequence,
        endorsement_plugin=definition.endorsement_plugin,
        validation_plugin=definition.validation_plugin,
        validation_parameter=definition.validation_parameter,
        init_required=definition.init_required,
    )
    if definition.collections:
        argument.collections.CopyFrom(definition.collection_config)
    proposal, _ = create_chaincode_proposal(
        channel_id,
        NAMESPACE,
        ["CommitChaincodeDefinition", argument.SerializeToString()],
        creator.serialize(),
    )
    rwset = RWSetBuilder()
    for key in (sequence_key(definition.name), metadata_key(NAMESPACES, definition.name)):
        entry = snapshot.get(NAMESPACE, key) if snapshot is not None else None
        rwset.add_read(NAMESPACE, key, entry.version if entry is not None else None)
    for key, value in definition.public_writes(state_reader(snapshot) if snapshot is not None else None):
        rwset.add_write(NAMESPACE, key, value)
    response = proposal_response_pb2.Response(status=200)
    payload = proposal_response_payload(
        unpack_proposal(proposal.SerializeToString()).hash,
        response,
        rwset.serialize(),
        b"",
        chaincode_pb2.ChaincodeID(name=NAMESPACE, version=VERSION),
    )
    responses = [
        proposal_response_pb2.ProposalResponse(
            version=1, response=response, payload=payload, endorsement=endorse(payload, endorser)
        )
        for endorser in endorsers
    ]
    envelope: bytes = sign_envelope(create_tx(proposal, responses), creator).SerializeToString()
    return envelope
