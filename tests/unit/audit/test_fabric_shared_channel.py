"""Other applications' transactions: private data collections, and keys with endorsement policies of their own.

What is expected is written from Fabric's validator for the capability V2_0.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from contextlib import closing

import pytest
from devnet_ledgers import CHANNEL, LedgerOnTrial, define, endorsed, organizations
from devnet_transactions import Code, writing
from fabric_protos.ledger.rwset import rwset_pb2
from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
from fabric_protos.peer import collection_pb2, policy_pb2

from fabric_fl.audit.chain import Chain
from hlf import policydsl
from hlf.channel.lifecycle_tx import ChaincodeDefinition
from hlf.ledger.rwset import RWSetBuilder

ORG1, ORG2, ORG3, _ = (organization.node for organization in organizations())
ONLY_3 = policydsl.parse("OR('Org3MSP.peer')")
ORDERS = collection_pb2.StaticCollectionConfig(
    name="orders",
    member_orgs_policy=collection_pb2.CollectionPolicyConfig(signature_policy=policydsl.parse("OR('Org1MSP.member')")),
)


@pytest.fixture
def trial() -> Iterator[LedgerOnTrial]:
    opened = LedgerOnTrial.open()
    own = collection_pb2.StaticCollectionConfig()
    own.CopyFrom(ORDERS)
    own.name = "own"
    own.endorsement_policy.CopyFrom(policy_pb2.ApplicationPolicy(signature_policy=ONLY_3))
    config = [collection_pb2.CollectionConfig(static_collection_config=collection) for collection in (ORDERS, own)]
    package = collection_pb2.CollectionConfigPackage(config=config).SerializeToString()
    assert opened.commit(define(ChaincodeDefinition("assets", "1", collections=package))) == [0]
    yield opened
    opened.close()


def private(collection: str) -> bytes:
    builder = RWSetBuilder()
    builder.add_private_write("assets", collection, "k", b"v")
    return builder.serialize()


def public(value: bytes | None = None, policy: bytes | None = None, read: tuple[int, int] | None = None) -> bytes:
    """Write the key `k`, its policy (b"" takes it away) or both, perhaps after reading it in a version."""
    entry = kv_rwset_pb2.KVMetadataEntry(name="VALIDATION_PARAMETER", value=policy or b"")
    kv = kv_rwset_pb2.KVRWSet(
        reads=[kv_rwset_pb2.KVRead(key="k", version=kv_rwset_pb2.Version(block_num=read[0], tx_num=read[1]))]
        if read
        else [],
        writes=[] if value is None else [kv_rwset_pb2.KVWrite(key="k", value=value, is_delete=not value)],
        metadata_writes=[]
        if policy is None
        else [kv_rwset_pb2.KVMetadataWrite(key="k", entries=[entry] if policy else [])],
    )
    part = rwset_pb2.NsReadWriteSet(namespace="assets", rwset=kv.SerializeToString())
    return rwset_pb2.TxReadWriteSet(ns_rwset=[part]).SerializeToString()


def committed(trial: LedgerOnTrial, *transactions: tuple[bytes, list]) -> list[str]:
    codes = trial.commit(*(endorsed(results, chaincode="assets", endorsers=by) for results, by in transactions))
    return [Code.Name(code) for code in codes]


def test_private_data_are_endorsed_by_the_collection_s_policy_or_else_the_chaincode_s(trial: LedgerOnTrial) -> None:
    assert committed(trial, (private("orders"), [ORG1, ORG2])) == ["VALID"]
    assert committed(trial, (private("orders"), [ORG3])) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert committed(trial, (private("own"), [ORG3])) == ["VALID"]
    assert committed(trial, (private("own"), [ORG1, ORG2])) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert committed(trial, (private("unknown"), [ORG1, ORG2])) == ["ENDORSEMENT_POLICY_FAILURE"]


def test_a_key_with_a_policy_of_its_own_is_written_under_it(trial: LedgerOnTrial) -> None:
    policy = ONLY_3.SerializeToString()
    assert committed(trial, (public(b"1", policy), [ORG1, ORG2])) == ["VALID"]
    assert committed(trial, (public(b"2"), [ORG1, ORG2])) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert committed(trial, (public(b"2"), [ORG3])) == ["VALID"]
    assert committed(trial, (public(policy=b""), [ORG1, ORG2])) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert committed(trial, (public(policy=b""), [ORG3])) == ["VALID"]
    assert committed(trial, (public(b"3"), [ORG1, ORG2])) == ["VALID"]


def test_a_deleted_key_s_policy_is_gone(trial: LedgerOnTrial) -> None:
    committed(trial, (public(b"1", ONLY_3.SerializeToString()), [ORG1, ORG2]))
    assert committed(trial, (public(b""), [ORG3])) == ["VALID"]
    assert committed(trial, (public(b"2"), [ORG1, ORG2])) == ["VALID"]


def test_key_cannot_be_written_in_the_block_that_sets_its_policy(trial: LedgerOnTrial) -> None:
    policy = ONLY_3.SerializeToString()
    codes = committed(trial, (public(b"1", policy), [ORG1, ORG2]), (public(b"2"), [ORG1, ORG2, ORG3]))
    assert codes == ["VALID", "ENDORSEMENT_POLICY_FAILURE"]
    codes = committed(trial, (public(policy=b""), [ORG1]), (public(b"2"), [ORG3]))  # the first changes nothing
    assert codes == ["ENDORSEMENT_POLICY_FAILURE", "VALID"]


def test_setting_a_policy_bumps_the_keys_version_but_creates_no_key(trial: LedgerOnTrial) -> None:
    policy = ONLY_3.SerializeToString()
    committed(trial, (public(policy=policy), [ORG1, ORG2]))
    with trial.ledger.snapshot() as state:
        assert state.get("assets", "k") is None
    height = trial.ledger.height
    committed(trial, (public(b"1"), [ORG1, ORG2]))
    committed(trial, (public(policy=policy), [ORG1, ORG2]))
    assert committed(trial, (public(b"2", read=(height, 0)), [ORG3])) == ["MVCC_READ_CONFLICT"]
    assert committed(trial, (public(b"2", read=(height + 1, 0)), [ORG3])) == ["VALID"]


def test_rebuilt_state_keeps_private_data_and_key_policies(trial: LedgerOnTrial) -> None:
    committed(trial, (public(b"1", ONLY_3.SerializeToString()), [ORG1, ORG2]), (private("orders"), [ORG1, ORG2]))
    before = trial.ledger.state_hash()
    trial.ledger.rebuild_state()
    assert trial.ledger.state_hash() == before
    assert committed(trial, (public(b"2"), [ORG1, ORG2])) == ["ENDORSEMENT_POLICY_FAILURE"]


def test_private_keys_have_policies_too(trial: LedgerOnTrial) -> None:
    key = hashlib.sha256(b"k").digest()
    entry = kv_rwset_pb2.KVMetadataEntry(name="VALIDATION_PARAMETER", value=ONLY_3.SerializeToString())
    results = rwset_pb2.TxReadWriteSet.FromString(private("orders"))
    collection = results.ns_rwset[0].collection_hashed_rwset[0]
    hashed = kv_rwset_pb2.HashedRWSet.FromString(collection.hashed_rwset)
    hashed.metadata_writes.append(kv_rwset_pb2.KVMetadataWriteHash(key_hash=key, entries=[entry]))
    collection.hashed_rwset = hashed.SerializeToString()
    assert committed(trial, (results.SerializeToString(), [ORG1, ORG2])) == ["VALID"]
    assert committed(trial, (private("orders"), [ORG1, ORG2])) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert committed(trial, (private("orders"), [ORG3])) == ["VALID"]


def audited(trial: LedgerOnTrial) -> tuple[list[str], dict[tuple[str, str], int]]:
    """What `audit verify` finds in the channel's blocks, and what it leaves to the peers."""
    with closing(Chain(CHANNEL, "fl")) as chain:
        blocks = (trial.ledger.block(number).SerializeToString() for number in range(trial.ledger.height))
        findings = [str(finding) for number, block in enumerate(blocks) for finding in chain.add(number, block)]
        return findings, dict(chain.unjudged)


def test_audit_accepts_private_data_and_key_policies(trial: LedgerOnTrial) -> None:
    committed(trial, (public(b"1", ONLY_3.SerializeToString()), [ORG1, ORG2]), (private("orders"), [ORG1, ORG2]))
    committed(trial, (public(b"2"), [ORG3]), (private("own"), [ORG1]))
    assert audited(trial) == ([], {})


def test_audit_accepts_the_peers_verdict_for_a_validation_plugin_and_reports_it(trial: LedgerOnTrial) -> None:
    assert trial.commit(define(ChaincodeDefinition("bonds", "1", validation_plugin="notary"))) == [0]

    def say(code: int, results: bytes) -> None:
        """Commit what one organisation endorsed, as a peer with that plugin judges it."""
        trial.ledger.commit(trial.block([endorsed(results, chaincode="bonds", endorsers=[ORG1])]), [code])

    say(Code.VALID, writing("k", "bonds"))
    say(Code.ENDORSEMENT_POLICY_FAILURE, writing("k", "bonds"))
    unjudged = {("bonds", "it has the validation plugin notary"): 2}
    assert audited(trial) == ([], unjudged)
    say(Code.VALID, writing("task/t1", "fl"))  # nobody's word counts for the contract's records
    findings, _ = audited(trial)
    assert "recorded as VALID, and is INVALID_CHAINCODE" in findings[0]
