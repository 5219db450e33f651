"""Transaction validation before the MVCC check: message format, signatures and endorsement policies.

The checks run in Fabric's order, because the first failure determines the validation code. Certificate expiry is
ignored, so that a transaction's validity does not depend on when the chain is replayed.

References:
    Fabric, ``core/common/validation/msgvalidation.go``, ``core/committer/txvalidator/v20`` and
    ``core/common/validation/statebased``.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import TypeVar

from fabric_protos.common import common_pb2, policies_pb2
from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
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
from hlf.channel.policies import InvalidPolicy, Policy, SignedData
from hlf.channel.signaturecache import SignatureCache
from hlf.identity import Identity, InvalidIdentity
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.rwset import NsRWSet, RWSetError, TxRWSet
from hlf.ledger.statedb import PUBLIC, Snapshot
from hlf.protoutil import MalformedMessage, compute_tx_id, transaction_proposal_hash, unmarshal

VALID = int(transaction_pb2.VALID)
_Message = TypeVar("_Message", bound=Message)
_TYPES = (common_pb2.ENDORSER_TRANSACTION, common_pb2.CONFIG_UPDATE, common_pb2.CONFIG)
_CACHED_POLICIES = 256
_LSCC = "lscc"  # the namespace in which Fabric 1.4's lifecycle keeps its definitions

_Key = tuple[str, str, bytes]  # namespace, collection, key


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
        trust_peers: Whether the blocks were already validated by Fabric peers. If so, endorsements that this class
            cannot check (legacy lifecycle, custom validation plugins) are accepted and listed in `unchecked`.

    Attributes:
        unchecked: The unchecked endorsements of the last block, as (chaincode, reason) by transaction index.
    """

    def __init__(
        self,
        config: ChannelConfig,
        ledger: KVLedger,
        signatures: SignatureCache | None = None,
        *,
        trust_peers: bool = False,
    ) -> None:
        self.unchecked: dict[int, tuple[str, str]] = {}
        self._trust_peers = trust_peers
        self._index = 0
        self._config = config
        self._ledger = ledger
        self._signatures = signatures or SignatureCache(config.msps)
        self._policy = functools.lru_cache(_CACHED_POLICIES)(config.endorsement_policy)

    def validate(self, block: common_pb2.Block) -> list[int]:
        """Return a validation code for each transaction in a block. MVCC conflicts are checked later, at commit."""
        codes: list[int] = []
        seen = set()
        changed: set[_Key] = set()  # keys whose key-level policy a transaction of this block has set
        self.unchecked = {}
        with self._ledger.snapshot() as snapshot:
            for envelope in block.data.data:
                self._index = len(codes)
                code, tx_id = self.validate_transaction(envelope, snapshot, changed)
                if code == VALID:
                    if tx_id in seen:
                        code = int(transaction_pb2.DUPLICATE_TXID)
                    seen.add(tx_id)
                codes.append(code)
        return codes

    def validate_transaction(
        self, envelope: bytes, snapshot: Snapshot, changed: set[_Key] | None = None
    ) -> tuple[int, str]:
        """Check one transaction's format, signature and endorsements, and return its validation code and ID.

        The ID is "" if the transaction is invalid.

        Args:
            envelope: The serialised transaction.
            snapshot: The ledger's state before the block that contains the transaction.
            changed: The keys whose key-level endorsement policy was set by earlier transactions of the same block. The
                keys for which this transaction sets a policy are added to the set.
        """
        try:
            return VALID, self._check_transaction(envelope, snapshot, set() if changed is None else changed)
        except _Invalid as invalid:
            return invalid.code, ""

    def _check_transaction(self, data: bytes, snapshot: Snapshot, changed: set[_Key]) -> str:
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
        self._check_endorsements(rwset, chaincode, action_payload.action, snapshot, changed)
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
                creator = self._signatures.deserialize(signature_header.creator)
                if self._signatures.verify(creator, envelope.payload, envelope.signature):
                    return
        except InvalidIdentity:
            pass
        raise _Invalid(transaction_pb2.BAD_CREATOR_SIGNATURE)

    def _check_endorsements(
        self,
        rwset: TxRWSet,
        chaincode: str,
        action: transaction_pb2.ChaincodeEndorsedAction,
        snapshot: Snapshot,
        changed: set[_Key],
    ) -> None:
        """Check that a transaction satisfies the endorsement policies of its chaincode and each namespace it writes."""
        parts = {part.namespace: part for part in rwset.namespaces}
        touched = (part for part in rwset.namespaces if part.writes_something or part.writes_metadata)
        written = sorted(part.namespace for part in touched if part.namespace != chaincode)
        endorsers: list[Identity] | None = None
        for namespace in (chaincode, *written):
            try:
                definition = self._chaincode_definition(namespace, snapshot)
            except MalformedMessage:
                definition = None
            if self._trust_peers and (why := _unsupported_reason(namespace, definition, snapshot)):
                self.unchecked[self._index] = (namespace, why)
                continue
            if definition is None or not definition.validation_plugin or not definition.validation_parameter:
                raise _Invalid(transaction_pb2.INVALID_CHAINCODE)
            if endorsers is None:
                endorsers = self._signatures.valid_identities(signed_endorsements(action))
            try:
                part = parts.get(namespace) or NsRWSet(namespace, kv_rwset_pb2.KVRWSet())
                policies = list(self._required_endorsement_policies(definition, part, snapshot, changed))
            except (InvalidPolicy, InvalidIdentity, MalformedMessage):
                raise _Invalid(transaction_pb2.ENDORSEMENT_POLICY_FAILURE) from None
            if not all(policy.evaluate(endorsers, self._config.msps) for policy in policies):
                raise _Invalid(transaction_pb2.ENDORSEMENT_POLICY_FAILURE)
            changed.update((namespace, collection, key) for collection, key in part.keys_with_metadata())

    def _chaincode_definition(self, namespace: str, snapshot: Snapshot) -> lifecycle_tx.ChaincodeDefinition | None:
        """Return the committed definition of a namespace's chaincode, or None. `_lifecycle` has a built-in one."""
        if namespace == lifecycle_tx.NAMESPACE:
            policy = lifecycle_tx.policy_reference(lifecycle_tx.LIFECYCLE_ENDORSEMENT_POLICY)
            return lifecycle_tx.ChaincodeDefinition(namespace, lifecycle_tx.VERSION, validation_parameter=policy)
        return lifecycle_tx.read_definition(lifecycle_tx.state_reader(snapshot), namespace)

    def _required_endorsement_policies(
        self, definition: lifecycle_tx.ChaincodeDefinition, part: NsRWSet, snapshot: Snapshot, changed: set[_Key]
    ) -> Iterator[Policy]:
        """Yield the endorsement policies for a transaction's writes to one namespace.

        Each written key needs its key-level policy, or else its collection's or the chaincode's. With no writes, the
        chaincode's applies. A key in `changed` raises `InvalidPolicy`, because it was endorsed under an older policy.
        """
        general = set()  # collections with a written key that has no key-level policy
        written = part.written_keys()
        for collection, keys in written.items():
            guarded = snapshot.state.has_policies(part.namespace, collection)
            if not guarded and not changed:
                general.add(collection)
                continue
            for key in keys:
                if (part.namespace, collection, key) in changed:
                    raise InvalidPolicy("an earlier transaction of the block has set the key's policy")
                own = snapshot.state.policy(part.namespace, collection, key) if guarded else None
                if own is None:
                    general.add(collection)
                else:
                    envelope = unmarshal(policies_pb2.SignaturePolicyEnvelope, own)
                    yield self._policy(policy_pb2.ApplicationPolicy(signature_policy=envelope).SerializeToString())
        for collection in sorted(general) if written else (PUBLIC,):
            yield self._policy(self._general_policy(definition, collection))

    def _general_policy(self, definition: lifecycle_tx.ChaincodeDefinition, collection: str) -> bytes:
        """Return the serialised endorsement policy for writes to a key that has no key-level policy.

        This is the policy of the key's private data collection, or the chaincode's if the key is public or the
        collection has no policy.
        """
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


def _unsupported_reason(
    namespace: str, definition: lifecycle_tx.ChaincodeDefinition | None, snapshot: Snapshot
) -> str | None:
    """Return why a chaincode's transactions cannot be validated by this Python implementation, or None if they can.

    It supports neither chaincodes defined with Fabric 1.4's lifecycle, nor custom validation plugins.
    """
    if definition is None:
        legacy = namespace == _LSCC or snapshot.get(_LSCC, namespace) is not None
        return "it was defined by the lifecycle of Fabric 1.4" if legacy else None
    if definition.validation_plugin not in ("", "vscc"):
        return f"it has the validation plugin {definition.validation_plugin}"
    return None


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
