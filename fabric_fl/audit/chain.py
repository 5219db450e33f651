"""Re-validate a channel's blocks: hashes, signatures, endorsement policies, read conflicts and the contract's rules.

The validation flags that a peer recorded are not trusted. For all transactions that can change the contract's records
(see scope.py), they are recomputed from block 0 on, and with them those records. Colluding endorsers could sign
anything, so every valid call of the contract is also re-executed: its writes must match, and its read set must hold
every key that the contract reads. No other chaincode may write to the contract's namespace.

Certificates' dates decide nothing: the sender chooses a transaction's time, and Fabric's validation ignores it.
"""

from __future__ import annotations

import datetime
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence

from cryptography import x509
from fabric_protos.common import common_pb2
from fabric_protos.peer import transaction_pb2

from fabric_fl.audit.changes import changed_records
from fabric_fl.audit.finding import Finding, FirstFindings
from fabric_fl.audit.rebuilt_state import SnapshotState
from fabric_fl.audit.reexecute import describe_deviation, endorsed_level
from fabric_fl.audit.scope import Judgement, Scope
from fabric_fl.errors import FabricFLError
from fl_chaincode.levels import NEWEST_LEVEL
from hlf.channel.channelconfig import ChannelConfig, InvalidChannelConfig
from hlf.channel.configvalidator import ConfigUpdateRefused, check_update, is_configuration
from hlf.channel.policies import SignedData
from hlf.channel.signaturecache import SignatureCache
from hlf.channel.txvalidator import VALID, signed_endorsements
from hlf.identity import Identity, InvalidIdentity
from hlf.ledger.kvledger import InvalidBlock, KVLedger
from hlf.ledger.rwset import TxRWSet
from hlf.protoutil import (
    COMMIT_HASH,
    LAST_CONFIG,
    ORDERER,
    SIGNATURES,
    TRANSACTIONS_FILTER,
    MalformedMessage,
    block_header_bytes,
    block_metadata,
    unmarshal,
    unpack_envelope,
    unpack_transaction,
)

_NAMES = {code: name for name, code in transaction_pb2.TxValidationCode.items()}
_BLOCK_POLICY = "/Channel/Orderer/BlockValidation"


class ChainBroken(ValueError):  # noqa: N818 -- it names the condition
    """A block is invalid in a way that prevents checking the blocks after it."""

    def __init__(self, finding: Finding) -> None:
        super().__init__(str(finding))
        self.finding = finding


class NewerRulesError(FabricFLError):
    """A transaction was endorsed under a level of the contract's rules that this release does not have."""

    code = "FL-AUDIT-NEWER-RULES"
    remedy = "Upgrade fabric-fl to the release that the network runs, and verify the export again."


class TemporarySpaceError(FabricFLError):
    """The temporary copy of a channel's blocks cannot be written."""

    code = "FL-AUDIT-DISK"
    remedy = "Set TMPDIR to a folder on a disk with free space for twice the channel's blocks, and try again."

    def __init__(self, reason: object) -> None:
        super().__init__(f"cannot keep the channel's blocks in {tempfile.gettempdir()}: {reason}")


class Chain:
    """Validates a channel's blocks in order, from block 0, and rebuilds the world state.

    Blocks, state, history and transaction IDs are kept in a temporary folder, so memory does not grow with the channel.

    Args:
        channel: Name of the channel.
        chaincode: Name of the contract on the channel.

    Attributes:
        transactions: Number of transactions so far.
        unjudged: How many of them were not judged, by chaincode and reason.
        changes: Findings that name the records which forged transactions have changed.
        config: The latest channel configuration.
        roots: By MSP ID, every root certificate so far, with the number of the block that introduced it.
        ledger: The ledger rebuilt from the blocks, without other applications' state.
        tip: Hash of the latest block, which can be compared with a peer's.
        tip_time: The newest time that a client stated in the latest block; None if there is none.
        misdated_blocks: Number of blocks with a stated time outside the validity period of a signer's certificate.
        first_misdated_block: The first of them; 0 if there is none.
    """

    config: ChannelConfig

    def __init__(self, channel: str, chaincode: str) -> None:
        self.transactions = 0
        self.changes = FirstFindings()
        self.tip_time: datetime.datetime | None = None
        self.misdated_blocks = 0
        self.first_misdated_block = 0
        self.ledger = KVLedger.open(None, channel, on_disk=True)
        self.roots: dict[str, dict[x509.Certificate, int]] = {}
        self._scope = Scope(chaincode, self.ledger)
        self.unjudged = self._scope.unjudged
        self._channel = channel
        self._chaincode = chaincode
        self._level = 0  # of the contract's rules. It never falls, so endorsers cannot return to older rules.

    def close(self) -> None:
        """Close the ledger database that was rebuilt from the blocks."""
        self.ledger.close()

    @property
    def tip(self) -> bytes:
        """The hash of the last block added so far."""
        return self.ledger.tip_hash

    def add(self, number: int, data: bytes) -> list[Finding]:
        """Validate and commit the next block, and return the findings about it.

        Raises:
            ChainBroken: The block does not follow the previous one, or cannot be parsed.
            NewerRulesError: The block needs a later release of the contract.
        """
        where = f"block {number}"
        try:
            block = _parse_block(data)
            self.tip_time = _newest_time(block.data.data)
            findings = list(self._add_first(block, where) if number == 0 else self._add_next(block, where))
        except ConfigUpdateRefused as error:
            raise ChainBroken(Finding("configuration", None, str(error), where)) from error
        except (MalformedMessage, InvalidChannelConfig, InvalidBlock) as error:
            raise ChainBroken(Finding("chain", None, str(error), where)) from error
        self.transactions += len(block.data.data)
        return findings

    def _apply_config_block(self, block: common_pb2.Block) -> list[Finding]:
        """Adopt a block's channel configuration and root certificates; return a finding if it is another channel's."""
        self.config = ChannelConfig.from_block(block)
        self._signatures = SignatureCache(self.config.msps)
        self._scope.configure(self.config, self._signatures)
        for msp_id, msp in self.config.msps.msps.items():
            for root in msp.root_certs:
                self.roots.setdefault(msp_id, {}).setdefault(root, block.header.number)
        if self.config.channel_id != self._channel:
            return [Finding("chain", None, f"the blocks are of channel {self.config.channel_id}", "block 0")]
        return []

    def _add_first(self, block: common_pb2.Block, where: str) -> Iterator[Finding]:
        yield from self._apply_config_block(block)
        if block.metadata.metadata[TRANSACTIONS_FILTER] not in (b"", b"\0") or _commit_hash(block):
            yield Finding("flags", None, "the first block has invalid flags", where)
        self.ledger.commit(block, [VALID])

    def _add_next(self, block: common_pb2.Block, where: str) -> Iterator[Finding]:
        envelopes, is_config = list(block.data.data), is_configuration(block)
        flags = block.metadata.metadata[TRANSACTIONS_FILTER]
        judgements = [Judgement(VALID)] if is_config else list(self._scope.judge(envelopes, flags))
        endorsed = {at: envelopes[at] for at, each in enumerate(judgements) if each.is_judged and each.code == VALID}
        orderers = self._signatures.valid_identities(list(self._orderer_signatures(block)))
        yield from self._check_metadata(block, orderers, where)
        if not is_config and any(self._is_misdated(envelope, orderers) for envelope in endorsed.values()):
            self.misdated_blocks += 1
            self.first_misdated_block = self.first_misdated_block or block.header.number
        if is_config:
            check_update(self.config, block, self._signatures)
        deviations = [] if is_config else list(self._check_transactions(endorsed, where))
        yield from self._commit(block, judgements, deviations, where)
        if not all(map(_is_one_envelope, envelopes)):
            yield Finding("chain", None, "its transactions are not divided as an orderer divides them", where)
        if is_config:
            self._apply_config_block(block)

    def _commit(
        self,
        block: common_pb2.Block,
        judgements: Sequence[Judgement],
        deviations: Sequence[tuple[int, Finding]],
        where: str,
    ) -> Iterator[Finding]:
        """Commit a block, and yield its valid transactions' deviations, and how the recorded outcome differs."""
        recorded, recorded_hash = bytes(block.metadata.metadata[TRANSACTIONS_FILTER]), _commit_hash(block)
        rejected = {index for index, each in enumerate(judgements) if each.is_judged and each.code != VALID}
        rejected |= {index for index, _ in deviations}
        self._note_changes(block.data.data[at] for at in sorted(rejected) if recorded[at : at + 1] == bytes([VALID]))
        statuses = self.ledger.commit(block, [each.code for each in judgements]).statuses
        for index, (status, judgement) in enumerate(zip(statuses, judgements, strict=True)):
            place = f"{where}, transaction {index}"
            if judgement.problem:
                yield Finding("contract", judgement.organisation, judgement.problem, place)
            elif judgement.is_judged and recorded[index : index + 1] != bytes([status.code]):
                was = _NAMES.get(recorded[index], recorded[index]) if index < len(recorded) else "nothing"
                message = f"recorded as {was}, and is {_NAMES[status.code]}"
                yield Finding("flags", _creator_msp_id(block.data.data[index]), message, place)
        yield from (finding for index, finding in deviations if statuses[index].code == VALID)
        if len(recorded) != len(statuses):
            yield Finding("flags", None, f"{len(recorded)} flags for {len(statuses)} transactions", where)
        # The hash covers every application's writes so far. It is unsigned, so nothing else relies on it.
        if not self.unjudged and recorded_hash != _commit_hash(block):
            yield Finding("state", None, "the commit hash is not that of the block's flags and writes", where)

    def _note_changes(self, envelopes: Iterable[bytes]) -> None:
        """Add to `changes` the records that these transactions of the next block write wrongly."""
        for envelope in envelopes:
            with self.ledger.snapshot() as snapshot:
                self.changes.extend(changed_records(SnapshotState(snapshot, self._chaincode), envelope, self._level))

    # ---------------------------------------------------------------- the orderer's part

    def _check_metadata(self, block: common_pb2.Block, signers: Sequence[Identity], where: str) -> Iterator[Finding]:
        """Yield findings if too few orderers have signed a block, or its metadata were changed afterwards."""
        if not self.config.evaluate(_BLOCK_POLICY, signers):
            yield Finding("orderer", None, "it has no valid signature of one of the channel's orderers", where)
        value = unmarshal(common_pb2.OrdererBlockMetadata, block_metadata(block, SIGNATURES).value)
        # These legacy metadata slots are unsigned, so compare them with the signed values.
        for slot, expected in (
            (LAST_CONFIG, value.last_config.SerializeToString()),
            (ORDERER, value.consenter_metadata),
        ):
            if block.metadata.metadata[slot] and block_metadata(block, slot).value != expected:
                yield Finding("orderer", None, f"metadata {slot} differs from what the orderer has signed", where)

    def _orderer_signatures(self, block: common_pb2.Block) -> Iterator[SignedData]:
        """Yield the orderers' signatures. Raft's carry a certificate, SmartBFT's a consenter ID from the config."""
        metadata = block_metadata(block, SIGNATURES)
        header = block_header_bytes(block.header)
        for signature in metadata.signatures:
            if signature.signature_header:
                creator = unmarshal(common_pb2.SignatureHeader, signature.signature_header).creator
                yield SignedData(metadata.value + signature.signature_header + header, creator, signature.signature)
                continue
            number = unmarshal(common_pb2.IdentifierHeader, signature.identifier_header).identifier
            if number in self.config.consenters:
                creator = self.config.consenters[number]
                yield SignedData(metadata.value + signature.identifier_header + header, creator, signature.signature)

    # ---------------------------------------------------------------- transactions

    def _check_transactions(self, envelopes: Mapping[int, bytes], where: str) -> Iterator[tuple[int, Finding]]:
        """Re-execute a block's valid transactions; yield (index, finding) pairs."""
        for index, data in envelopes.items():
            with self.ledger.snapshot() as snapshot:
                place = f"{where}, transaction {index}"
                envelope = unpack_envelope(data)
                call = unpack_transaction(envelope.payload.data)
                invoked, args = call.chaincode_action.chaincode_id.name, call.spec.input.args
                rwset = TxRWSet.parse(call.chaincode_action.results)
                self._raise_level(endorsed_level(self._chaincode, invoked, args, rwset), place)
                state, creator = SnapshotState(snapshot, self._chaincode), envelope.signature_header.creator
                if message := describe_deviation(state, invoked, creator, args, rwset, self._level):
                    yield index, Finding("contract", _creator_msp_id(data), message, place)

    def _raise_level(self, level: int, place: str) -> None:
        """Apply a level of the rules from now on, if it is higher; raise `NewerRulesError` if it is unknown."""
        if level > NEWEST_LEVEL:
            raise NewerRulesError(
                f"{place} was endorsed under level {level} of the contract's rules, and this release knows them only "
                f"up to level {NEWEST_LEVEL}"
            )
        self._level = max(self._level, level)

    def _is_misdated(self, data: bytes, orderers: Sequence[Identity]) -> bool:
        """Return whether a valid transaction states a time at which the certificate of a signer was not valid."""
        envelope = unpack_envelope(data)
        action = unpack_transaction(envelope.payload.data).action_payload.action
        signers = (
            self._signatures.deserialize(envelope.signature_header.creator),
            *self._signatures.valid_identities(signed_endorsements(action)),
            # A SmartBFT orderer can renew its certificate with the same key, while the channel keeps the old one.
            *(each for each in orderers if each.serialize() not in self.config.consenters.values()),
        )
        moment = _envelope_timestamp(data)
        return moment is None or not all(
            each.certificate.not_valid_before_utc <= moment <= each.certificate.not_valid_after_utc for each in signers
        )


def _parse_block(data: bytes) -> common_pb2.Block:
    """Parse a Fabric block; raise MalformedMessage if the bytes are not its exact encoding, or it lacks metadata."""
    block = unmarshal(common_pb2.Block, data)
    if block.SerializeToString() != data or len(block.metadata.metadata) <= COMMIT_HASH:
        raise MalformedMessage("it is not exactly one block")
    return block


def _is_one_envelope(data: bytes) -> bool:
    """Return whether these bytes are exactly one signed transaction, as Fabric's peers require.

    A block's hash does not cover where each transaction ends. Joined to the next one, a transaction would be hidden.
    """
    try:
        envelope = unmarshal(common_pb2.Envelope, data)
    except MalformedMessage:
        return False
    return bool(envelope.payload and envelope.signature and envelope.SerializeToString() == data)


def _newest_time(envelopes: Iterable[bytes]) -> datetime.datetime | None:
    return max(filter(None, map(_envelope_timestamp, envelopes)), default=None)


def _envelope_timestamp(envelope: bytes) -> datetime.datetime | None:
    try:
        timestamp = unpack_envelope(envelope).channel_header.timestamp
        return datetime.datetime.fromtimestamp(timestamp.seconds, datetime.UTC)
    except (MalformedMessage, ValueError, OverflowError, OSError):
        return None


def _creator_msp_id(envelope: bytes) -> str | None:
    try:
        return Identity.deserialize(unpack_envelope(envelope).signature_header.creator).msp_id
    except (MalformedMessage, InvalidIdentity):
        return None


def _commit_hash(block: common_pb2.Block) -> bytes:
    value: bytes = block_metadata(block, COMMIT_HASH).value
    return value
