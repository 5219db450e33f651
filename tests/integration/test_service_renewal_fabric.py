"""The service on a Fabric network whose certificates last three minutes."""

import datetime

import pytest
from cryptography import x509
from fabric_programs import needs_fabric
from standing import ENTRY, assign, await_end, booted, create, metrics, own_site, prepare, problems
from waiting import wait_for

from fabric_fl import network
from fabric_fl.jobs.lock import running_job
from fabric_fl.network.doctor.certificates import expiring

pytestmark = needs_fabric


@pytest.fixture
def site(tmp_path, monkeypatch):
    yield from own_site(tmp_path, monkeypatch)


@pytest.mark.timeout(900)
def test_the_service_renews_what_has_expired_while_it_was_off_and_restarts_its_jobs(site, monkeypatch):
    monkeypatch.setenv("FABRIC_FL_CERTIFICATE_MINUTES", "3")
    port, first = prepare(site, 2, "fabric"), site.organisation("org1")
    (site.organisation("org2") / "assignments.yaml").unlink()
    create(first, "year", start="joined")
    network.down(site.root)

    def now():
        return datetime.datetime.now(datetime.UTC)

    ends = dict(expiring(site.root, now() + datetime.timedelta(minutes=4)))
    assert {first / "msp/signcerts/cert.pem", site.root / "fabric/peer0-org1/tls/server.crt"} <= ends.keys()
    wait_for(lambda: now() > max(ends.values()), 240)

    with booted(site):
        job = wait_for(lambda: running_job(first / "private", "year"), 120)
        wait_for(lambda: not problems(site), 90)
        end = x509.load_pem_x509_certificate(next(first.glob("msp/signcerts/*")).read_bytes()).not_valid_after_utc
        wait_for(lambda: running_job(first / "private", "year") not in (None, job), 240)
        assert now() < end
        assign(site.organisation("org2"), ENTRY)
        wait_for(lambda: (site.logs / "renewal.log").read_text().count("Renewed") > 1, 120)
        await_end(first, "year")
        wait_for(lambda: not problems(site), 90)
        # The next renewal can restart a node at any moment.
        wait_for(lambda: metrics(port).get('ledger_blockchain_height{channel="fl",node="peer0-org2"}', 0) > 5, 90)
        wait_for(lambda: metrics(port).get('consensus_etcdraft_cluster_size{channel="fl",node="orderer1"}') == 1, 90)
        assert network.status(site.root).jobs == []
