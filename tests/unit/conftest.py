"""Fixtures that run commands as an organisation, on the real contract in memory."""

import contextlib
import json

import pytest
from click.testing import CliRunner

import fabric_fl.network.doctor.ledger  # noqa: F401 -- before a test replaces `connect`, or it would keep that one
from fabric_fl.cli import main
from fabric_fl.ledger import FLLedger, creators
from fabric_fl.ledger.memory import MemoryLedger
from hlf import gateway

ORGANISATIONS = ("Org1MSP", "Org2MSP", "Org3MSP")


class Gateway:
    """A connection to the ledger in memory."""

    def __init__(self, chain: MemoryLedger, msp_id: str) -> None:
        self._ledger = chain.client(msp_id)

    def network(self, channel: str) -> FLLedger:
        assert channel == "fl"
        return self._ledger


@pytest.fixture
def organisations():
    """MSP ids; a test may choose others by a parameter of this name."""
    return ORGANISATIONS


@pytest.fixture
def chain(organisations):
    return MemoryLedger(organisations)


@pytest.fixture
def clients(chain, organisations):
    clients = {msp_id: chain.client(msp_id) for msp_id in organisations}
    clients[organisations[0]].init_consortium()
    for number, client in enumerate(clients.values(), start=1):
        client.register(f"Hospital {number}")
    return clients


@pytest.fixture
def call(chain, organisations, tmp_path, monkeypatch):
    """Run a command as an organisation; return its exit code, stdout and stderr."""
    for number, msp_id in enumerate(organisations, start=1):
        folder = tmp_path / f"org{number}"
        folder.mkdir()
        profile = {"client": {"organization": msp_id}, "organizations": {msp_id: {"mspid": msp_id, "peers": []}}}
        (folder / "connection.json").write_text(json.dumps(profile))
        others = {other: f"../org{n}/blobs" for n, other in enumerate(organisations, start=1) if n != number}
        settings = {"schema": 1, "msp_id": msp_id, "channel": "fl", "chaincode": "fl", "private": "private"}
        settings |= {"store": "blobs", "spent": "spent.json"}
        (folder / "participant.json").write_text(json.dumps({**settings, "stores": others}))

    @contextlib.contextmanager
    def connect(profile):
        yield Gateway(chain, profile.msp_id)

    monkeypatch.setattr(gateway, "connect", connect)
    # nobody signs what is written to the ledger in memory
    monkeypatch.setattr(creators, "creator", lambda *_: creators.Creator("Org1MSP", "CN=somebody", "a certificate"))
    monkeypatch.setattr(FLLedger, "on", lambda ledger, chaincode, **_: {"fl": ledger}[chaincode])

    def run(*arguments: object, organisation: int = 1):
        profile = str(tmp_path / f"org{organisation}")
        result = CliRunner().invoke(main, list(map(str, arguments)), env={"FABRIC_FL_PROFILE": profile})
        assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
        return result

    return run
