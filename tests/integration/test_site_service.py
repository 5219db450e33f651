"""The service of `fabric-fl network service`, started as systemd would start it."""

import datetime
import json
import os
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from cryptography import x509
from fabric_programs import needs_fabric
from standing import assign, create, health, metrics, write_data
from waiting import wait_for

from fabric_fl import network
from fabric_fl.cli.support.session import open_session
from fabric_fl.jobs.lock import running_job
from fabric_fl.network import Consortium, orphans
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor import examine
from fabric_fl.network.doctor.certificates import expiring
from fabric_fl.network.membership.invitation import Request
from fabric_fl.network.supervision import Supervisor
from hlf.osutil.ports import free_ports

COMMAND = Path(sys.executable).with_name("fabric-fl")
SERVICE = [sys.executable, "-m", "fabric_fl.network.systemd"]
ENTRY = "{data: data.npz, creators: [Org1MSP], privacy: plain}"
# What ProtectSystem=strict and NoNewPrivileges do, in a mount namespace that ends with the service.
READ_ONLY = """
set -e
while [ "$1" != -- ]; do [ ! -e "$1" ] || mount --bind "$1" "$1"; shift; done; shift
mount -o remount,bind,ro /
mount -o remount,bind,ro "$SITE"
! touch "$SITE/written" 2>/dev/null
cd "$PWD" && exec setpriv --no-new-privs "$@"
"""


@pytest.fixture
def site(tmp_path, monkeypatch):
    """A machine's folder, with its own home folder."""
    (tmp_path / "site").mkdir()
    monkeypatch.setenv("HOME", str(tmp_path / "site" / "home"))
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)
    yield Home.at(tmp_path / "site" / ".network")
    network.down(tmp_path / "site" / ".network")


def run(folder, *words):
    done = subprocess.run([COMMAND, *words], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def prepare(home, organisations, engine):
    """Start a network whose organisations have data and a rule, write its unit, and return the monitoring port."""
    running = network.up(
        Consortium.default(organisations).on_free_ports(), home=home.root, engine=engine, timeout_s=180
    )
    for profile in running.profiles():
        with open_session(profile) as session:
            session.ledger.register(profile.name)
        write_data(profile / "data.npz")
        assign(profile, ENTRY)
    (port,) = free_ports(1)
    run(home.root.parent, "network", "service", "--monitor", f"127.0.0.1:{port}")
    return port


@contextmanager
def booted(home, before=()):
    """Run the unit's command with an environment as bare as systemd's, and end it as systemd does."""
    kept = {
        name: value for name, value in os.environ.items() if name.startswith(("TMPDIR", "PYTHON", "FABRIC_FL_TEST"))
    }
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "SITE": str(home.root.parent), **kept}
    with subprocess.Popen([*before, *SERVICE], cwd=home.root, env=environment, stdout=subprocess.DEVNULL) as service:
        try:
            yield service
        finally:
            service.terminate()
    assert orphans.find(home) == []


def pids(home):
    return {process.name: process.pid for process in Supervisor(home).processes()}


def await_end(profile, task):
    with open_session(profile) as session:
        wait_for(lambda: session.ledger.head(task).status == "finished", 200)


def problems(home):
    return [finding.problem for check in examine(home.root) for finding in check.findings]


@pytest.mark.timeout(400)
def test_the_service_resumes_after_a_reboot_and_follows_an_admission(site, tmp_path):
    port, folder, first = prepare(site, 2, "devnet"), site.root.parent, site.organisation("org1")
    (site.organisation("org2") / "assignments.yaml").unlink()
    create(first, "long", start="joined")
    with booted(site):
        wait_for(lambda: running_job(first / "private", "long"))
        assert set(pids(site)) >= {"participant-org1", "participant-org2", "renewal"}
    assign(site.organisation("org2"), ENTRY)

    with booted(site):
        wait_for(lambda: health(port).get("ledger") == "ok")
        await_end(first, "long")
        before = pids(site)
        run(folder, "invite", "St. Lukas", "--profile", first)
        run(tmp_path, "join", folder / "invitation.fl", "--no-wait")
        words = " ".join(Request.from_text((tmp_path / "request.fl").read_bytes()).words)
        for profile, name in ((first, tmp_path / "request.fl"), (site.organisation("org2"), "St. Lukas")):
            run(folder, "consortium", "agree", "--no-wait", "--words", words, "--profile", profile, name)
        wait_for(lambda: "StLukasMSP" in (first / "participant.json").read_text(), 120)
        run(folder, "network", "up")

        assert pids(site)["participant-org1"] == before["participant-org1"]
        assert "participant-org1" in run(folder, "network", "status")
        assert "The job for long has ended." in run(folder, "network", "logs", "participant-org2")


@pytest.mark.timeout(300)
@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("setpriv"), reason="only root makes a mount namespace")
def test_a_task_runs_while_all_but_the_units_writable_paths_are_read_only(site):
    port = prepare(site, 2, "devnet")
    writable = re.findall(r'^ReadWritePaths="-(.*)"$', (site.root / "fabric-fl.service").read_text(), re.MULTILINE)
    # The test's folder is in a temporary one, and would be writable with it.
    mounts = [*(path for path in writable if not Path(path).is_relative_to(site.root.parent)), str(site.root.parent)]
    mounts += [path for path in writable if path not in mounts]
    network.down(site.root)

    with booted(site, ["unshare", "--mount", "sh", "-c", READ_ONLY, "sh", *mounts, "--"]):
        wait_for(lambda: health(port).get("ledger") == "ok")
        create(site.organisation("org1"), "confined")
        await_end(site.organisation("org1"), "confined")
        wait_for(lambda: metrics(port).get("fabric_fl_jobs_running") == 0)

    assert [log.name for log in site.logs.glob("*.log") if "Read-only" in log.read_text()] == []


@needs_fabric
@pytest.mark.timeout(900)
def test_the_service_renews_what_has_expired_while_it_was_off_and_restarts_its_jobs(site, monkeypatch):
    monkeypatch.setenv("FABRIC_FL_CERTIFICATE_MINUTES", "3")
    port, first = prepare(site, 2, "fabric"), site.organisation("org1")
    (site.organisation("org2") / "assignments.yaml").unlink()
    create(first, "year", start="joined")
    network.down(site.root)

    def now():
        return datetime.datetime.now(datetime.UTC)

    last = max(end for _, end in expiring(site.root, now() + datetime.timedelta(minutes=4)))
    wait_for(lambda: now() > last, 240)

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
        scraped = metrics(port)
        assert scraped['ledger_blockchain_height{channel="fl",node="peer0-org2"}'] > 5
        assert scraped['consensus_etcdraft_cluster_size{channel="fl",node="orderer1"}'] == 1
        assert json.loads(run(site.root.parent, "network", "status", "--format", "json"))["jobs"] == []
