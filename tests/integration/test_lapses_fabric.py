"""Ordinary lapses on Fabric: a certificate is renewed late, a clock is slow, and a peer is restored from a backup."""

from __future__ import annotations

import datetime
import json
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from threading import Event

import numpy as np
import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from exported_blocks import blocks_of
from fabric_programs import needs_fabric
from served_store import ask_store
from test_member_faults_fabric import WAIT_S, command
from waiting import wait_for

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.blobs import BlobStore
from fabric_fl.learning import describe_mlp
from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.runner import runner_of
from hlf.authority import CertificateAuthority
from hlf.certificates import certificate_pem
from hlf.osutil.ports import free_ports
from hlf.profile import ConnectionProfile

pytestmark = [*needs_fabric, pytest.mark.timeout(1800)]
STAYING = ("org1", "org2", "org3")


@pytest.fixture
def ports() -> list[int]:
    """The ports of the four members' stores."""
    return list(free_ports(4))


@pytest.fixture
def home(tmp_path: Path, ports: list[int]) -> Iterator[Path]:
    """A network of four members, who read each other's updates from served stores."""
    home, consortium = tmp_path / ".network", network.Consortium.default(4).on_free_ports()
    pairs = zip(consortium.organisations, ports, strict=True)
    members = tuple(replace(each, blobs=f"https://localhost:{port}") for each, port in pairs)
    try:
        running = network.up(replace(consortium, organisations=members), home=home, engine="fabric", timeout_s=WAIT_S)
        for profile in running.profiles():
            file = profile / "participant.json"
            stores = {each.msp_id: each.blobs for each in members if each.name != profile.name}
            file.write_text(json.dumps(json.loads(file.read_text()) | {"stores": stores}))
            with fl.connect(profile) as me:
                me.register(profile.name)
        yield home
    finally:
        network.down(home, wipe=True)


def create(profile: Path, task: str) -> None:
    with fl.connect(profile) as me:
        wait_for(lambda: len(me.ledger.participants()) == 4, WAIT_S)
        me.create_task(task, describe_mlp([4, 1]), rounds=2, trainers=STAYING, min_updates=3)


def train(home: Path, task: str) -> None:
    stop = Event()

    def take_part(name: str) -> str:
        x = np.random.default_rng(STAYING.index(name)).normal(size=(40, 4))
        with fl.connect(home / name) as me:
            result = me.train(task, (x, x[:, 0] > 0), wait=True, stop=stop)
            assert len(me.ledger.model(task, 2).included) == 3
            return result.digest

    with ThreadPoolExecutor(3) as pool:
        try:
            assert len(set(pool.map(take_part, STAYING, timeout=WAIT_S))) == 1
        finally:
            stop.set()


def let_the_orderers_certificate_expire(home: Path) -> None:
    layout = FabricLayout.of(Home.at(home))
    root = x509.load_pem_x509_certificate(layout.ca_certificate("orderer-ca").read_bytes())
    keys = (load_pem_private_key(each.read_bytes(), None) for each in layout.node("orderer-ca").rglob("*_sk"))
    authority = CertificateAuthority(root, next(key for key in keys if key.public_key() == root.public_key()))
    (file,) = layout.node("orderer1").glob("msp/signcerts/*")
    old = x509.load_pem_x509_certificate(file.read_bytes())
    end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=30)  # It must be valid at the start.
    file.write_bytes(certificate_pem(authority.issue(old.public_key(), old.subject, not_after=end)))
    runner_of(Home.at(home)).restart("orderer1")
    wait_for(lambda: time.time() > end.timestamp() + 1, WAIT_S, 0.5)


def test_an_export_holds_after_a_slow_clock_and_an_expired_orderer_certificate(home: Path, monkeypatch) -> None:
    now, file = time.time_ns, home.with_name("honest.tar")
    with monkeypatch.context() as clock:
        clock.setattr(time, "time_ns", lambda: now() - 600 * 10**9)
        create(home / "org3", "another")
    let_the_orderers_certificate_expire(home)
    create(home / "org1", "honest")
    train(home, "honest")
    command("audit", "export", "honest", file, "--profile", home / "org1")

    audit = json.loads(command("audit", "verify", file, "--json"))

    assert (audit["holds"], audit["recomputed"], audit["findings"]) == (True, True, [])
    first, later = (int(word) for word in audit["dates_note"].split() if word.isdecimal())
    assert b"another" in blocks_of(file)[first]
    assert first + later == audit["blocks"] - 1
    (note,) = (line for line in command("audit", "verify", file).splitlines() if line.startswith("note"))
    assert "MSP" not in note


def test_a_dismissed_member_cannot_read_a_store_whose_peer_was_restored(home: Path, ports: list[int]) -> None:
    runner, peer = runner_of(Home.at(home)), FabricLayout.of(Home.at(home)).node("peer0-org2")
    former = shutil.copytree(home / "org4/msp", home.with_name("former"))
    digest = BlobStore(ConnectionProfile.load(home / "org2").participant.store).put(b"an update").digest

    def status(msp: Path) -> int | None:
        with suppress(OSError):
            return ask_store(ports[1], msp, "GET", f"/{digest}")[0]
        return None

    def wait_for_endorsements() -> None:
        wait_for(lambda: not any(network.status(home).endorses.values()), WAIT_S, 1)

    create(home / "org1", "study")
    wait_for(lambda: status(former) == 200, WAIT_S, 0.5)
    runner.stop("peer0-org2")
    backup = shutil.copytree(peer / "data", home.with_name("backup"), symlinks=True)
    runner.restart("peer0-org2")
    wait_for_endorsements()
    for voter in STAYING:
        command("consortium", "dismiss", "Org4MSP", *["--no-wait"] * (voter != "org3"), "--profile", home / voter)
    wait_for(lambda: status(former) == 403, WAIT_S, 0.5)

    runner.stop("peer0-org2")
    shutil.rmtree(peer / "data")
    backup.rename(peer / "data")
    settings = (peer / "core.yaml").read_text()
    stalled = yaml.safe_load(settings)
    stalled["peer"]["gossip"]["orgLeader"] = False  # The peer fetches no blocks, as if catching up took long.
    (peer / "core.yaml").write_text(yaml.safe_dump(stalled))
    runner.restart("peer0-org2")
    wait_for(lambda: status(former) != 403, WAIT_S, 0.5)
    assert status(former) == 503
    runner.restart("blobs-org2")  # It forgets all that it has seen.
    wait_for(lambda: status(former), WAIT_S, 0.5)
    assert (status(former), status(home / "org1/msp")) == (503, 503)
    assert (Home.at(home).logs / "blobs-org2.log").read_text().count("closed until its peer has caught up") >= 2

    def serves_only_members() -> bool:
        assert status(former) != 200
        return status(home / "org1/msp") == 200

    (peer / "core.yaml").write_text(settings)
    runner.restart("peer0-org2")
    wait_for(serves_only_members, WAIT_S, 0.1)
    train(home, "study")
    assert status(former) == 403
