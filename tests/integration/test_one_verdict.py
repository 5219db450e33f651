"""`audit`, `audit verify`, their JSON, the page Proof and the closing report say the same about each kind of task."""

import hashlib
import html
import json
import os
import re
from typing import NamedTuple

import numpy as np
import pytest
from click.testing import CliRunner
from coordinator_command import serving
from served_pages import RunningPages
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.aggregation import Tensors, UpdateBlob, UpdateHeader, encode
from fabric_fl.blobs import BlobStore
from fabric_fl.cli import main
from fl_chaincode import hashes
from hlf.profile import ConnectionProfile

DATA = np.arange(120, dtype=np.float32).reshape(40, 3), np.arange(40) % 2
MSP_ID = "Org1MSP"


class Expected(NamedTuple):
    statuses: tuple[int, int]  # of `audit` and `audit verify`
    outcome: str
    recomputed: list[int]
    gaps: dict[int, str]
    fact: str


TASKS = {
    "sound": Expected((0, 0), "identical", [1, 2], {}, "sound holds: 2 of 2 committed rounds were recomputed"),
    "running": Expected((0, 0), "identical", [1], {}, "The task had not ended"),
    "freed": Expected((3, 0), "not recomputed", [], {1: "freed", 2: "freed"}, "because Org1MSP freed the files"),
    "lost": Expected((3, 3), "not recomputed", [2], {1: "missing"}, "Round 1 could not be recomputed, because files"),
    "revoked": Expected((0, 0), "identical", [1, 2], {}, "Org1MSP has revoked data"),
    "withdrawn": Expected((0, 0), "identical", [1, 2], {}, "has withdrawn it. Its reason: “<b>Wrong</b> labels.”"),
    "forged": Expected((1, 1), "differs", [1], {}, "first that differs; the difference comes from Org1MSP"),
}


def run(me, *words):
    return CliRunner().invoke(main, list(map(str, words)), env={"FABRIC_FL_PROFILE": str(me.profile)})


def create(me, task, **options):
    """Create a task that shares no blob with another, and return the function that builds its model."""

    def build():
        return {"w": np.full(3, sum(task.encode()), np.float32)}

    me.create_task(task, fl.weights_of(build), rounds=2, scoring={"rule": "none"}, guard=False, **options)
    return build


def train(me, task, fit=lambda model, _: {"w": model["w"] + 0.25}, **options):
    return me.train(task, DATA, model=create(me, task, **options), fit=fit, progress=False)


def commit_a_wrong_sum(me, name):
    """Send a true update, and attest another model than it gives. The only validator is a quorum."""
    ledger, task = me.ledger, me.ledger.task(name)
    base, false = task.model.initial, hashlib.sha256(b"no sum").hexdigest()
    header = UpdateHeader(name, 1, MSP_ID, base, 40, task.quantisation.f, salt="1" * 64)
    blob = BlobStore(me.profile / "blobs").put(encode(UpdateBlob(header, Tensors.in_order([("w", np.ones(3, "i4"))]))))
    ledger.publish_update(name, 1, digest=blob.digest, size=blob.size, num_examples=40)
    outcome = {"included": [MSP_ID], "refused": {}, "model": false, "state": false}
    proofs = {
        "result": hashes.result_digest(name, 1, 1, base, **outcome),
        "proof": hashes.proof(name, 1, 1, MSP_ID, false),
    }
    rest = {"attempt": 1, "version": 1, "fetched": [blob.digest], "score_commitment": None, "openings": []}
    ledger.attest(name, 1, outcome | proofs | rest)
    ledger.commit(name, 1, false)


@pytest.fixture(scope="module")
def me():
    with fl.local_network(["North"]) as network:
        me = network["North"]
        for task in ("sound", "freed", "lost", "withdrawn"):
            train(me, task)
        with pytest.raises((ZeroDivisionError, fl.FabricFLError)):
            train(me, "running", lambda model, job: {"w": model["w"] + 0.25 / (2 - job.round)})
        assert run(me, "store", "free", "freed", "--yes").exit_code == 0
        (me.profile / "blobs" / me.ledger.updates("lost", 1)[0].reveal.digest).unlink()
        me.ledger.withdraw_task("withdrawn", "<b>Wrong</b> labels.")
        create(me, "forged", quantisation={"f": 24})  # Its update is written by hand, without wide values.
        commit_a_wrong_sum(me, "forged")
        train(me, "median", aggregation={"rule": "median"}, min_updates=1)
        me.declare("care", DATA)
        train(me, "revoked", purpose="care")
        me.ledger.revoke("care", 1)
        yield me


@pytest.fixture(scope="module")
def pages(me):
    with serving(me.profile) as (_, url):
        pages = RunningPages(ConnectionProfile.load(me.profile), url)
        wait_for(lambda: "has revoked" in pages.get("/tasks/revoked/proof").text, 120)
        yield pages


def text_of(page):
    return html.unescape(re.sub("<[^>]+>", "", page)).replace("North", MSP_ID)


def is_green(page):
    return 'class="notice good' in page


@pytest.mark.parametrize("task", TASKS)
def test_commands_page_and_report_give_the_same_facts(me, pages, tmp_path, task):
    expected, file, proof = TASKS[task], tmp_path / "task.tar", f"/tasks/{task}/proof"
    me.export_audit(task, file)
    commands = ("audit", task), ("audit", "verify", file)
    printed = [run(me, *words) for words in commands]
    online, offline = (json.loads(run(me, *words, "--json").stdout)["verdict"] for words in commands)
    assert not is_green(pages.get(proof).text + pages.get(f"/tasks/{task}/report").text)
    pages.post(proof)
    wait_for(lambda: "Verdict" in pages.get(proof).text, 120)
    run(me, "report", task, "--out", tmp_path / "report.html")
    shown = [pages.get(proof).text, pages.get(f"/tasks/{task}/report").text, (tmp_path / "report.html").read_text()]

    assert tuple(done.exit_code for done in printed) == expected.statuses
    assert ("the replay gives" in printed[0].stdout) == (task == "forged")
    if task == "freed":
        assert offline["notes"].pop() == "Only the exporter says that these files were freed."
    assert online == offline
    assert (online["outcome"], online["recomputed"]) == (expected.outcome, expected.recomputed)
    assert {each["round"]: each["why"] for each in online["not_recomputed"]} == expected.gaps
    for text in (*(done.output for done in printed), *map(text_of, shown)):
        for sentence in (expected.fact, *online["warnings"], *online["notes"], online["sentence"]):
            assert sentence in text
    assert list(map(is_green, shown)) == [task == "sound"] * 3


def test_a_missing_initial_model_is_no_forgery_and_the_report_still_has_the_problems(me, pages, tmp_path):
    (me.profile / "blobs" / me.ledger.task("median").model.initial).unlink()
    me.export_audit("median", tmp_path / "task.tar")

    assert run(me, "audit", "verify", tmp_path / "task.tar").exit_code == 3
    assert run(me, "report", "median", "--out", tmp_path / "report.html").exit_code == 0
    for page in ((tmp_path / "report.html").read_text(), pages.get("/tasks/median/report").text):
        assert "had fewer than three updates in rounds 1 and 2" in page
        assert "2 rounds were not examined here." in page


def test_a_report_without_recomputation_is_not_green(me, tmp_path):
    run(me, "report", "sound", "--no-recompute", "--out", tmp_path / "report.html")

    assert not is_green((tmp_path / "report.html").read_text())


def test_only_its_owner_can_read_an_export(me, tmp_path):
    (tmp_path / "replaced.tar").touch()
    (tmp_path / "replaced.tar").chmod(0o644)
    umask = os.umask(0o022)
    try:
        for name in ("new.tar", "replaced.tar"):
            me.export_audit("sound", tmp_path / name)
        assert run(me, "audit", "export", "sound", tmp_path / "command.tar").exit_code == 0
    finally:
        os.umask(umask)

    assert [file.stat().st_mode & 0o777 for file in tmp_path.glob("*.tar")] == [0o600] * 3
