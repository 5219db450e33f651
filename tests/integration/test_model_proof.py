"""A saved model carries a proof, which `fabric-fl models verify` checks without a network."""

import gc
import hashlib
import json
import pickle
import random
import re
import threading
import zipfile
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.serialization import Encoding
from devnet_ledgers import organizations
from drawn_msps import authority, issue
from fabric_protos.common import common_pb2
from fabric_protos.gateway import gateway_pb2
from fabric_protos.peer import proposal_pb2
from model_changes import Saved
from safetensors import safe_open
from safetensors.numpy import load_file, save_file
from specifications import specification
from studies import schema

import fabric_fl as fl
from fabric_fl.aggregation import ModelBlob, Tensors, digest, encode
from fabric_fl.cli import main
from fabric_fl.data import DataSpec
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.exports.model_file import ModelFile
from fabric_fl.exports.proof import Proof
from fabric_fl.exports.verification import verify_model
from fabric_fl.learning import Export, SavedModel, describe_mlp
from fabric_fl.learning.models import array_files
from fabric_fl.learning.registry import KINDS
from fabric_fl.ledger import FLLedger, receipts
from fabric_fl.ledger.receipts import ReceiptError
from fabric_fl.sdk.host import Host
from hlf import protoutil
from hlf.gateway import EndorseError, connect
from hlf.gateway.proposal import Proposal
from hlf.identity import Identity, SigningIdentity
from hlf.profile import ConnectionProfile

PAGE = (Path(__file__).parents[2] / "docs/audit/model-files.md").read_text()
NAMES = ["North", "South", "East"]
MODEL = {"query": np.zeros((2, 3), "f4"), "value": np.ones((2, 3), "f4"), "the bias": np.zeros((), "f4")}
DATA = {name: np.full(40, place + 1.0) for place, name in enumerate(NAMES)}
PROOF = "fabric-fl.proof"
LOADERS = {".safetensors": load_file, ".npz": lambda path: dict(np.load(path))}


def fit(model, job):
    return {name: array + np.float32(job.data.mean() * job.config["rate"]) for name, array in model.items()}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES) as started:
        yield started


@pytest.fixture(scope="module")
def results(network):
    for task, rate in (("unpublished", 2), ("study", 1)):
        network["North"].create_task(task, fl.weights_of(MODEL), rounds=2, config={"rate": rate})
    return {task: network.train(task, DATA, model=MODEL, fit=fit) for task in ("unpublished", "study")}


@pytest.fixture
def saved(results, tmp_path):
    return results["study"].save(tmp_path / "study.safetensors")


def run(*words):
    return CliRunner().invoke(main, list(map(str, words)))


def label_of(path):
    with safe_open(path, "np") as file:
        return file.metadata()


def rewritten(path, arrays=None, **label):
    """Save the file again with the library safetensors, with other arrays or another proof."""
    save_file(load_file(path) if arrays is None else arrays, path, label_of(path) | label)
    return path


def with_receipt(path, **changes):
    proof = Proof.from_text(label_of(path)[PROOF])
    return rewritten(path, **{PROOF: replace(proof, receipt=replace(proof.receipt, **changes)).to_text()})


def receipt_of(path):
    return Proof.from_text(label_of(path)[PROOF]).receipt


def failure(path, *options):
    done = run("models", "verify", path, *options)
    assert (done.exit_code, done.stdout[:14]) == (1, "DOES NOT HOLD:"), done.output
    return done.stdout


def roots_of(network, folder, names=NAMES):
    folder.mkdir()
    for name in names:
        (root,) = (network[name].profile / "msp" / "cacerts").iterdir()
        (folder / f"{name}.pem").write_bytes(root.read_bytes())
    return folder


def test_the_pages_program_saves_after_its_network_has_ended_and_prints_what_the_page_says(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    program, command, shown = re.findall(r"^```\w+\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)

    exec(program, {})

    assert re.fullmatch(re.escape(shown).replace("…", ".+"), run(*command.split()[1:]).stdout)
    assert load_file("study.safetensors")["w"].tolist() == [4, 4, 4]  # two rounds of the mean of 1, 2 and 3


@pytest.mark.parametrize("suffix", LOADERS)
def test_an_export_loads_verifies_and_has_the_printed_checksum(network, results, tmp_path, suffix):
    file = tmp_path / f"model{suffix}"

    done = run("models", "export", "study", "--out", file, "--profile", network["East"].profile)

    assert done.stdout == f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file}\n"
    loaded = LOADERS[suffix](file)
    assert {name: array.max() for name, array in loaded.items()} == {
        "query": 4,
        "value": 5,
        "the_bias": 4,
    }
    verdict = json.loads(run("models", "verify", file, "--task", "study", "--json").stdout)
    record = network["East"].ledger.model("study", 2)
    assert (verdict["holds"], verdict["model"], verdict["digest"]) == (True, 2, record.digest)
    assert (verdict["attested_by"], verdict["not_covered"]) == (list(record.attested_by), [])
    assert list(tmp_path.iterdir()) == [file]


def test_the_proof_is_small_writes_nothing_and_holds_nothing_of_other_tasks(network, saved):
    profile = ConnectionProfile.load(network["North"].profile)
    with connect(profile) as gateway:
        height = gateway.network("fl").height()
        receipt = network["North"].ledger.receipt("study", 2)
        assert gateway.network("fl").height() == height

    assert saved.stat().st_size < 12_000
    assert b"unpublished" not in saved.read_bytes() + receipt.proposal + receipt.response


def test_a_pickled_result_saves_with_the_users_own_names(results, tmp_path):
    file = pickle.loads(pickle.dumps(results["study"])).save(tmp_path / "copy.npz")

    assert verify_model(file).covered == tuple(MODEL)


def test_any_model_can_be_saved_and_the_initial_one_is_attested_by_no_validator(network, results, tmp_path):
    file = network["South"].save(network["South"].model("study", 0), tmp_path / "first.npz")

    assert "Attested by: no validator; it is the initial model" in run("models", "verify", file).stdout


def warnings_of(path, *options):
    return json.loads(run("models", "verify", path, "--json", *options).stdout)["warnings"]


def test_a_common_model_has_its_trainers_its_date_and_no_warning(results, tmp_path):
    before = datetime.now(UTC).replace(microsecond=0)

    verdict = json.loads(run("models", "verify", results["study"].save(tmp_path / "model.npz"), "--json").stdout)

    assert (verdict["trained_by"], verdict["warnings"]) == (["Org1MSP", "Org2MSP", "Org3MSP"], [])
    assert before <= datetime.fromisoformat(verdict["date"]) <= datetime.now(UTC)


def test_a_model_that_one_member_has_made_alone_gets_a_warning(network, tmp_path):
    east = network["East"]
    east.create_task(
        "alone", fl.weights_of(MODEL), rounds=1, config={"rate": 1}, trainers=["East"], validators=["East"]
    )

    file = east.train("alone", DATA["East"], model=MODEL, fit=fit).save(tmp_path / "model.npz")

    assert warnings_of(file) == ["only 1 of 3 members attested this model, which is no majority."]
    assert "without the others" in warnings_of(east.save(east.model("alone", 0), file))[0]


def test_the_members_warnings_travel_without_the_earlier_task_or_the_reason(network, tmp_path):
    north, x, file = network["North"], np.linspace(0, 1, 40), tmp_path / "model.safetensors"
    network.declare("care", dict.fromkeys(NAMES, (x[:, None], x)))
    north.create_task("earlier", fl.weights_of(MODEL), rounds=1, config={"rate": 1}, purpose="care", masking=False)
    network.train("earlier", dict.fromkeys(NAMES, x), model=MODEL, fit=fit)
    assert run("task", "next", "earlier", "later", "--without", "East", "--profile", north.profile).exit_code == 0
    result = network.train("later", dict.fromkeys(NAMES[:2], x), model=MODEL, fit=fit)
    assert warnings_of(result.save(file)) == []

    network["East"].ledger.revoke("care", 1)
    run("task", "withdraw", "later", "--reason", "Swapped labels.", "--profile", north.profile)

    exported = tmp_path / "model.npz"
    run("models", "export", "later", "--out", exported, "--profile", north.profile)
    for each in (result.save(file), north.save(result.committed, tmp_path / "best.npz"), exported):
        assert warnings_of(each)[:2] == [
            "do not use this result: the task's creator has withdrawn it.",
            "the model was trained on data that Org3MSP later revoked.",
        ]
    assert not re.search(b"earlier|Swapped", file.read_bytes() + receipt_of(file).proposal + receipt_of(file).response)


def test_a_result_that_a_correction_has_replaced_gets_a_warning_without_its_name(network, tmp_path):
    me, file = network["North"], tmp_path / "model.safetensors"
    me.create_task("mistaken", fl.weights_of(MODEL), rounds=1)
    assert "do not use" not in warnings_of(me.save(me.latest("mistaken"), file))[0]

    columns = schema("{columns: [{name: sex, kind: yes-no}, {name: relapse, kind: yes-no}], target: relapse}")
    terms = DataSpec(columns, plan=AnalysisPlan("What is associated with relapse?", replaces="mistaken"))
    me.ledger.create_task(specification(id="second-attempt", data=terms.to_text()))

    me.save(me.latest("mistaken"), file)
    assert warnings_of(file)[0] == "do not use this result: the task's creator has replaced it with a correction."
    assert b"second-attempt" not in file.read_bytes() + receipt_of(file).response


def test_a_proof_needs_the_tasks_own_architecture(saved):
    proof = Proof.from_text(label_of(saved)[PROOF])

    for text in ("", '{"listing":[[3,"extra","other",""]]}'):
        assert "another architecture" in failure(
            rewritten(saved, **{PROOF: replace(proof, architecture=text).to_text()})
        )


def test_a_renamed_array_gets_a_warning_in_a_file_and_fails_in_a_folder(saved):
    arrays = load_file(saved)
    arrays["the_bias"] = arrays.pop("the bias")

    assert warnings_of(rewritten(saved, arrays))[0].endswith("a loader may pass them over: the_bias")
    assert "the_bias has another name" in failure(saved.rename(saved.with_stem("model")).parent)


def test_a_proofs_own_listing_excuses_no_other_name_or_further_weight(network, tmp_path):
    me = network["North"]
    me.create_task("plain", fl.weights_of({"the_bias": np.ones(1, "f4")}), rounds=1)
    file = me.save(me.latest("plain"), tmp_path / "model.safetensors")
    listing = ((0, "the bias", "sent", "the_bias"), (1, "extra", "other", ""))
    label = {PROOF: replace(Proof.from_text(label_of(file)[PROOF]), listing=listing).to_text()}
    renamed = {"the bias": np.ones(1, "f4")}

    assert verify_model(rewritten(file, renamed, **label)).coverage.renamed == ("the bias",)
    assert "extra is no part" in failure(rewritten(file, renamed | {"extra": np.ones(1, "f4")}))


@pytest.mark.parametrize("rival", ["adapter_model.bin", "model.safetensors.index.json", "pytorch_model.bin"])
def test_a_folder_with_further_weights_fails(saved, rival):
    folder = saved.rename(saved.with_stem("model")).parent
    (folder / "training_args.bin").touch()
    assert verify_model(folder).others == ("training_args.bin",)

    (folder / rival).touch()

    assert f"it also has {rival}" in failure(folder)


def test_a_folder_whose_model_is_named_as_an_adapter_fails(saved):
    rewritten(saved, {f"base_model.model.{name}": array for name, array in load_file(saved).items()})

    assert "it lacks adapter_config.json" in failure(saved.rename(saved.with_stem("adapter_model")).parent)


def test_one_changed_bit_fails(saved):
    arrays = load_file(saved)
    arrays["value"][1, 2] = np.nextafter(arrays["value"][1, 2], np.float32(9))

    assert "other values" in failure(rewritten(saved, arrays))


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        (lambda a: a | {"query": a["value"], "value": a["query"]}, "other values"),
        (lambda a: a | {"query": a["query"].reshape(3, 2)}, "another type or shape"),
        (lambda a: a | {"query": a["query"].view("i4")}, "another type or shape"),
        (lambda a: a | {"query": a["query"].astype("f8") + 1e-12}, "another type or shape"),
        (lambda a: {name: a[name] for name in ("query", "the bias")}, "lacks the committed array value"),
        (lambda a: {name.replace("value", "value:0"): a[name] for name in a}, "lacks the committed array value"),
        (lambda a: a | {"extra": a["query"]}, "extra is no part of the task's model"),
        (lambda a: a | {"the_bias": a["the bias"]}, "could be taken for a committed one"),
        (lambda a: a | {"000:query": a["query"]}, "could be taken for a committed one"),
    ],
)
def test_swapped_reshaped_missing_or_ambiguous_arrays_fail(saved, change, complaint):
    assert complaint in failure(rewritten(saved, change(load_file(saved))))


def test_an_npz_file_fails_if_loading_by_position_would_swap_its_arrays(results, tmp_path):
    file = results["study"].save(tmp_path / "model.npz")
    with zipfile.ZipFile(file) as archive:
        comment, (query, value, bias) = archive.comment, [(name, archive.read(name)) for name in archive.namelist()]
    with zipfile.ZipFile(file, "w") as archive:
        archive.comment = comment
        for name, content in (value, query, bias):
            archive.writestr(name, content)

    assert "in another order" in failure(file)


def test_a_model_with_its_arrays_in_another_order_is_saved_in_the_committed_one(network, tmp_path):
    network["North"].create_task("reversed", fl.weights_of(MODEL), rounds=1, config={"rate": 1}, trainers=["North"])
    result = network.train("reversed", {"North": DATA["North"]}, model=dict(reversed(MODEL.items())), fit=fit)

    file = result.save(tmp_path / "model.npz")

    assert verify_model(file).covered == tuple(MODEL)
    assert [array.max() for array in LOADERS[".npz"](file).values()] == [1, 2, 1]


def test_a_model_of_another_task_fails(results, saved, tmp_path):
    other = results["unpublished"].save(tmp_path / "other.safetensors")

    assert "a model of the task unpublished, not study" in failure(other, "--task", "study")
    assert "other values" in failure(rewritten(saved, load_file(other)))
    assert "its label names another" in failure(rewritten(other, **{"fabric-fl.task": "study"}))


def test_added_arrays_are_named_and_cannot_control_the_terminal(saved):
    done = run("models", "verify", rewritten(saved, load_file(saved) | {"head\x1b[2J\n": np.ones(2, "i8")}))

    assert done.exit_code == 0
    assert "in 3 of its 4 arrays." in done.stdout
    assert "NOT CHECKED, and can change what the model computes: head\\x1b[2J\\n\n" in done.stdout


def test_a_changed_record_or_a_repeated_signer_is_no_majority(saved):
    receipt = receipt_of(saved)

    assert "1 of 3 members" in failure(with_receipt(saved, endorsements=receipt.endorsements[:1] * 3))
    renamed = receipt.response.replace(b'"study"', b'"other"')
    assert "0 of 3 members" in failure(with_receipt(saved, response=renamed, endorsements=receipt.endorsements))


def test_signatures_of_clients_do_not_count(network, saved):
    signers = [ConnectionProfile.load(me.profile).identity for me in network.values()]
    signed = [protoutil.endorse(receipt_of(saved).response, signer) for signer in signers]

    forged = with_receipt(saved, endorsements=tuple((each.endorser, each.signature) for each in signed))

    assert "0 of 3 members" in failure(forged)


def signed_under(saved, *chains):
    """Return a file that Org1MSP and the following members have signed, each under a chain of CAs, root first."""
    members, signed = {f"Org{number}MSP": chain for number, chain in enumerate(chains, 1)}, []
    for msp_id, chain in members.items():
        peer = issue(chain[-1], "peer", ("peer",))
        signer = SigningIdentity(Identity(msp_id, peer.pem), peer.key)
        signed.append(protoutil.endorse(receipt_of(saved).response, signer))
    return with_receipt(
        saved,
        roots={msp_id: chain[0].pem.decode() for msp_id, chain in members.items()},
        intermediates={msp_id: "".join(ca.pem.decode() for ca in chain[1:]) for msp_id, chain in members.items()},
        endorsements=tuple((each.endorser, each.signature) for each in signed),
    )


def test_members_under_one_root_count_by_their_own_cas(saved):
    root = authority(None, "root")
    common = authority(root, "common")
    own = [authority(common, name) for name in NAMES]
    file = signed_under(saved, *([root, common, ca, authority(ca, "issuing")] for ca in own))
    certificates = [ca.certificate for ca in own]

    for given in (None, certificates):
        assert list(verify_model(file, given).endorsed.signers.values()) == certificates
    assert root.certificate not in verify_model(file).roots["Org1MSP"]
    assert "give each member's own intermediate CA" in verify_model(file, [root.certificate]).failure


def test_one_member_under_a_shared_root_cannot_count_as_several(saved):
    root = authority(None, "root")  # of a parent company, which is a member too
    own, other = authority(root, "own"), authority(root, "other")
    reissued = authority(root, "own", key=own.key)
    given = [ca.certificate for ca in (root, own, other)]

    for chains in (
        [[root, own, authority(own, name)] for name in NAMES],
        [[own], [root, own]],
        [[root, own], [root, reissued, authority(reissued, "below")]],
    ):
        assert "no majority" in verify_model(signed_under(saved, *chains), given).failure
    assert "1 of 2 members" in verify_model(signed_under(saved, [root, own], [root, reissued])).failure


def test_one_root_under_several_msp_ids_is_one_signer(saved):
    receipt, (org1, *_) = receipt_of(saved), organizations()
    root = org1.ca.certificate.public_bytes(Encoding.PEM).decode()
    peers = [replace(org1.node, identity=replace(org1.node.identity, msp_id=msp_id)) for msp_id in receipt.roots]
    signed = [protoutil.endorse(receipt.response, peer) for peer in peers]

    forged = with_receipt(
        saved,
        roots=dict.fromkeys(receipt.roots, root),
        endorsements=tuple((each.endorser, each.signature) for each in signed),
    )

    assert "1 of 3 members" in failure(forged)


def test_the_answer_to_another_query_is_no_receipt(network, saved):
    genuine = receipt_of(saved).proposal
    with connect(ConnectionProfile.load(network["North"].profile)) as gateway:
        query = gateway.network("fl").contract("fl").new_proposal("models:Latest", "study")
        answers = list(receipts._ask_each(query, receipt_of(saved).roots)[0].values())
    signed = tuple((each.endorser, each.signature) for answer in answers for each in answer.endorsements)

    for proposal in (genuine, gateway_pb2.ProposedTransaction.FromString(query.get_bytes()).proposal.proposal_bytes):
        forged = with_receipt(saved, proposal=proposal, response=answers[0].response_payload_bytes, endorsements=signed)
        assert "something other than a model's record" in failure(forged)


@pytest.mark.parametrize("peers_read", ["the last name", "the first name"])
def test_a_query_with_a_second_channels_name_between_its_headers_is_no_receipt(network, saved, peers_read):
    query = protoutil.unpack_proposal(receipt_of(saved).proposal)
    named = common_pb2.ChannelHeader.FromString(query.header.channel_header)
    named.channel_id, second = ("production", "fl") if peers_read == "the last name" else ("fl", "production")
    first, between = named.SerializeToString(), common_pb2.ChannelHeader(channel_id=second).SerializeToString()
    signer = query.header.signature_header
    headers = [
        common_pb2.Header(channel_header=first + between, signature_header=signer),
        common_pb2.Header(channel_header=first, signature_header=between + signer),
    ]
    sent, shown = (
        proposal_pb2.Proposal(header=header.SerializeToString(), payload=query.proposal.payload).SerializeToString()
        for header in (headers if peers_read == "the last name" else reversed(headers))
    )
    proposed = gateway_pb2.ProposedTransaction(transaction_id=query.tx_id, proposal={"proposal_bytes": sent})
    with connect(ConnectionProfile.load(network["North"].profile)) as gateway:
        answers = receipts._ask_each(gateway.new_proposal(proposed.SerializeToString()), receipt_of(saved).roots)[0]
    signed = tuple((each.endorser, each.signature) for answer in answers.values() for each in answer.endorsements)
    (response,) = {answer.response_payload_bytes for answer in answers.values()}

    forged = with_receipt(saved, proposal=shown, response=response, endorsements=signed)

    assert protoutil.unpack_proposal(shown).channel_id == "production"
    assert protoutil.unpack_proposal(shown).hash in response
    assert "something other than a model's record" in failure(forged)


def test_given_roots_are_confirmed(network, saved, tmp_path):
    done = run("models", "verify", saved, "--roots", roots_of(network, tmp_path / "all"))

    assert (done.exit_code, "unconfirmed" in done.stdout, "may have left" in done.stdout) == (0, False, False)


def test_a_member_without_a_given_root_is_named_and_not_counted(network, saved, tmp_path):
    signers = list(receipt_of(saved).check().signers)[:2]  # A third peer may have been too slow.
    staying = [name for name in NAMES if network[name].msp_id in signers]
    (left,) = {me.msp_id for me in network.values()} - set(signers)
    roots = roots_of(network, tmp_path / "two", staying)

    verdict = json.loads(run("models", "verify", saved, "--roots", roots, "--json").stdout)

    assert (verdict["holds"], verdict["signed_by"], verdict["members_without_root"]) == (True, signers, [left])
    assert f"{left}, which may have left" in run("models", "verify", saved, "--roots", roots).stdout
    assert "are not among those" in failure(saved, "--roots", roots_of(network, tmp_path / "one", staying[:1]))


def test_a_file_holds_after_a_member_was_replaced_but_not_once_its_signers_are_a_minority(saved):
    staying, joined = list(receipt_of(saved).check().signers.values())[:2], [o.ca.certificate for o in organizations()]

    assert verify_model(saved, [*staying, joined[0]]).failure == ""
    assert "If members have joined since" in verify_model(saved, [*staying, *joined[:2]]).failure


def test_a_signer_is_not_confirmed_by_another_root_that_the_receipt_lists_for_its_member(network, saved, tmp_path):
    receipt, roots, strangers = receipt_of(saved), roots_of(network, tmp_path / "all"), organizations()[:3]
    signed = [protoutil.endorse(receipt.response, each.node) for each in strangers]
    own = {each.msp_id: each.ca.certificate.public_bytes(Encoding.PEM).decode() for each in strangers}

    forged = with_receipt(
        saved,
        roots={msp_id: pem + own[msp_id] for msp_id, pem in receipt.roots.items()},
        endorsements=tuple((each.endorser, each.signature) for each in signed),
    )

    assert "Org1MSP, Org2MSP and Org3MSP are not among those" in failure(forged, "--roots", roots)


def test_a_member_that_leaves_out_the_others_is_no_majority_of_the_given_roots(network, saved, tmp_path):
    receipt = receipt_of(saved)
    first = next(iter(receipt.check().signers))

    alone = with_receipt(saved, roots={first: receipt.roots[first]})

    assert "only 1 of the 3 root certificates" in failure(alone, "--roots", roots_of(network, tmp_path / "all"))


def without_peers(monkeypatch, *silent):
    endorse = Proposal.endorse

    def endorse_unless_silent(self, *, timeout=None, organizations=()):
        if set(organizations) & set(silent):
            raise EndorseError("the peer does not answer")
        return endorse(self, timeout=timeout, organizations=organizations)

    monkeypatch.setattr(Proposal, "endorse", endorse_unless_silent)
    monkeypatch.setattr(receipts, "_PATIENCE_S", 1e6)  # It is only for peers that lag behind.


def test_a_majority_of_peers_is_enough(network, results, tmp_path, monkeypatch):
    without_peers(monkeypatch, "Org2MSP")

    file = network["North"].result("study").save(tmp_path / "model.npz")

    assert list(verify_model(file).endorsed.signers) == ["Org1MSP", "Org3MSP"]


def test_without_a_majority_the_model_is_written_with_a_warning(network, results, tmp_path, monkeypatch, caplog):
    without_peers(monkeypatch, "Org2MSP", "Org3MSP")

    file = network["North"].result("study").save(tmp_path / "model.safetensors")

    assert "no proof, because the peers of only 1 of 3 members have signed its record. Export the" in caplog.text
    assert label_of(file)["fabric-fl.digest"] == results["study"].digest
    assert "carries no proof" in failure(file)


def test_a_peer_that_lags_behind_is_asked_again(network, results, monkeypatch):
    endorse, lagging = Proposal.endorse, {"Org2MSP", "Org3MSP"}
    with connect(ConnectionProfile.load(network["North"].profile)) as gateway:
        too_new = gateway.network("fl").contract("fl").new_proposal("models:Read", "study", "3")

        def refuse_once(self, *, timeout=None, organizations=()):
            is_lagging = organizations[0] in lagging
            lagging.discard(organizations[0])
            return endorse(too_new if is_lagging else self, timeout=timeout, organizations=organizations)

        monkeypatch.setattr(Proposal, "endorse", refuse_once)
        monkeypatch.setattr(receipts, "_PATIENCE_S", 60)

        assert network["North"].ledger.receipt("study", 2).check().model.j == 2


def test_peers_are_asked_once_and_only_for_a_result_that_outlives_its_connection(
    network, results, tmp_path, monkeypatch
):
    asked, receipt = [], FLLedger.receipt
    monkeypatch.setattr(FLLedger, "receipt", lambda self, *model: asked.append(model) or receipt(self, *model))

    with fl.connect(network["East"].profile, host=Host(receipt_timeout=60)) as me:
        me.result("unpublished")
        kept = [me.result("study"), me.result("study")]
        gc.collect()
        assert asked == []

    assert [verify_model(result.save(tmp_path / "model.npz")).failure for result in kept] == ["", ""]
    assert asked == [("study", 2)]


def test_silent_peers_do_not_keep_a_connection_from_closing(network, results, tmp_path, monkeypatch, caplog):
    released = threading.Event()

    def hang(*_, **__):
        released.wait()
        raise EndorseError("the peer does not answer")

    monkeypatch.setattr(Proposal, "endorse", hang)
    try:
        with fl.connect(network["East"].profile, host=Host(receipt_timeout=0.1)) as me:
            result = me.result("study")
        file = result.save(tmp_path / "model.npz")
    finally:
        released.set()

    assert "model.npz carries no proof, because" in caplog.text
    assert LOADERS[".npz"](file)["value"].max() == 5


def test_a_variance_that_is_saved_as_zero_verifies_but_no_other_value_does(results, saved):
    def file_with(values):
        return ModelFile({"bn.running_var": lambda: np.float32(values)}, {})

    model = ModelBlob(Tensors.in_order([("bn.running_var", np.float32([1, -1e-7, -0.0]))]))
    committed = digest(encode(model))
    made = Proof.of(replace(results["study"].committed, weights=model), receipt_of(saved), None)
    proof = Proof.from_text(made.to_text())

    assert proof.covered(file_with([1, 0, 0]), committed) == ["bn.running_var"]
    hiding = replace(proof, negatives={"000:bn.running_var": [(0, 1.0), *proof.negatives["000:bn.running_var"]]})
    for each, values in ((proof, [1, 5, 0]), (hiding, [0, 0, 0])):
        with pytest.raises(ReceiptError, match="other values"):
            each.covered(file_with(values), committed)


def test_local_arrays_and_counters_are_saved_in_order_with_a_warning_and_are_not_covered(network, tmp_path, caplog):
    model = [np.zeros(2, "f4"), np.array(7), np.zeros(2, "f4"), np.zeros(2, "f8")]
    network["North"].create_task("local", fl.weights_of(model, local="2"), rounds=1)
    step = lambda own, job: [own[0] + 1, own[1], own[2] + np.float32(job.data[0]), own[3] + 2]  # noqa: E731

    file = network.train("local", DATA, model=model, fit=step).save(tmp_path / "model.npz")

    with np.load(file) as arrays:
        assert [array.tolist() for array in arrays.values()] == [[1, 1], 7, [1, 1], [2, 2]]
    assert verify_model(file).uncovered == ("1", "2")
    assert "includes your organisation's local arrays" in caplog.text


def test_a_proof_that_is_too_long_for_an_archive_goes_beside_it(network, tmp_path, caplog):
    model = {f"{'layer' * 30}{place}": np.zeros(1, "f4") for place in range(500)}
    me = network["North"]
    me.create_task("long", fl.weights_of(model), rounds=1)

    file = me.save(me.latest("long"), tmp_path / "long.npz")

    assert "Pass on both files" in caplog.text
    assert len(verify_model(file).covered) == 500
    (tmp_path / "long.npz.proof.json").unlink()
    assert "carries no proof" in failure(file)


@pytest.mark.parametrize("suffix", LOADERS)
def test_a_proof_that_a_recipient_would_reject_as_too_large_is_left_out(results, tmp_path, monkeypatch, caplog, suffix):
    monkeypatch.setattr(array_files, "MAX_HEADER_BYTES", 1000)

    file = results["study"].save(tmp_path / f"model{suffix}")

    assert "carries no proof, because the model has too many arrays" in caplog.text
    assert "carries no proof" in failure(file)


def test_another_packages_file_keeps_its_bytes_and_gets_its_proof_beside_it(network, results, tmp_path, monkeypatch):
    def write(place, _task, _number, model, _state):
        place.write_bytes(encode(model))

    monkeypatch.setattr(KINDS["weights"], "exports", {"arrays": Export(write, ".safetensors")})
    file = tmp_path / "model.safetensors"

    done = run("models", "export", "study", "--out", file, "--profile", network["East"].profile)

    assert done.stdout == f"{results['study'].digest}  {file}\n"
    assert verify_model(file).covered == ("000:query", "001:value", "002:the_bias")


def test_a_described_model_verifies_as_flmodel_only_with_its_own_description(network, tmp_path):
    me = network["North"]
    me.create_task("described", describe_mlp([3, 1]), rounds=1)

    file = me.result("described").save(tmp_path / "model.flmodel")

    assert SavedModel.load(file).task.id == "described"
    assert (verify_model(file).failure, verify_model(file).others) == ("", ())
    changed = Saved(file)
    changed.files["task.json"] = changed.files["task.json"].replace(b"binary_crossentropy", b"mean_squared_error")
    changed.write(file)
    assert "its task.json describes another model" in failure(file)


@pytest.mark.parametrize("name", ["model.pt", "model.keras", "folder"])
def test_a_wrong_extension_gets_the_tasks_formats_and_writes_nothing(network, results, tmp_path, name):
    done = run("models", "export", "study", "--out", tmp_path / name, "--profile", network["East"].profile)
    with pytest.raises(fl.FabricFLError, match="cannot be saved as") as refused:
        results["study"].save(tmp_path / name)

    assert "ends in .safetensors or .npz" in done.stderr
    assert refused.value.remedy == "Choose a name that ends in .safetensors or .npz."
    assert list(tmp_path.iterdir()) == []


def test_a_format_that_cannot_be_checked_is_no_failed_check(tmp_path):
    (tmp_path / "model.pt").write_bytes(b"")

    done = run("models", "verify", tmp_path / "model.pt")

    assert (done.exit_code, "FL-MODEL-UNCHECKABLE" in done.stderr) == (4, True)


class Touches:
    """An object that creates a file when it is unpickled."""

    def __init__(self, path):
        self.path = path

    def __reduce__(self):
        return Path.touch, (self.path,)


def test_a_pickle_in_an_archive_is_not_loaded(results, tmp_path):
    file = results["study"].save(tmp_path / "model.npz")
    with zipfile.ZipFile(file) as archive:
        comment = archive.comment
    np.savez(file, **MODEL | {"query": np.array([Touches(tmp_path / "ran")])})
    with zipfile.ZipFile(file, "a") as archive:
        archive.comment = comment

    assert "damaged" in failure(file)
    assert not (tmp_path / "ran").exists()


@pytest.mark.filterwarnings("ignore")  # cryptography and numpy warn of some damaged input before they reject it.
@pytest.mark.parametrize("suffix", LOADERS)
def test_a_damaged_file_gets_a_verdict_and_never_holds_with_other_values(results, tmp_path, suffix):
    file = results["study"].save(tmp_path / f"model{suffix}")
    whole, draw = file.read_bytes(), random.Random(0)

    for trial in range(300):
        at = draw.randrange(len(whole)) if trial % 2 else draw.randrange(-400, 700)
        file.write_bytes(whole[:at] if trial % 10 == 0 else whole[:at] + draw.randbytes(1) + whole[at:][1:])
        if not verify_model(file).failure:
            assert sorted(array.sum() for array in LOADERS[suffix](file).values()) == [4, 24, 30]
