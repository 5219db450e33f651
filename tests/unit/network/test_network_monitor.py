"""The monitoring port's answers to other machines, and to a probe while the participant is stuck."""

import asyncio
import os
from types import SimpleNamespace

import pytest

from fabric_fl.network.site.monitor import _app


def status_of(path, *, scheme="https", token=b"secret", authorization=None, is_stuck=False, is_connected=True):
    """Return the status with which the port answers a request from another machine."""
    state = {"is_connected": is_connected, "is_stuck": is_stuck, "has_valid_assignments": True}
    participant = SimpleNamespace(**state, jobs=(), holdups=())
    app = _app(participant, SimpleNamespace(text=lambda: "up 1\n"), token, os.geteuid())
    headers = [(b"host", b"localhost"), *([(b"authorization", authorization)] if authorization else [])]
    scope = {"type": "http", "method": "GET", "path": path, "scheme": scheme, "headers": headers}
    sent = asyncio.Queue()
    asyncio.run(app(scope | {"client": ("192.0.2.1", 40000), "server": ("192.0.2.2", 9686)}, None, sent.put))
    return sent.get_nowait()["status"]


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        ({"authorization": b"Bearer secret"}, 200),
        ({"authorization": b"Bearer secret", "scheme": "http"}, 403),
        ({"authorization": b"Bearer wrong"}, 401),
        ({"authorization": b"Basic secret"}, 401),
        ({"authorization": b"Bearer ", "token": b""}, 401),
        ({}, 401),
    ],
)
def test_another_machine_reads_the_metrics_only_with_tls_and_the_token(request_, status):
    assert status_of("/metrics", **request_) == status


def test_only_a_stuck_participant_fails_the_probe():
    assert status_of("/healthz", scheme="http", is_connected=False) == 200
    assert status_of("/healthz", scheme="http", is_stuck=True) == 503
