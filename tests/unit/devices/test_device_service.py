"""The device service: its answers, and the requests that it rejects without counting anything."""

from __future__ import annotations

import asyncio
import datetime
import http.client
import json
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
from plants import NETWORK, SEED, TASK, Plant, steps

from fabric_fl.aggregation import encode
from fabric_fl.devices import certificate
from fabric_fl.devices.enrolment import add_device
from fl_device.client import Identity

SIZE = NETWORK.initial.tensors.size
ZEROS = bytes(4 * SIZE)


class Caller:
    """Call the service as one machine would, with whatever a test wants to send."""

    def __init__(self, identity: Identity) -> None:
        self.identity = identity
        self.tls = ssl.create_default_context(cadata=identity.root)
        self.host, port = identity.url.removeprefix("https://").split(":")
        self.port = int(port)

    def call(
        self, method: str, path: str, body: bytes | None = None, secret: str | None = None, **headers: str
    ) -> tuple[int, dict[str, str], bytes]:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        named.setdefault("Authorization", f"Bearer {self.identity.name}:{secret or self.identity.secret}")
        line = http.client.HTTPSConnection(self.host, self.port, timeout=60, context=self.tls)
        try:
            line.request(method, path, body, named)
            answer = line.getresponse()
            return answer.status, dict(answer.headers.items()), answer.read()
        finally:
            line.close()

    def work(self) -> dict:
        return json.loads(self.call("GET", "/v1/work?examples=5")[2])


@pytest.fixture
def caller(plant: Plant) -> Caller:
    """Return a machine of a plant that is in the middle of a round."""
    trainer = plant.start()
    for name in plant.names:
        steps(plant.machine(name))
    assert not trainer.answers_at_once(TASK, NETWORK.initial, SEED)
    return Caller(plant.identity("press-0"))


def test_work_names_the_round_the_task_and_the_model(caller: Caller) -> None:
    work = caller.work()

    blob = encode(NETWORK.initial)
    assert work == {
        "state": "train",
        "round": work["round"],
        "task": {
            "kind": "numpy-mlp",
            "layers": [3, 4, 1],
            "loss": "binary_crossentropy",
            "learning_rate": "0.1",
            "epochs": 2,
            "batch_size": 8,
        },
        "model": {"digest": work["model"]["digest"], "size": len(blob)},
        "f": 24,
        "bound": 1 << 30,
        "wide": 2**44,
    }
    assert caller.call("GET", f"/v1/models/{work['model']['digest']}")[2] == blob


def test_model_download_resumes_with_a_range_request(caller: Caller) -> None:
    path, blob = f"/v1/models/{caller.work()['model']['digest']}", encode(NETWORK.initial)

    status, headers, rest = caller.call("GET", path, Range="bytes=100-")

    assert (status, rest) == (206, blob[100:])
    assert headers["content-range"] == f"bytes 100-{len(blob) - 1}/{len(blob)}"
    assert caller.call("GET", path, Range=f"bytes={len(blob)}-")[0] == 416
    assert caller.call("GET", path, Range="bytes=5-9,12-")[0] == 200  # whole, as the standard allows
    assert caller.call("GET", "/v1/models/" + "0" * 64)[0] == 404


def test_an_unknown_device_and_a_wrong_secret_get_the_same_answer(caller: Caller) -> None:
    wrong = "0" * 64
    answers = [
        caller.call(method, path, secret=wrong, Authorization=authorization)
        for method, path in (("GET", "/v1/work?examples=1"), ("GET", "/v1/models/x"), ("PUT", "/v1/updates/x"))
        for authorization in (f"Bearer press-0:{wrong}", f"Bearer press-99:{wrong}", "Basic eA==", "", "Bearer é")
    ]

    assert {status for status, _, _ in answers} == {401}
    assert len({content for _, _, content in answers}) == 1


def test_malformed_update_is_rejected_and_nothing_is_added(caller: Caller, plant: Plant) -> None:
    path = f"/v1/updates/{caller.work()['round']}"
    beyond = np.zeros(SIZE, "<i4")
    beyond[3] = -(1 << 30) - 1
    for body, examples, expected in (
        (ZEROS + b"\0\0\0\0", "5", 413),
        (ZEROS[4:], "5", 413),
        (b"", "5", 413),
        (beyond.tobytes(), "5", 422),
        (ZEROS, "0", 422),
        (ZEROS, "-1", 422),
        (ZEROS, "many", 422),
        (ZEROS, "9" * 17, 422),
    ):
        assert caller.call("PUT", path, body, X_Examples=examples)[0] == expected
    assert caller.call("PUT", "/v1/updates/" + "0" * 64, ZEROS, X_Examples="5")[0] == 409
    assert caller.call("GET", "/v1/work?examples=-5")[0] == 422
    assert caller.call("GET", "/v1/work")[0] == 422
    assert plant._trainer._collector._round.shares == {}


def test_an_update_counts_once_however_often_it_is_sent(caller: Caller, plant: Plant) -> None:
    path = f"/v1/updates/{caller.work()['round']}"
    ones = np.ones(SIZE, "<i4").tobytes()
    with ThreadPoolExecutor(4) as side_by_side:
        answers = list(side_by_side.map(lambda _: caller.call("PUT", path, ones, X_Examples="5"), range(4)))

    assert {(status, content) for status, _, content in answers} == {(200, b'{"state":"counted"}')}
    round_ = plant._trainer._collector._round
    assert round_.shares == {"press-0": 5}
    assert round_.sums.total().tolist() == [5] * SIZE
    assert caller.work()["state"] == "wait"


def test_device_weight_is_capped_at_three_times_the_median(caller: Caller, plant: Plant) -> None:
    caller.call("PUT", f"/v1/updates/{caller.work()['round']}", ZEROS, X_Examples="1000000")

    assert plant._trainer._collector._round.shares == {"press-0": 64}  # of 20, 21, 22 and 23: three times 21.5


def test_interrupted_upload_adds_nothing(caller: Caller, plant: Plant) -> None:
    path = f"/v1/updates/{caller.work()['round']}"
    head = (
        f"PUT {path} HTTP/1.1\r\nHost: x\r\nX-Examples: 5\r\nContent-Length: {len(ZEROS)}\r\n"
        f"Authorization: Bearer press-0:{caller.identity.secret}\r\n\r\n"
    )
    with (
        socket.create_connection((caller.host, caller.port), timeout=60) as plain,
        caller.tls.wrap_socket(plain, server_hostname=caller.host) as line,
    ):
        line.sendall(head.encode() + ZEROS[:50])

    assert caller.call("PUT", path, ZEROS, X_Examples="6")[0] == 200
    assert plant._trainer._collector._round.shares == {"press-0": 6}


def test_upload_gets_status_503_while_all_slots_are_busy(caller: Caller, plant: Plant) -> None:
    path = f"/v1/updates/{caller.work()['round']}"
    serving = plant._trainer._collector.service
    serving._bodies, free, serving.patience_s = asyncio.Semaphore(0), serving._bodies, 0.1

    status, headers, _ = caller.call("PUT", path, ZEROS, X_Examples="5")

    assert status == 503
    assert int(headers["retry-after"]) >= 1
    serving._bodies = free
    assert caller.call("PUT", path, ZEROS, X_Examples="5")[0] == 200


def test_device_verifies_root_and_host_name_but_ignores_certificate_dates(
    plant: Plant, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in (certificate.ROOT, certificate.CERTIFICATE):
        (plant.folder / "devices" / name).unlink()
    begin = datetime.datetime(2090, 1, 1, tzinfo=datetime.UTC)  # the same to a machine that thinks it is 1970
    monkeypatch.setattr(certificate, "_BEGIN", begin)
    add_device(plant.folder / "devices", "press-70", "https://127.0.0.1:1", plant.folder / "press-70.json")
    plant.start()

    assert plant.machine("press-70", "press-0.npz").step() > 0
    with pytest.raises(ssl.SSLCertVerificationError, match="not yet valid"):
        Caller(plant.identity("press-70")).work()
    with pytest.raises(ssl.SSLCertVerificationError, match="verify failed"):
        plant.machine("press-0").step()  # knows another root
    renamed = plant.machine("press-70", "press-0.npz")
    renamed._address = renamed._address._replace(netloc=renamed._address.netloc.replace("127.0.0.1", "localhost"))
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        renamed.step()


def test_a_device_that_is_added_under_another_name_is_served_without_a_restart(plant: Plant) -> None:
    plant.start()
    before = certificate.ensure_certificate(plant.folder / "devices", "127.0.0.1")
    add_device(plant.folder / "devices", "press-8", "https://localhost:1", plant.folder / "press-8.json")

    assert Identity.load(plant.folder / "press-8.json").root == before
    serving = plant._trainer._collector.service
    serving.renew()
    identity = plant.identity("press-8")
    caller = Caller(identity)
    caller.host = "localhost"
    assert caller.work()["state"] == "wait"
