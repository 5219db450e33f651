"""Transaction validation before the MVCC check: message format, signatures and endorsement policies.

The checks run in Fabric's order, because the first failure determines the validation code. Certificate expiry is
ignored, so that a transaction's validity does not depend on when the chain is replayed. Key-level endorsement policies
and validation plugins are not applied.

References:
    Fabric, ``core/common/validation/msgvalidation.go`` and ``core/committer/txvalidator/v20``.
"""

from __future__ import annotations

import functools
from collections.abc import Container, Iterator
from typing import TypeVar

from fabric_protos.common import common_pb2
from fabric_protos.msp import identities_pb2
from fabric_protos.peer import (
    chaincode_event_pb2,
    policy_pb2,
    proposal_pb2,
    proposal_response_pb2,
    transaction_pb2,
)
from google.protobuf.message import Message

from hlf import policydsl
from hlf.channel import lifecycle_tx
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.policies import InvalidPolicy, SignedData
from hlf.channel.signaturecache import SignatureCache
from hlf.identity import Identity, InvalidIdentity
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.rwset import RWSetError, TxRWSet
from hlf.ledger.statedb import PUBLIC, Snapshot
from hlf.protoutil import MalformedMessage, compute_tx_id, transaction_proposal_hash, unmarshal

VALID = int(transaction_pb2.VALID)
_Message = TypeVar("_Message", bound=Message)
_TYPES = (common_pb2.ENDORSER_TRANSACTION, common_pb2.CONFIG_UPDATE, common_pb2.CONFIG)
_CACHED_POLICIES = 256


class _Invalid(Exception):  # noqa: N818 -- carries a code, is not a failure of the program
    """Ends the validation of a transaction, and carries the validation code that says why it is invalid."""

    def __init__(self, code: int) -> None:
        super().__init__(transaction_pb2.TxValidationCode.Name(code))
        self.code = code


class TxValidator:
    """A validator of the format, signatures and endorsements of the transactions in one channel's blocks.

    Args:
        config: The channel's configuration.
        ledger: The ledger that holds the chaincode definitions and earlier transactions.
        signatures: A signature cache shared with other components that verify the same transactions.
        namespaces: If given, only these namespaces' endorsement policies are checked, and an Idemix creator's signature
            is assumed to be right. VALID then only means that no fault was found.
    """

    def __init__(
        self,
        config: ChannelConfig,
        ledger: KVLedger,
        signatures: SignatureCache | None = None,
        *,
        namespaces: Container[str] | None = None,
    ) -> None:
        self._namespaces = namespaces
        self._config = config
        self._ledger = ledger
        self._signatures = signatures or SignatureCache(config.msps)
        self._policy = functools.lru_cache(_CACHED_POLICIES)(config.endorsement_policy)

    def validate(self, block: common_pb2.Block) -> list[int]:
        """Return a validation code for each transaction in a block. MVCC conflicts are checked later, at commit."""
        codes: list[int] = []
        seen = set()
        with self._ledger.snapshot() as snapshot:
            for envelope in block.data.data:
                code, tx_id = self.validate_transaction(envelope, snapshot)
                if code == VALID:
                    if tx_id in seen:
                        code = int(transaction_pb2.DUPLICATE_TXID)
                    seen.add(tx_id)
                codes.append(code)
        return codes

    def validate_transaction(self, envelope: bytes, snapshot: Snapshot) -> tuple[int, str]:
        """Check one transaction's format, signature and endorsements, and return its validation code and ID.

        The ID is "" if the transaction is invalid.

        Args:
            envelope: The serialised transaction.
            snapshot: The ledger's state before the block that contains the transaction.
        """
        try:
            return VALID, self._check_transaction(envelope, snapshot)
        except _Invalid as invalid:
            return invalid.code, ""

    def _check_transaction(self, data: bytes, snapshot: Snapshot) -> str:
        """Check a transaction's format, signature, uniqueness and endorsements. Return its ID, or raise `_Invalid`."""
        envelope = _parse_or_invalidate(common_pb2.Envelope, data, transaction_pb2.INVALID_OTHER_REASON)
        payload = _parse_or_invalidate(common_pb2.Payload, envelope.payload, transaction_pb2.BAD_PAYLOAD)
        channel_header, signature_header = _parse_and_check_headers(payload)
        self._check_creator_signature(channel_header, signature_header, envelope)
        if channel_header.type == common_pb2.CONFIG:
            # Configuration blocks do not pass through this validator; configvalidator.py checks them.
            raise _Invalid(transaction_pb2.INVALID_CONFIG_TRANSACTION)
        if channel_header.type != common_pb2.ENDORSER_TRANSACTION:
            raise _Invalid(transaction_pb2.UNSUPPORTED_TX_PAYLOAD)
        if channel_header.tx_id != compute_tx_id(signature_header.nonce, signature_header.creator):
            raise _Invalid(transaction_pb2.BAD_PROPOSAL_TXID)
        action_payload, response_payload = _parse_endorser_transaction(payload)
        if self._ledger.tx_exists(channel_header.tx_id):
            raise _Invalid(transaction_pb2.DUPLICATE_TXID)
        rwset, chaincode = _parse_chaincode_action(channel_header, action_payload, response_payload)
        self._check_endorsements(rwset, chaincode, action_payload.action, snapshot)
        tx_id: str = channel_header.tx_id
        return tx_id

    def _check_creator_signature(
        self,
        channel_header: common_pb2.ChannelHeader,
        signature_header: common_pb2.SignatureHeader,
        envelope: common_pb2.Envelope,
    ) -> None:
        try:
            # Fabric also reports an unknown channel as a bad creator signature, because it knows no members there.
            if channel_header.channel_id == self._config.channel_id:
                if self._namespaces is not None and self._is_idemix(signature_header.creator):
                    return
                creator = self._signatures.deserialize(signature_header.creator)
                if self._signatures.verify(creator, envelope.payload, envelope.signature):
                    return
        except (InvalidIdentity, MalformedMessage):
            pass
        raise _Invalid(transaction_pb2.BAD_CREATOR_SIGNATURE)

    def _is_idemix(self, creator: bytes) -> bool:
        return unmarshal(identities_pb2.SerializedIdentity, creator).mspid in self._config.idemix_organizations

    def _check_endorsements(
        self,
        rwset: TxRWSet,
        chaincode: str,
        action: transaction_pb2.ChaincodeEndorsedAction,
        snapshot: Snapshot,
    ) -> None:
        """Check that a transaction satisfies the endorsement policies of its chaincode and each namespace it writes."""
        parts = {part.namespace: part for part in rwset.namespaces}
        touched = (part for part in rwset.namespaces if part.writes_something or part.writes_metadata)
        written = sorted(part.namespace for part in touched if part.namespace != chaincode)
        endorsers: list[Identity] | None = None
        for namespace in (chaincode, *written):
            if self._namespaces is not None and namespace not in self._namespaces:
                continue
            try:
                definition = self._chaincode_definition(namespace, snapshot)
            except MalformedMessage:
                definition = None
            if definition is None or not definition.validation_plugin or not definition.validation_parameter:
                raise _Invalid(transaction_pb2.INVALID_CHAINCODE)
            if endorsers is None:
                endorsers = self._signatures.valid_identities(signed_endorsements(action))
            keys = parts[namespace].written_keys() if namespace in parts else ()
            collections = {collection for collection, _ in keys} or {PUBLIC}
            try:
                policies = [self._policy(self._collection_policy(definition, each)) for each in collections]
            except (InvalidPolicy, InvalidIdentity, MalformedMessage):
                raise _Invalid(transaction_pb2.ENDORSEMENT_POLICY_FAILURE) from None
            if not all(policy.evaluate(endorsers, self._config.msps) for policy in policies):
                raise _Invalid(transaction_pb2.ENDORSEMENT_POLICY_FAILURE)

    def _chaincode_definition(self, namespace: str, snapshot: Snapshot) -> lifecycle_tx.ChaincodeDefinition | None:
        """Return the committed definition of a namespace's chaincode, or None. `_lifecycle` has a built-in one."""
        if namespace == lifecycle_tx.NAMESPACE:
            policy = lifecycle_tx.policy_reference(lifecycle_tx.LIFECYCLE_ENDORSEMENT_POLICY)
            return lifecycle_tx.ChaincodeDefinition(namespace, lifecycle_tx.VERSION, validation_parameter=policy)
        return lifecycle_tx.read_definition(lifecycle_tx.state_reader(snapshot), namespace)

    def _collection_policy(self, definition: lifecycle_tx.ChaincodeDefinition, collection: str) -> bytes:
        """Return the serialised endorsement policy for writes to a collection: its own, or else the chaincode's."""
        if collection == PUBLIC:
            return definition.validation_parameter
        owner = lifecycle_tx.implicit_collection_owner(collection)
        if owner is not None:
            return self._organization_policy(owner)
        for config in definition.collection_config.config:
            static = config.static_collection_config
            if static.name == collection:
                own: bytes = static.endorsement_policy.SerializeToString()
                return own or definition.validation_parameter
        raise InvalidPolicy(f"no such collection '{collection}'")

    def _organization_policy(self, msp_id: str) -> bytes:
        """Return the policy of an organisation's implicit collection: its `Endorsement` policy, or else any member."""
        path = self._config.organization_path(msp_id)
        if path is None:
            raise InvalidPolicy(f"no organisation of the channel has the MSP id '{msp_id}'")
        if f"{path}/Endorsement" in self._config.policies:
            return lifecycle_tx.policy_reference(f"{path}/Endorsement")
        any_member = policy_pb2.ApplicationPolicy(signature_policy=policydsl.parse(f"OR('{msp_id}.member')"))
        return bytes(any_member.SerializeToString())


def _parse_and_check_headers(
    payload: common_pb2.Payload,
) -> tuple[common_pb2.ChannelHeader, common_pb2.SignatureHeader]:
    bad = transaction_pb2.BAD_COMMON_HEADER
    channel_header = _parse_or_invalidate(common_pb2.ChannelHeader, payload.header.channel_header, bad)
    signature_header = _parse_or_invalidate(common_pb2.SignatureHeader, payload.header.signature_header, bad)
    if channel_header.type not in _TYPES or channel_header.epoch != 0 or not _has_nonce_and_creator(signature_header):
        raise _Invalid(bad)
    return channel_header, signature_header


def _has_nonce_and_creator(header: common_pb2.SignatureHeader) -> bool:
    return bool(header.nonce and header.creator)


def _parse_endorser_transaction(
    payload: common_pb2.Payload,
) -> tuple[transaction_pb2.ChaincodeActionPayload, proposal_response_pb2.ProposalResponsePayload]:
    """Return the action and proposal response payloads of a transaction's only action, checking the proposal hash."""
    bad = transaction_pb2.INVALID_ENDORSER_TRANSACTION
    transaction = _parse_or_invalidate(transaction_pb2.Transaction, payload.data, bad)
    if len(transaction.actions) != 1:
        raise _Invalid(bad)
    (action,) = transaction.actions
    if not _has_nonce_and_creator(_parse_or_invalidate(common_pb2.SignatureHeader, action.header, bad)):
        raise _Invalid(bad)
    action_payload = _parse_or_invalidate(transaction_pb2.ChaincodeActionPayload, action.payload, bad)
    response_payload = _parse_or_invalidate(
        proposal_response_pb2.ProposalResponsePayload, action_payload.action.proposal_response_payload, bad
    )
    proposal_payload = action_payload.chaincode_proposal_payload
    expected = transaction_proposal_hash(payload.header.channel_header, action.header, proposal_payload)
    if not proposal_payload or response_payload.proposal_hash != expected:
        raise _Invalid(bad)
    return action_payload, response_payload


def _parse_chaincode_action(
    channel_header: common_pb2.ChannelHeader,
    action_payload: transaction_pb2.ChaincodeActionPayload,
    response_payload: proposal_response_pb2.ProposalResponsePayload,
) -> tuple[TxRWSet, str]:
    """Return a transaction's read/write set and chaincode name, or raise `_Invalid` if its parts are inconsistent."""
    extension = _parse_or_invalidate(
        proposal_pb2.ChaincodeHeaderExtension, channel_header.extension, transaction_pb2.BAD_HEADER_EXTENSION
    )
    if not action_payload.action.proposal_response_payload or not response_payload.extension:
        raise _Invalid(transaction_pb2.BAD_RESPONSE_PAYLOAD)
    action = _parse_or_invalidate(
        proposal_pb2.ChaincodeAction, response_payload.extension, transaction_pb2.BAD_RESPONSE_PAYLOAD
    )
    try:
        rwset = TxRWSet.parse(action.results)
    except RWSetError:
        raise _Invalid(transaction_pb2.BAD_RWSET) from None
    if not extension.HasField("chaincode_id") or not action.HasField("chaincode_id"):
        raise _Invalid(transaction_pb2.INVALID_OTHER_REASON)
    chaincode: str = extension.chaincode_id.name
    if not chaincode or action.chaincode_id.name != chaincode or not action.chaincode_id.version:
        raise _Invalid(transaction_pb2.INVALID_CHAINCODE)
    if action.events:
        event = _parse_or_invalidate(
            chaincode_event_pb2.ChaincodeEvent, action.events, transaction_pb2.INVALID_OTHER_REASON
        )
        if event.chaincode_id != chaincode:
            raise _Invalid(transaction_pb2.INVALID_OTHER_REASON)
    if len({part.namespace for part in rwset.namespaces}) != len(rwset.namespaces):
        raise _Invalid(transaction_pb2.ILLEGAL_WRITESET)
    return rwset, chaincode


def signed_endorsements(action: transaction_pb2.ChaincodeEndorsedAction) -> Iterator[SignedData]:
    """Yield the signed bytes, endorser and signature of each endorsement of a transaction."""
    for endorsement in action.endorsements:
        yield SignedData(
            data=action.proposal_response_payload + endorsement.endorser,
            identity=endorsement.endorser,
            signature=endorsement.signature,
        )


def _parse_or_invalidate(message_type: type[_Message], data: bytes, code: int) -> _Message:
    try:
        return unmarshal(message_type, data)
    except MalformedMessage:
        raise _Invalid(code) from None
