"""Audits of a channel that other applications use too. They can neither spoil a verdict nor change our records."""

import lzma
import random
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner
from devnet_ledgers import CHAINCODE, CHANNEL, endorsed, organizations
from exported_blocks import blocks_of
from fabric_protos.common import common_pb2
from fabric_protos.ledger.rwset import rwset_pb2
from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
from fabric_protos.msp import msp_config_pb2
from forged_transactions import Transaction
from signed_chains import CONTRACT, Code, SignedChain, judged, writing
from soaking import times

from fabric_fl.audit.chain import Chain
from fabric_fl.audit.rebuilt_state import SnapshotState
from fabric_fl.cli import main
from fl_chaincode.caller import Caller
from fl_chaincode.dispatching import dispatch
from hlf.authority import subject_name
from hlf.certificates import certificate_pem
from hlf.channel.lifecycle_tx import ChaincodeDefinition
from hlf.identity import Identity, SigningIdentity
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.rwset import Height, RWSetBuilder
from hlf.protoutil import TRANSACTIONS_FILTER, unpack_envelope

ORG1, ORG2, ORG3, _ = organizations()
PEERS = (ORG1.node, ORG2.node)
NONCE = b"n" * 24
CERTIFICATE = ORG1.ca.issue(
    ORG1.client.identity.public_key, subject_name("fl", ("client",)), attributes={"fl.roles": "admin"}
)
CLIENT = SigningIdentity(Identity("Org1MSP", certificate_pem(CERTIFICATE)), ORG1.client.private_key)
INIT = ("consortium:Init",)


@pytest.fixture
def chain():
    with closing(SignedChain()) as made:
        yield made


@pytest.fixture(scope="module")
def bank_export(tmp_path_factory):
    """The export of a peer with CouchDB, as tests/integration/test_existing_channel_fabric.py makes it."""
    path = tmp_path_factory.mktemp("banks") / "sick.tar"
    path.write_bytes(lzma.decompress((Path(__file__).parents[2] / "vectors/bank_network.tar.xz").read_bytes()))
    return path


def records(ledger):
    with ledger.snapshot() as snapshot:
        return dict(snapshot.range(CONTRACT, "", ""))


def audited(blocks):
    """Return the findings, the contract's records, and the number of unjudged transactions."""
    chain, findings = judged(blocks)
    with closing(chain):
        return findings, records(chain.ledger), chain.unjudged.total()


def initialising(chain, *, also_reads=None, chaincode=CONTRACT, creator=CLIENT, **options):
    """Return a transaction that sets up the consortium, which the chain lacks so far."""
    results = RWSetBuilder()
    with chain.ledger.snapshot() as snapshot:
        state = SnapshotState(snapshot, CONTRACT)
        dispatch(state, Caller.from_creator(CLIENT.serialize()), *INIT, (), ("Org1MSP", "Org2MSP", "Org3MSP"))
    for key in state.reads:
        results.add_read(CONTRACT, key, None)
    for key, value in state.writes.items():
        results.add_write(CONTRACT, key, value)
    if also_reads:
        results.add_read(*also_reads)
    return endorsed(results.serialize(), chaincode=chaincode, args=INIT, creator=creator, **options)


def foreign(*, reads=None, creator=CLIENT, **options):
    results = RWSetBuilder()
    results.add_write(CHAINCODE, "k", b"v")
    if reads:
        results.add_read(*reads)
    return endorsed(results.serialize(), creator=creator, **options)


def test_an_export_of_banks_with_another_application_holds(bank_export):
    done = CliRunner().invoke(main, ["audit", "verify", str(bank_export)])

    verdict = done.stdout.splitlines()[-1]
    assert (done.exit_code, verdict.split()[0]) == (0, "holds")
    # The insurer's application has four approvals, a definition and six calls.
    assert "4 of 4 committed rounds were recomputed" in verdict
    assert "The audit did not judge 11 transactions of other" in verdict


def test_in_that_export_the_other_applications_flags_change_nothing(bank_export):
    with closing(Chain("banks", CONTRACT)) as chain, closing(KVLedger.open(None, "banks")) as peer:
        for number, data in enumerate(blocks_of(bank_export)):
            block = common_pb2.Block.FromString(data)
            flags = block.metadata.metadata[TRANSACTIONS_FILTER] or b"\0"
            peer.commit(common_pb2.Block.FromString(data), flags)
            block.metadata.metadata[TRANSACTIONS_FILTER] = bytes(
                Code.MVCC_READ_CONFLICT if b"claims" in unpack_envelope(envelope).channel_header.extension else flag
                for envelope, flag in zip(block.data.data, flags, strict=True)
            )
            assert chain.add(number, block.SerializeToString()) == []
        assert records(chain.ledger) == records(peer) != {}


def drawn_transaction(chain, draw, foreign_share):
    """Return one of ours or a foreign one. Some share an ID, lack endorsements, or use the other's keys."""
    options = {"nonce": draw.choice([NONCE, None]), "endorsers": draw.choice([PEERS, PEERS, PEERS[:1]])}
    foreign_key = (CHAINCODE, "k", draw.choice([None, Height(2, 0)]))
    if draw.random() < foreign_share:
        return foreign(reads=draw.choice([None, foreign_key, (CONTRACT, "consortium", None)]), **options)
    called = draw.choice([CONTRACT] * 5 + [CHAINCODE])
    return initialising(chain, also_reads=draw.choice([None, None, foreign_key]), chaincode=called, **options)


def with_drawn_flags(blocks, draw):
    """Return the blocks of an exporter that changes foreign flags, and tries to make ours and the hashes fit."""

    def forged(envelope, flag):
        if CHAINCODE.encode() not in unpack_envelope(envelope).channel_header.extension:
            return (
                Code.VALID if flag in (Code.DUPLICATE_TXID, Code.MVCC_READ_CONFLICT) and draw.random() < 0.7 else flag
            )
        return draw.choice([Code.VALID, Code.ENDORSEMENT_POLICY_FAILURE, Code.MVCC_READ_CONFLICT, 77])

    with closing(KVLedger.open(None, CHANNEL)) as ledger:
        for block in map(common_pb2.Block.FromString, blocks):
            flags = block.metadata.metadata[TRANSACTIONS_FILTER]
            if block.header.number > 1:
                flags = list(map(forged, block.data.data, flags))
            yield ledger.commit(block, flags).data


@pytest.mark.soak
def test_whatever_the_flags_the_verdict_fails_or_the_records_are_true(record_property):
    draw, held, count = random.Random(1), 0, times(60, 2000)
    for _ in range(count):
        with closing(SignedChain()) as chain:  # Like a peer, it validates every application's transactions.
            transactions = [drawn_transaction(chain, draw, share) for share in (0.9, 0.1, 0.7)]
            cut = draw.choice([0, 0, 1, 2])
            for block in filter(None, (transactions[:cut], transactions[cut:])):
                chain.add(*block)
            for _ in range(2):
                forged = list(with_drawn_flags(chain.blocks, draw))
                findings, rebuilt, _ = audited(forged)
                assert findings or rebuilt == records(chain.ledger)
                held += bool(rebuilt and forged != chain.blocks and not findings)
    assert held
    record_property("count", 2 * count)


DEPENDENT = {
    "it reads or writes keys of asset": {"also_reads": (CHAINCODE, "k", None)},
    "it is a call of asset": {"chaincode": CHAINCODE},
    "its creator gave the same ID": {"nonce": NONCE},
}


@pytest.mark.parametrize("flag", [Code.VALID, Code.MVCC_READ_CONFLICT, Code.DUPLICATE_TXID])
@pytest.mark.parametrize("reason", DEPENDENT)
def test_a_write_of_our_records_that_depends_on_another_application_is_a_finding(chain, reason, flag):
    transactions = foreign(nonce=NONCE), initialising(chain, **DEPENDENT[reason])
    chain.add(*transactions, flags=[Code.ENDORSEMENT_POLICY_FAILURE, flag])

    (finding,), *_ = audited(chain.blocks)

    assert (finding.organisation, finding.where) == ("Org1MSP", "block 2, transaction 1")
    assert reason in finding.message


def test_invalid_transactions_of_others_spoil_nothing(chain):
    ours = initialising(chain)
    same_id = Transaction.of(writing("k", ORG3.client, PEERS))
    same_id.set_tx_id(unpack_envelope(ours).channel_header.tx_id)
    unendorsed = initialising(chain, chaincode="unknown", endorsers=[ORG3.node])
    malformed = common_pb2.Envelope(payload=b"\xff", signature=b"s")
    codes = chain.add(same_id.put_together(ORG3.client), unendorsed, malformed, ours)
    assert codes == ["BAD_PROPOSAL_TXID", "INVALID_CHAINCODE", "BAD_PAYLOAD", "VALID"]

    assert audited(chain.blocks) == ([], records(chain.ledger), 1)


def test_another_application_may_query_the_contract_and_have_a_validation_plugin(chain):
    chain.define(ChaincodeDefinition(CHAINCODE, "2", sequence=2, validation_plugin="notary"))
    chain.add(foreign(reads=(CONTRACT, "consortium", None), endorsers=[ORG3.node]), flags=[Code.VALID])

    assert audited(chain.blocks) == ([], {}, 1)


def test_a_transaction_cannot_be_hidden_by_joining_it_to_a_foreign_one(chain):
    chain.add(initialising(chain), foreign())
    block = common_pb2.Block.FromString(chain.blocks[-1])
    block.data.data[:] = [b"".join(block.data.data)]  # The block's hash stays the same.
    block.metadata.metadata[TRANSACTIONS_FILTER] = b"\0"

    (finding,), *_ = audited([*chain.blocks[:-1], block.SerializeToString()])

    assert (finding.what, finding.where) == ("chain", "block 2")


@pytest.mark.parametrize(
    ("name", "is_legacy", "places", "unjudged"),
    [("old", True, [], 3), (CONTRACT, False, [], 1), (CONTRACT, True, ["block 4, transaction 0"], 2)],
)
def test_only_the_contracts_definition_must_not_depend_on_fabric_1_4s(chain, name, is_legacy, places, unjudged):
    legacy, approval, definition = RWSetBuilder(), RWSetBuilder(), RWSetBuilder()
    approved = ("_lifecycle", "_implicit_org_Org1MSP", f"namespaces/metadata/{name}#2")
    legacy.add_write("lscc", name if is_legacy else "other", b"v")
    approval.add_read("lscc", name, Height(2, 0) if is_legacy else None)
    approval.add_private_write(*approved, b"v")
    definition.add_hashed_read(*approved, Height(3, 0))
    definition.add_write("_lifecycle", f"namespaces/fields/{name}/Sequence", b"\x08\x02")
    chain.add(endorsed(legacy.serialize(), chaincode="lscc"), flags=[Code.VALID])
    for results in (approval, definition):
        assert chain.add(endorsed(results.serialize(), chaincode="_lifecycle")) == ["VALID"]

    findings, _, count = audited(chain.blocks)

    assert ([finding.where for finding in findings], count) == (places, unjudged)


def test_a_definition_that_depends_on_an_unjudged_approval_names_who_approved(chain):
    approval, definition = RWSetBuilder(), RWSetBuilder()
    approved = ("_lifecycle", "_implicit_org_Org3MSP", f"namespaces/metadata/{CONTRACT}#2")
    approval.add_read(CHAINCODE, "k", None)
    approval.add_private_write(*approved, b"v")
    definition.add_hashed_read(*approved, Height(2, 0))
    definition.add_write("_lifecycle", f"namespaces/fields/{CONTRACT}/Sequence", b"\x08\x02")
    chain.add(endorsed(approval.serialize(), chaincode="_lifecycle", creator=ORG3.admin, endorsers=[ORG3.node]))
    chain.add(endorsed(definition.serialize(), chaincode="_lifecycle", creator=ORG1.admin))

    (finding,), *_ = audited(chain.blocks)

    assert (finding.organisation, finding.where) == ("Org3MSP", "block 3, transaction 0")


@pytest.mark.parametrize("namespace", [CONTRACT, "_lifecycle"])
@pytest.mark.parametrize(("nonce", "flag"), [(None, Code.MVCC_READ_CONFLICT), (NONCE, Code.DUPLICATE_TXID)])
def test_setting_a_keys_policy_is_a_finding_even_in_an_invalid_transaction(chain, namespace, nonce, flag):
    """Peers then reject the block's later writes of that key, so an exporter could pass those off as valid."""
    policy = {"key": "consortium", "entries": [{"name": "VALIDATION_PARAMETER", "value": b"policy"}]}
    stale = {"key": "absent", "version": {"block_num": 1}}
    part = kv_rwset_pb2.KVRWSet(reads=[stale], metadata_writes=[policy]).SerializeToString()
    results = rwset_pb2.TxReadWriteSet(ns_rwset=[{"namespace": namespace, "rwset": part}]).SerializeToString()
    options = {"chaincode": namespace, "creator": ORG3.client, "nonce": nonce}
    transactions = endorsed(b"", **options), endorsed(results, **options), initialising(chain)
    chain.add(*transactions, flags=[Code.VALID, flag, Code.VALID])

    (finding,), *_ = audited(chain.blocks)

    assert (finding.organisation, finding.where) == ("Org3MSP", "block 2, transaction 1")


def test_setting_a_keys_policy_is_a_finding_although_another_namespace_lacks_its_endorsements(chain):
    approval = RWSetBuilder()
    approval.add_private_write("_lifecycle", "_implicit_org_Org3MSP", "k", b"v")
    policy = {"key": "consortium", "entries": [{"name": "VALIDATION_PARAMETER", "value": b"policy"}]}
    results = rwset_pb2.TxReadWriteSet.FromString(approval.serialize())
    results.ns_rwset.add(namespace=CONTRACT, rwset=kv_rwset_pb2.KVRWSet(metadata_writes=[policy]).SerializeToString())
    setting = endorsed(results.SerializeToString(), chaincode=CONTRACT, creator=ORG2.client, endorsers=PEERS)
    chain.add(setting, initialising(chain), flags=[Code.ENDORSEMENT_POLICY_FAILURE, Code.VALID])

    findings, *_ = audited(chain.blocks)

    assert [(finding.organisation, finding.where) for finding in findings] == [("Org2MSP", "block 2, transaction 0")]


def test_an_idemix_organisation_may_do_anything_but_write_our_records(chain):
    def admit(config):
        issuer = msp_config_pb2.IdemixMSPConfig(name="CustomersMSP", ipk=b"key", revocation_pk=b"key", epoch=1)
        group = config.channel_group.groups["Application"].groups["Customers"]
        value = msp_config_pb2.MSPConfig(type=1, config=issuer.SerializeToString())
        group.values["MSP"].value = value.SerializeToString()
        group.mod_policy = group.values["MSP"].mod_policy = "Admins"

    chain.configure(admit)
    customer = SigningIdentity(Identity("CustomersMSP", b"a pseudonym"), ORG3.client.private_key)
    options = {"creator": customer, "endorsers": (*PEERS, ORG3.node)}
    chain.add(foreign(**options), endorsed(b"", chaincode=CONTRACT, **options), flags=[Code.VALID] * 2)
    assert audited(chain.blocks) == ([], {}, 2)

    chain.add(initialising(chain, **options), flags=[Code.BAD_CREATOR_SIGNATURE])
    (finding,), *_ = audited(chain.blocks)
    assert "Idemix identity of CustomersMSP" in finding.message
