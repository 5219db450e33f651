"""`fabric-fl network renew` on a Fabric network: expiring certificates are renewed while transactions continue."""

from __future__ import annotations

import datetime
import json
import threading
from pathlib import Path

import numpy as np
import pytest
from cryptography import x509
from fabric_programs import needs_fabric
from waiting import wait_for

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.audit.roots import read_roots
from fabric_fl.cli.support.session import open_session
from fabric_fl.exports.verification import verify_model
from fabric_fl.network import Consortium, orphans
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.certificates import check_certificates
from fabric_fl.network.fabric import caconfig
from fabric_fl.network.fabric.channelchange import ChannelChange
from fabric_fl.network.fabric.renewal import renew
from hlf.ca import CAClient
from hlf.profile import ConnectionProfile

pytestmark = needs_fabric
END = b"-----END X509 CRL-----\n"


@pytest.mark.timeout(600)
def test_expiring_certificates_are_renewed_and_no_transaction_is_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = tmp_path / "net"
    now = datetime.datetime.now(datetime.UTC)
    with monkeypatch.context() as almost_over:
        almost_over.setattr(caconfig, "CERTIFICATE_HOURS", 24 * 20)
        network.up(Consortium.default(2).on_free_ports(), home=home, engine="fabric", timeout_s=180)
    names, stop = [], threading.Event()

    def write() -> None:
        with open_session(home / "org1") as session:
            while not stop.is_set():
                session.ledger.register(f"hospital {len(names)}")
                names.append(session.ledger.participant("Org1MSP").name)

    def saved(name: str) -> Path:
        with fl.connect(home / "org1") as me:
            return me.save(me.model("study", 0), tmp_path / name)

    writer = threading.Thread(target=write)
    try:
        roots = [root for name in ("org1", "org2") for root in read_roots(home / name / "msp" / "cacerts")]
        with fl.connect(home / "org1") as me, fl.connect(home / "org2") as other:
            me.register("hospital")
            other.register("practice")
            wait_for(lambda: len(me.ledger.participants()) == 2)
            me.create_task("study", fl.weights_of({"w": np.ones(3, np.float32)}), rounds=1, masking=False)
        earlier = saved("earlier.npz")
        before = {finding.problem for finding in check_certificates(home, now)}
        assert len(before) > 10
        writer.start()

        done = renew(home)

        written = len(names)
        assert check_certificates(home, datetime.datetime.now(datetime.UTC)) == []
        assert {"ca-org1", "orderer-ca", "orderer1", "peer0-org1", "peer0-org2", "fl-org2"} <= set(done.restarted)
        assert done.clients == ("org1", "org2")
        assert renew(home).certificates == ()
        assert renew(home).restarted == ()
        for number in (1, 2):  # a peer knows its contract's process by the new certificate
            certificate = (home / f"fabric/chaincode/org{number}/client/server.crt").read_text()
            builds = home / f"fabric/peer0-org{number}/data/externalbuilder/builds"
            connections = builds.glob("*/release/chaincode/server/connection.json")
            assert {json.loads(connection.read_text())["client_cert"] for connection in connections} == {certificate}
        stop.set()
        writer.join(60)
        assert names == [f"hospital {number}" for number in range(len(names))]
        assert len(names) > 0
        assert written > 0
        with open_session(home / "org2") as session:  # with the new certificates
            session.ledger.register("clinic")
        assert [verify_model(file, roots).failure for file in (earlier, saved("later.npz"))] == ["", ""]
    finally:
        stop.set()
        if writer.ident:
            writer.join(60)
        network.down(home)
        assert orphans.find(Home.at(home)) == []


def test_a_revocation_that_was_interrupted_is_completed_when_it_is_repeated(tmp_path: Path) -> None:
    home = tmp_path / "net"
    try:
        network.up(Consortium.default(1).on_free_ports(), home=home, engine="fabric", timeout_s=180)
        authority = ConnectionProfile.load(home / "org1").authority
        assert authority.registrar is not None
        client = CAClient(authority, "Org1MSP")
        secret = client.register(client.enroll(*authority.registrar), "leaver")
        serial = client.enroll("leaver", secret).identity.certificate.serial_number
        change = ChannelChange(home)

        for proposal in (change.revoke("org1", "leaver"), change.revoke("org1", "leaver")):
            start = proposal.index(b"-----BEGIN X509 CRL-----")
            revoked = x509.load_pem_x509_crl(proposal[start:].partition(b"-----END X509 CRL-----")[0] + END)
            assert revoked.get_revoked_certificate_by_serial_number(serial) is not None
    finally:
        network.down(home)
