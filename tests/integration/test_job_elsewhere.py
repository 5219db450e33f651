"""A job whose folder is not the one that its organisation's store serves: it uploads, or says that nothing arrives."""

import hashlib
import json
import shutil
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import numpy as np
import pytest
from served_store import serving
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.blobs.notes import note_name
from fabric_fl.jobs.store_access import StoreAccess
from fabric_fl.jobs.stores import own_store, store_of
from fabric_fl.jobs.watchers.own_problems.served_check import ServedCheck
from fabric_fl.network.doctor.stores import _check_upload
from fabric_fl.testing import Network
from hlf.ca import CAClient
from hlf.mspdir import write_msp_dir
from hlf.profile import ConnectionProfile

OWN = "/Org2MSP/guests/Org2MSP"
MODEL = {"w": np.zeros(2, np.float32)}
BLOB = b"an update"
DIGEST = hashlib.sha256(BLOB).hexdigest()


def change_settings(folder, **values):
    file = folder / "participant.json"
    file.with_suffix(".new").write_text(json.dumps(json.loads(file.read_text()) | values))
    file.with_suffix(".new").replace(file)


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Network(3, command=None) as network, ExitStack() as stack:
        members = [stack.enter_context(fl.connect(network.organization(name))) for name in network.names]
        members[0].ledger.init_consortium()
        for me, name in zip(members, ("North", "South", "East"), strict=True):
            me.register(name)
        store = stack.enter_context(serving(network, tmp_path_factory.mktemp("store")))
        members[1].ledger.publish_store(store.url)
        wait_for(lambda: store.ask("org1", "GET", f"/{DIGEST}")[0] == 404)
        yield store


@pytest.fixture
def server(served):
    """South's folder on its server, with uploads turned on."""
    change_settings(folder := served.network.organization("org2"), upload_quota_gb=1)
    yield folder
    (served.blobs / DIGEST).unlink(missing_ok=True)


def upload(served, caller, size=None):
    return served.ask(caller, "PUT", f"{OWN}/{DIGEST}", BLOB, Content_Range=f"bytes 0-8/{size or len(BLOB)}")[0]


def enrolled(server, folder, roles):
    profile = ConnectionProfile.load(server)
    ca = CAClient(profile.authority, profile.msp_id)
    attributes = {"fl.roles": roles} if roles else {}
    secret = ca.register(ca.enroll(*profile.authority.registrar), folder.name, attributes=attributes)
    write_msp_dir(folder, ca_certs=[ca.ca_certificates()], tls_ca_certs=[], signer=ca.enroll(folder.name, secret))
    return folder


def test_only_the_organisations_trainers_upload_and_delete_and_only_with_the_setting(served, server, tmp_path):
    partner, guest, kept = "org1", "org3", served.add(b"a model")
    colleagues = [enrolled(server, tmp_path / f"as-{roles}", roles) for roles in ("auditor", "")]

    def answers(caller):
        note = served.ask(caller, "PUT", f"{OWN}/{note_name('task', 'Org2MSP')}", bytes(32))
        return upload(served, caller), note[0], served.ask(caller, "DELETE", f"{OWN}/{kept}")[0]

    for caller in (partner, guest, *colleagues):
        assert answers(caller) == (403, 403, 403)
        assert served.ask(caller, "GET", f"/{kept}")[0] == 200
    assert served.ask(guest, "DELETE", f"/Org2MSP/guests/Org3MSP/{kept}")[0] == 405
    with pytest.raises((ssl.SSLError, ConnectionError)):  # A device has no certificate of the organisation's CA.
        upload(served, None)
    change_settings(server, upload_quota_gb=0)
    assert answers("org2") == (403, 403, 403)
    assert not (served.blobs / DIGEST).exists()

    change_settings(server, upload_quota_gb=1)
    assert upload(served, "org2", size=10**9 + 1) == 507
    assert answers(enrolled(server, tmp_path / "node", "trainer")) == (200, 200, 200)
    assert [served.ask(partner, "GET", f"/{digest}")[0] for digest in (DIGEST, kept)] == [200, 404]


def test_partners_read_an_uploading_jobs_signs_of_life_at_the_usual_address(served, server):
    name = note_name("other", "Org2MSP")
    written = own_store(served.settings("org2", store=served.url + OWN)).note(name)
    read = store_of(served.settings("org1"), "Org2MSP", served.url).note(name)

    assert written.write(b"1" * 32)
    assert read.read() == written.read() == b"1" * 32
    written.delete()
    assert read.read() is None


def test_doctor_finds_a_full_quota_also_after_it_has_passed(served, server):
    node, before = served.settings("org2", store=served.url + OWN), set(served.blobs.glob("?" * 64))
    assert list(_check_upload(node)) == []
    assert set(served.blobs.glob("?" * 64)) == before

    change_settings(server, upload_quota_gb=1e-8)

    assert ["cannot upload" in each.problem for each in _check_upload(node)] == [True]


def train(served, task, south, **fields):
    """Run a task in which South uses the given folder, and return its result and its warnings about stores."""
    folders, said = [served.network.organization("org1"), south, served.network.organization("org3")], []

    def job(folder):
        with fl.connect(folder, on_wait=said.append) as me:
            if folder == folders[0]:
                me.create_task(
                    task, fl.weights_of(MODEL), masking=False, validators=["North"], scoring={"rule": "none"}, **fields
                )
            return me.train(
                task,
                [0],
                examples=20,
                model=MODEL,
                fit=lambda old, _: {"w": old["w"] + 1},
                wait=True,
                accept="plain-updates",
            )

    with ThreadPoolExecutor(3) as pool:
        result = list(pool.map(job, folders))[1]
    return result, [each for each in said if each.code in ("FL-WARN-UNDELIVERED", "FL-WARN-STORE")]


def test_a_job_on_a_copy_is_warned_and_its_result_has_the_cause(served, server):
    copy = shutil.copytree(server, server.with_name("copy"))

    result, warnings = train(served, "copied", copy, rounds=1, patience_s=4)

    assert [each.code for each in warnings if "does not serve" in each] == ["FL-WARN-UNDELIVERED"]
    (problem,) = (each for each in result.problems if each.kind == "undelivered")
    assert problem.members == ("South",)
    assert f"does not serve {copy}/blobs" in problem.finding


def test_an_uploading_job_is_in_every_model_and_deletes_its_old_updates(served, server):
    node = shutil.copytree(server, server.with_name("node"), ignore=shutil.ignore_patterns("blobs", "admin"))
    change_settings(node, store=served.url + OWN, keep="horizon")

    result, warnings = train(served, "uploaded", node, rounds=3, min_updates=3, horizon_rounds=1)

    assert (warnings, result.problems) == ([], ())
    with fl.connect(server) as me:
        sent = [reveal for number in (1, 3) for _, reveal in me.ledger.updates("uploaded", number)]
    assert [(served.blobs / each.digest).exists() for each in sent if each.participant == "Org2MSP"] == [False, True]


def test_the_served_folder_and_a_silent_address_give_no_alarm_and_keep_no_sample(served, monkeypatch):
    before, settings, reports = set(served.blobs.iterdir()), served.settings("org2"), []
    assert ServedCheck(settings).problem() == ""

    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"https://localhost:{silent.getsockname()[1]}"
        monkeypatch.setattr(StoreAccess, "published_url", lambda *_: address)
        with ServedCheck(settings) as check:
            check.start(reports.append)
            wait_for(lambda: set(served.blobs.iterdir()) != before)
        assert set(served.blobs.iterdir()) == before

    assert (ServedCheck(settings).problem(), reports) == ("", [])
