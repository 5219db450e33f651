"""Decide which of a channel's transactions the audit judges, and validate those up to the check for read conflicts.

Only the contract's records and its definition can change a task. The audit rebuilds them without other applications'
state, and without their validation flags, which nobody signs. So if a transaction can change them, and its validity
depends on another application, that is a finding.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from fabric_protos.common import common_pb2
from fabric_protos.msp import identities_pb2
from fabric_protos.peer import transaction_pb2

from hlf.channel import lifecycle_tx
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.signaturecache import SignatureCache
from hlf.channel.txvalidator import VALID, TxValidator
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.rwset import NsRWSet, RWSetError, TxRWSet, new_read
from hlf.ledger.statedb import PUBLIC
from hlf.protoutil import MalformedMessage, unmarshal, unpack_envelope, unpack_transaction

_REASON = "they change neither the contract's records nor its definition"
_LEGACY_LIFECYCLE = "lscc"

_Key = tuple[str, bytes]  # collection, key


class Judgement(NamedTuple):
    """What the audit makes of a transaction.

    Attributes:
        code: The validation code with which the transaction enters the rebuilt ledger.
        is_judged: Whether the audit has established that code.
        problem: Why the transaction is a finding, whatever its flag; "" if it is none.
        organisation: MSP ID of the organisation that has caused the problem.
    """

    code: int
    is_judged: bool = True
    problem: str = ""
    organisation: str | None = None


@dataclass(frozen=True)
class _Call:
    """A transaction that calls a chaincode. Nothing in it has been verified."""

    tx_id: str
    msp_id: str
    chaincode: str
    parts: tuple[NsRWSet, ...]

    @property
    def written(self) -> set[str]:
        """The namespaces to which it writes."""
        return {part.namespace for part in self.parts if part.writes_something or part.writes_metadata}

    @property
    def lifecycle_writes(self) -> set[_Key]:
        """The keys of chaincode definitions and approvals that it writes."""
        return {key for part in self.parts if part.namespace == lifecycle_tx.NAMESPACE for key in part.written_keys()}


class Scope:
    """Judges the transactions of a channel's blocks, in order.

    Args:
        chaincode: Name of the contract on the channel.
        ledger: The rebuilt ledger, to which the caller commits each block after it is judged.

    Attributes:
        unjudged: Number of transactions that were not judged, by chaincode and reason.
    """

    def __init__(self, chaincode: str, ledger: KVLedger) -> None:
        self.unjudged: Counter[tuple[str, str]] = Counter()
        self._chaincode = chaincode
        self._namespaces = frozenset({chaincode, lifecycle_tx.NAMESPACE})
        self._ledger = ledger
        # Keys of `_lifecycle` that unjudged transactions write, with the creator's MSP ID and the block.
        self._uncertain: dict[_Key, tuple[str, int]] = {}

    def configure(self, config: ChannelConfig, signatures: SignatureCache) -> None:
        """Judge the following blocks by this configuration."""
        self._idemix = config.idemix_organizations
        self._validator = TxValidator(config, self._ledger, signatures, namespaces=self._namespaces)
        self._by_namespace = {
            name: TxValidator(config, self._ledger, signatures, namespaces={name}) for name in self._namespaces
        }

    def judge(self, envelopes: Sequence[bytes], recorded: bytes) -> Iterator[Judgement]:
        """Yield a judgement of each transaction of the next block, given the flags that a peer has recorded."""
        accepted: set[str] = set()
        skipped: dict[str, list[bytes]] = {}
        for index, envelope in enumerate(envelopes):
            call = _parse_call(envelope)
            flag = recorded[index] if index < len(recorded) else VALID
            if call is None:
                yield _invalid(self._validate(envelope), flag)
                continue
            if self._namespaces.isdisjoint({call.chaincode, *call.written}):
                judgement = self._skip(call)
            else:
                code = VALID if self._has_endorsed_key_policy(call, envelope) else self._validate(envelope)
                if code == VALID and call.tx_id in accepted and not self._sets_key_policy(call):
                    code = transaction_pb2.DUPLICATE_TXID
                judgement = self._judge_call(call, code, flag, skipped.get(call.tx_id, ()))
            if not judgement.is_judged:
                skipped.setdefault(call.tx_id, []).append(envelope)
            elif judgement.code == VALID:
                accepted.add(call.tx_id)
            yield judgement

    def _validate(self, envelope: bytes, validator: TxValidator | None = None) -> int:
        """Return the code that a transaction has if all is well with other applications' part in it."""
        with self._ledger.snapshot() as snapshot:
            return (validator or self._validator).validate_transaction(envelope, snapshot)[0]

    def _has_endorsed_key_policy(self, call: _Call, envelope: bytes) -> bool:
        """Return whether a key's new policy acts within its block, for which peers ask only that key's namespace."""
        names = self._namespaces.intersection(part.namespace for part in call.parts if part.writes_metadata)
        return any(self._validate(envelope, self._by_namespace[name]) == VALID for name in names)

    def _skip(self, call: _Call) -> Judgement:
        self.unjudged[call.chaincode, _REASON] += 1
        self._uncertain |= dict.fromkeys(call.lifecycle_writes, (call.msp_id, self._ledger.height))
        return Judgement(transaction_pb2.NOT_VALIDATED, is_judged=False)

    def _judge_call(self, call: _Call, code: int, flag: int, same_id: Sequence[bytes]) -> Judgement:
        """Judge a transaction that calls or writes the contract or `_lifecycle`."""
        dependency = next(self._dependencies(call, same_id), None)
        if dependency is None:
            return Judgement(code)
        if code != VALID:
            return _invalid(code, flag)
        if not self._can_change_contract(call):
            return self._skip(call)
        msp_id, reason = dependency
        # The audit fails here. Following the peer keeps later, honest transactions from being named too.
        problem = f"it can change the contract's records or definition, and cannot be judged, because {reason}"
        return Judgement(flag, is_judged=False, problem=problem, organisation=msp_id)

    def _dependencies(self, call: _Call, same_id: Sequence[bytes]) -> Iterator[tuple[str, str]]:
        """Yield (responsible MSP ID, reason) for each thing that a transaction needs and the audit does not rebuild."""
        if call.chaincode not in self._namespaces:
            yield call.msp_id, f"it is a call of {call.chaincode}"
        if call.msp_id in self._idemix:
            yield call.msp_id, f"its creator has an Idemix identity of {call.msp_id}"
        if self._sets_key_policy(call):
            yield call.msp_id, "it sets a key's endorsement policy"
        # An ID in an earlier block is used up whatever its flag. Within a block, only a valid transaction uses it up.
        if any(self._validate(envelope) == VALID for envelope in same_id):
            yield call.msp_id, "its creator gave the same ID to an earlier, unjudged transaction of the block"
        for part in call.parts:
            if part.namespace == lifecycle_tx.NAMESPACE:
                if part.kv.range_queries_info:
                    yield call.msp_id, f"it reads a range in {part.namespace}"
                for key in (*_read_keys(part), *part.written_keys()):
                    if key in self._uncertain:
                        msp_id, block = self._uncertain[key]
                        yield msp_id, f"it uses a key that {msp_id} wrote in an unjudged transaction of block {block}"
            elif part.namespace != self._chaincode and not self._is_legacy_lookup(part):
                yield call.msp_id, f"it reads or writes keys of {part.namespace}"

    def _is_legacy_lookup(self, part: NsRWSet) -> bool:
        """Return whether a peer has only noted that Fabric 1.4's lifecycle, now read-only, lacks the contract."""
        lookup = type(part.kv)(reads=[new_read(self._chaincode, None)])
        return part == NsRWSet(_LEGACY_LIFECYCLE, lookup)

    def _sets_key_policy(self, call: _Call) -> bool:
        """Return whether it changes how peers validate later writes, as even a duplicate or one in conflict does."""
        return any(part.writes_metadata for part in call.parts if part.namespace in self._namespaces)

    def _can_change_contract(self, call: _Call) -> bool:
        if self._sets_key_policy(call) or (call.written and self._chaincode in (call.chaincode, *call.written)):
            return True
        metadata = lifecycle_tx.metadata_key(lifecycle_tx.NAMESPACES, self._chaincode).encode()
        fields = lifecycle_tx.field_key(lifecycle_tx.NAMESPACES, self._chaincode, "").encode()
        public = (key for collection, key in call.lifecycle_writes if collection == PUBLIC)
        return any(key == metadata or key.startswith(fields) for key in public)


def _invalid(code: int, flag: int) -> Judgement:
    """Return the judgement of an invalid transaction, in which a peer may have found another fault first."""
    return Judgement(code if flag == VALID else flag)


def _parse_call(data: bytes) -> _Call | None:
    """Return what a transaction calls, reads and writes; None if it is malformed."""
    try:
        envelope = unpack_envelope(data)
        creator = unmarshal(identities_pb2.SerializedIdentity, envelope.signature_header.creator)
        action = unpack_transaction(envelope.payload.data).chaincode_action
        parts = TxRWSet.parse(action.results).namespaces
    except (MalformedMessage, RWSetError):
        return None
    if envelope.channel_header.type != common_pb2.ENDORSER_TRANSACTION or not action.chaincode_id.name:
        return None
    return _Call(envelope.channel_header.tx_id, creator.mspid, action.chaincode_id.name, parts)


def _read_keys(part: NsRWSet) -> Iterator[_Key]:
    yield from ((PUBLIC, read.key.encode()) for read in part.kv.reads)
    yield from ((each.name, read.key_hash) for each in part.collections for read in each.hashed.hashed_reads)
