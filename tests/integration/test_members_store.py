"""`fabric-fl store serve` and `store move` on devnet, with the real server and the real client.

org2 serves its store, and lets org3 upload as a guest. `test_between_companies.py` has what needs Fabric.
"""

from __future__ import annotations

import hashlib
import http.client
import http.server
import os
import ssl
import threading
from contextlib import suppress
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from separate_jobs import NAMES, separate_jobs
from served_store import MB, QUOTA, SHARE, serving
from waiting import wait_for

import fabric_fl as fl
from bench.lines import Line, relay
from fabric_fl.blobs import BlobRefusedError, BlobStore, BlobUnreachableError, StoreWaitError
from fabric_fl.blobs.errors import StoreFullError
from fabric_fl.cli import main
from fabric_fl.jobs import store_access
from fabric_fl.jobs.stores import NamedStores, own_store, store_of
from fabric_fl.network.doctor.finding import Weakness
from fabric_fl.network.doctor.stores import check_encryption, check_published
from fabric_fl.testing import Network
from hlf.devnet.identity import Organization


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Network(3) as network, serving(network, tmp_path_factory.mktemp("store")) as started:
        yield started


@pytest.fixture
def guest(served):
    yield own_store(served.settings("org3", store=served.url + SHARE))
    for marker in served.blobs.glob(".guests/Org3MSP/*"):
        marker.unlink()


def digest_of(content):
    return hashlib.sha256(content).hexdigest()


def test_a_member_reads_a_blob_or_a_range_and_the_log_says_who(served):
    digest = served.add(b"0123456789")

    assert store_of(served.settings("org1"), "Org2MSP", served.url).read(digest, 10) == b"0123456789"
    assert served.ask("org1", "GET", f"/alive-/{digest}")[0] == 200
    assert served.ask("org3", "GET", f"/{digest}", Range="bytes=4-") == (206, b"456789")

    wait_for(lambda: f"Org3MSP 'user.org3' from 127.0.0.1: GET '/{digest}' 206 bytes 4-9/10" in served.log.read_text())
    assert f"Org1MSP 'user.org1' from 127.0.0.1: GET '/{digest}' 200 10 bytes" in served.log.read_text()
    assert f"GET '/alive-/{digest}' 200" in served.log.read_text()


def test_a_password_from_the_time_of_a_web_server_does_no_harm(served):
    with_password = store_of(served.settings("org1"), "Org2MSP", served.url.replace("//", "//org1:secret@"))

    assert with_password.has(served.add(b"a blob"))
    with pytest.raises(BlobUnreachableError, match="not known here"):  # Org3's password must not reach org2's server.
        store_of(served.settings("org1"), "Org3MSP", served.url.replace("//", "//org1:secret@")).has("0" * 64)


def test_a_caller_without_a_members_certificate_gets_nothing(served, tmp_path):
    digest, other = served.add(b"an update"), Organization.create("org1", "Org1MSP")

    for msp in (None, other.write_msp(tmp_path / "msp", other.client)):
        with pytest.raises(OSError, match=r"alert|closed|reset|EOF|Broken pipe"):
            served.ask(msp, "GET", f"/{digest}")


@pytest.mark.parametrize("path", ["/", "/../participant.json", "/%2e%2e/msp/keystore/priv_sk", "/.guests/Org3MSP"])
def test_only_blobs_and_signs_of_life_are_served(served, path):
    assert served.ask("org1", "GET", path)[0] == 404


def test_the_end_of_a_file_of_five_gigabytes_and_200_mb_of_it_take_little_memory(served):
    def peak():
        return int(Path(f"/proc/{served.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024

    path, before = served.blobs / ("5" * 64), peak()
    with path.open("wb") as file:
        file.seek(5 * 10**9)
        file.write(b"end")
    try:
        assert served.ask("org1", "GET", f"/{path.name}", Range=f"bytes={5 * 10**9}-") == (206, b"end")
        assert len(served.ask("org1", "GET", f"/{path.name}", Range=f"bytes=0-{200 * MB - 1}")[1]) == 200 * MB
    finally:
        path.unlink()
    assert peak() - before < 20 * MB


def test_a_guests_upload_continues_on_a_line_that_breaks(served):
    content, line = os.urandom(20 * MB), Line(breaks_after=9 * MB)
    with relay(served.port, line) as port:
        store = own_store(served.settings("org3", store=f"https://localhost:{port}{SHARE}"))
        for _ in range(2):
            with suppress(StoreWaitError):  # The HTTP library may repeat a request by itself.
                store.put(content)
        digest = store.put(content).digest
        carried = line.up.carried
        store.put(content)

    assert (served.blobs / digest).read_bytes() == content
    assert line.up.breaks == 2
    assert carried < 27 * MB
    assert line.up.carried - carried < MB, "the store has it already"
    (served.blobs / digest).unlink()


def test_a_guest_shows_signs_of_life_only_at_its_own_address(served, guest):
    name = "alive-" + "a" * 32
    guest.note(name).write(b"x" * 32)

    reader = served.settings("org1")
    assert store_of(reader, "Org3MSP", served.url + SHARE).note(name).read() == b"x" * 32
    assert store_of(reader, "Org2MSP", served.url).note(name).read() is None


def test_a_guest_can_neither_replace_nor_delete_nor_misname_a_blob(served, guest):
    digest, wrong = served.add(b"the model"), digest_of(b"announced")

    assert served.ask("org3", "PUT", f"{SHARE}/{digest}", b"forgery!!", Content_Range="bytes 0-8/9")[0] == 200
    assert served.ask("org3", "PUT", f"{SHARE}/{wrong}", b"different", Content_Range="bytes 0-8/9")[0] == 422
    assert served.ask("org3", "PUT", f"{SHARE}/{wrong}", b"announced+", Content_Range="bytes 0-9/9")[0] == 422
    assert served.ask("org3", "DELETE", f"{SHARE}/{digest}")[0] == 405
    with pytest.raises(BlobRefusedError, match="does not allow deletion"):
        guest.delete(digest)

    assert (served.blobs / digest).read_bytes() == b"the model"
    assert not (served.blobs / wrong).exists()


@pytest.mark.parametrize(("caller", "place"), [("org1", SHARE), ("org1", "/Org2MSP/guests/Org1MSP"), ("org3", "")])
def test_only_a_guest_uploads_and_only_at_its_own_address(served, caller, place):
    assert served.ask(caller, "PUT", f"{place}/{digest_of(b'x')}", b"x", Content_Range="bytes 0-0/1")[0] == 403


def test_a_guest_stays_within_its_quota_until_the_operator_deletes_blobs(served, guest):
    first, second = os.urandom(25 * MB), os.urandom(25 * MB)
    guest.put(first)

    with pytest.raises(StoreFullError, match=f"{25 * MB} of {QUOTA} are in use"):
        guest.put(second)
    assert served.ask("org3", "PUT", f"{SHARE}/{'b' * 64}", b"", Content_Range=f"bytes */{10**17}")[0] == 507

    BlobStore(served.blobs).delete(digest_of(first))
    assert (served.blobs / guest.put(second).digest).exists()


def test_running_jobs_follow_a_store_that_moves_but_keep_other_settings(served, monkeypatch):
    monkeypatch.setattr(store_access, "_FRESH_S", 0)
    digest, old, mirror = served.add(b"moved"), "http://localhost:1", "https://mirror.example"
    former, missing, mirrored, guest = (
        NamedStores(served.settings("org1", stores=stores))
        for stores in ({"Org2MSP": old}, {}, {"Org2MSP": mirror}, {"Org3MSP": f"https://localhost:2{SHARE}"})
    )
    assert (former.url_of("Org2MSP"), list(missing)) == (old, [])

    for replaced in (old, "https://localhost:2"):
        words = [
            "store",
            "move",
            served.url,
            "--replaces",
            replaced,
            "--profile",
            str(served.network.organization("org2")),
        ]
        assert CliRunner().invoke(main, words).exit_code == 0

    assert former["Org2MSP"].read(digest, 5) == missing["Org2MSP"].read(digest, 5) == b"moved"
    assert (mirrored.url_of("Org2MSP"), guest.url_of("Org3MSP")) == (mirror, served.url + SHARE)


def test_an_address_on_the_ledger_leads_to_no_other_server_of_the_readers_network(
    served, tmp_path, monkeypatch, caplog
):
    """The other server's certificate is from the reader's own company CA."""
    monkeypatch.setattr(store_access, "_FRESH_S", 0)
    company = Organization.create("company", "CompanyMSP")
    company.save(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "tlsca" / "cert.pem"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "tls" / "server.crt", tmp_path / "tls" / "server.key")
    with http.server.HTTPServer(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler) as inside:
        inside.socket = context.wrap_socket(inside.socket, server_side=True)
        threading.Thread(target=inside.serve_forever, args=(0.01,), daemon=True).start()
        move = ["store", "move", "--profile", str(served.network.organization("org3"))]
        stores, url = NamedStores(served.settings("org1", stores={})), f"https://localhost:{inside.server_port}"
        try:
            CliRunner().invoke(main, [*move, url])
            with pytest.raises(BlobUnreachableError, match="authority that is not known here"):
                stores["Org3MSP"].has("0" * 64)
            with pytest.raises(BlobUnreachableError, match="status 501"):  # as an address that the reader has chosen
                store_of(served.settings("org1"), "Org3MSP", url).has("0" * 64)
        finally:
            inside.shutdown()
    CliRunner().invoke(main, [*move, url.replace("https", "http")])

    assert "Org3MSP" not in stores
    assert "To use it, write it into `stores` of participant.json" in caplog.text


def test_doctor_accepts_the_members_store_and_finds_an_address_that_serves_another_folder(served):
    assert list(check_published(served.settings("org2"), served.url, None)) == []
    (behind_nat,) = check_published(served.settings("org2"), "https://localhost:1", served.url)
    assert isinstance(behind_nat, Weakness)

    for path in served.blobs.glob("[0-9a-f]*"):
        path.unlink()
    (finding,) = check_published(served.settings("org1"), served.url, None)

    assert finding.problem.startswith("the others cannot read Org1MSP's blobs at its store's published address")
    assert not isinstance(finding, Weakness)


def test_doctor_warns_of_each_unencrypted_store_on_another_machine(served):
    stores = {"Org2MSP": "http://node.org2.example:8080", "Org4MSP": "s3://b/c", "Org5MSP": "http://localhost:8080"}
    options = {"Org4MSP": {"client_kwargs": {"endpoint_url": "http://minio.example"}, "key": "a", "secret": "b"}}

    warnings = check_encryption(served.settings("org1", stores=stores, store_options=options), "https://a.example")

    assert [each.problem.split()[3] for each in warnings] == ["Org2MSP", "Org4MSP"]


def test_a_guest_that_cannot_delete_its_messages_is_scored_under_masks(served, guest, tmp_path, monkeypatch):
    def step(model, job):
        return {"w": (model["w"] + job.data[0][0]) / 2}

    def evaluate(model, data):
        return {"loss": float(np.mean((model["w"] - data[0]) ** 2))}

    model = {"w": np.zeros(50)}
    stores = {"Org3MSP": guest}
    monkeypatch.setattr("network_in_memory.BlobStore", lambda path: stores.get(path.parent.name) or BlobStore(path))
    with separate_jobs(tmp_path) as jobs:
        jobs.creator._member.others["Org3MSP"] = store_of(served.settings("org1"), "Org3MSP", served.url + SHARE)
        jobs.tables = {name: (np.full((100, 50), -1.0 if name == "West" else 1.0), np.zeros(100)) for name in NAMES}
        options = {"model": lambda: dict(model), "fit": step, "evaluate": evaluate}
        jobs.create("t", fl.weights_of(model), rounds=2, scoring={"exchange": True})
        assert jobs.run("t", **{name: options | {"holdout": data} for name, data in jobs.tables.items()}) == {}
        assert [each.settlement.lacking for each in jobs.ledger.scores("t").rounds] == [None, None]
        scores = jobs.creator.result("t").scores
    assert scores["West"].contribution < 0.5 < 1 < scores["East"].contribution
    assert len(list(served.blobs.glob(".guests/Org3MSP/*.blob"))) >= 2 * (5 + 5 + 4), "shares, indices and answers"
