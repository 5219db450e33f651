"""`models verify` answers a stranger's file with a verdict, in bounded time and memory."""

import json
import subprocess
import sys
import zipfile
from collections import Counter
from random import Random

import numpy as np
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from hostile_models import COSTLY, Parts, members_with_chains, write_changed
from soaking import SOAKING, times

import fabric_fl as fl
from fabric_fl.cli.support.model_verdict import verdict_text, verdict_value
from fabric_fl.exports.verification import verify_model
from fabric_fl.learning import describe_mlp
from hlf.certificates import certificate_pem

MEASURED = """
import sys, time
from fabric_fl.cli import main
try:
    main(["models", "verify", sys.argv[1]])
finally:
    print(time.process_time(), open("/proc/self/status").read().partition("VmHWM:")[2].split()[0], file=sys.stderr)
"""


def fit(model, job):
    model["a"] += job.data[0]
    return model


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """A true file of each format, by its extension."""
    folder, tied = tmp_path_factory.mktemp("true"), np.ones((2, 2), "f4")
    model = {"a": tied, "b": tied, "bn.running_var": np.ones(2, "f8"), "own": np.ones(1, "f4"), "steps": np.array(7)}
    with fl.local_network(["North", "South", "East"]) as network:
        me = network["North"]
        me.create_task("study", fl.weights_of(model, local="own"), rounds=1)
        result = network.train("study", dict.fromkeys(network, np.ones(40)), model=model, fit=fit)
        me.create_task("described", describe_mlp([3, 1]), rounds=1)
        saved = [result.save(folder / name) for name in ("model.safetensors", "model.npz")]
        saved.append(me.result("described").save(folder / "model.flmodel"))
    return {file.suffix: file for file in saved}


def first_word(path):
    """Do all that the command does with a file, and return how its answer begins."""
    checked = verify_model(path)
    json.dumps(verdict_value(path, checked, is_trusted=False), allow_nan=False)
    return verdict_text(path, checked, is_trusted=False).encode().partition(b":")[0].decode()


@pytest.mark.soak
@pytest.mark.filterwarnings("ignore")  # cryptography warns of some damaged certificates.
@pytest.mark.parametrize("suffix", [".safetensors", ".npz", ".flmodel"])
def test_a_file_that_is_changed_at_random_gets_a_verdict(files, tmp_path, pytestconfig, record_property, suffix):
    seed, count, words = pytestconfig.getoption("hypothesis_seed") or 0, times(300, 70_000), Counter()
    record_property("seed", seed)
    record_property("count", count)

    for trial in range(count):
        write_changed(files[suffix], file := tmp_path / f"model{suffix}", Random(f"{seed} {suffix} {trial}"))
        words[first_word(file)] += 1

    assert words.keys() == {"holds", "DOES NOT HOLD"}


@pytest.mark.parametrize("value", [True, [1], {"a": 1}], ids=repr)
@pytest.mark.parametrize("field", ["id", "data", "model.kind", "model.loss", "model.architecture"])
def test_an_archive_does_not_hold_if_a_text_of_its_task_is_no_text(files, tmp_path, field, value):
    with (
        zipfile.ZipFile(files[".flmodel"]) as true,
        zipfile.ZipFile(file := tmp_path / "model.flmodel", "w") as changed,
    ):
        about, (parent, _, name) = json.loads(true.read("task.json")), field.rpartition(".")
        about["task"].get(parent, about["task"])[name] = value
        changed.comment = true.comment
        for member in true.namelist():
            changed.writestr(member, json.dumps(about) if member == "task.json" else true.read(member))

    assert "its task.json" in verdict_text(file, verify_model(file), is_trusted=False)
    assert first_word(file) == "DOES NOT HOLD"


@pytest.mark.parametrize("value", [[], [1], "", 1, None], ids=repr)
def test_a_signed_record_gets_a_verdict_whatever_one_of_its_fields_is(files, tmp_path, value):
    parts = Parts.read(files[".npz"])
    answer = parts.answer

    for field in answer["model"]:
        parts.sign(answer | {"model": answer["model"] | {field: value}})
        assert first_word(parts.write(tmp_path / "model.npz")) in ("holds", "DOES NOT HOLD")


@pytest.mark.soak
@pytest.mark.parametrize("name", COSTLY)
def test_a_file_at_the_limits_takes_at_most_5_seconds_and_500_mb(files, tmp_path, record_property, name):
    suffix, fill = COSTLY[name]
    fill(parts := Parts.read(files[suffix]), 1 if SOAKING else 0.01)
    file = parts.write(tmp_path / f"model{suffix}")
    record_property("count", 1)

    failure = verify_model(file).failure

    assert not any(word in failure for word in ("at most", "more than", "longer than", "damaged")), failure[:300]
    if SOAKING:
        done = subprocess.run([sys.executable, "-c", MEASURED, file], capture_output=True, text=True, check=False)
        seconds, kilobytes = map(float, done.stderr.split()[-2:])
        record_property("processor_seconds", round(seconds, 1))
        record_property("megabytes", round(kilobytes * 1024 / 1e6))
        assert (seconds <= 5, kilobytes * 1024 <= 500e6) == (True, True), (seconds, kilobytes)


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        (lambda p: p.sign(members=members_with_chains(251, 1)), "251 members, and may have at most 250"),
        (lambda p: p.sign(members=members_with_chains(1, 11)), "11 certificates of one member"),
        (lambda p: p.sign(members=members_with_chains(84, 3)), "252 certificates"),
        (lambda p: p.proof["receipt"].update(endorsements=[["", ""]] * 251), "251 signatures"),
        (lambda p: p.sign(p.answer | {"more": "x" * 500_000}), "bytes in the peers' response"),
        (lambda p: p.proof["receipt"].update(proposal="AAAA" * 700_000), "bytes, and may have at most 2,000,000"),
        (lambda p: p.proof.update(more="x" * 2**23), "the proof is longer than"),
        (lambda p: p.proof.update(more=[0] * 400_000), "more than 400,000 values"),
        (lambda p: p.label.update(more="x" * 12_000_000), "more than 12,000,000 bytes"),
        (lambda p: p.header.update({at: {"data_offsets": [0, 0]} for at in range(30_000)}), "than 30,000 arrays"),
        (lambda p: p.header.update(again=p.header["a"]), "overlap"),
    ],
)
def test_a_file_beyond_a_limit_is_rejected(files, tmp_path, change, complaint):
    change(parts := Parts.read(files[".safetensors"]))

    assert complaint in verify_model(parts.write(tmp_path / "model.safetensors")).failure


def test_an_archive_with_a_long_list_of_contents_is_rejected(tmp_path):
    with zipfile.ZipFile(tmp_path / "model.npz", "w") as archive:
        for number in range(40):
            archive.writestr(f"{number:050000}", b"")

    assert "list of contents is longer than 2,000,000 bytes" in verify_model(tmp_path / "model.npz").failure


@pytest.mark.parametrize(
    ("exponent", "bits", "is_supported"), [(65537, 4096, True), (65537, 16384, False), (2**32 + 1, 2048, False)]
)
def test_a_root_whose_signatures_are_slow_to_check_is_rejected(files, tmp_path, exponent, bits, is_supported):
    parts = Parts.read(files[".npz"])
    roots = parts.proof["receipt"]["roots"]
    root = x509.load_pem_x509_certificate(roots["Org1MSP"].encode())
    key = rsa.RSAPublicNumbers(exponent, 2**bits - 1).public_key()
    builder = x509.CertificateBuilder(root.subject, root.subject, key, 1, extensions=list(root.extensions))
    builder = builder.not_valid_before(root.not_valid_before_utc).not_valid_after(root.not_valid_after_utc)
    roots["Org1MSP"] += certificate_pem(builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())).decode()

    failure = verify_model(parts.write(tmp_path / "model.npz")).failure

    assert failure == ("" if is_supported else "a certificate in the receipt has an unsupported kind or size of key")
