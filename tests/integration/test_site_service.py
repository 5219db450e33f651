"""The service of `fabric-fl network service`, started as systemd would start it."""

import os
import re
import shutil
from pathlib import Path

import pytest
from standing import ENTRY, assign, await_end, booted, create, health, metrics, own_site, pids, prepare, run
from waiting import wait_for

from fabric_fl import network
from fabric_fl.jobs.lock import running_job
from fabric_fl.network.membership.invitation import Request

# What ProtectSystem=strict and NoNewPrivileges do, in a mount namespace that ends with the service.
READ_ONLY = """
set -e
while [ "$1" != -- ]; do [ ! -e "$1" ] || mount --bind "$1" "$1"; shift; done; shift
mount -o remount,bind,ro /
mount -o remount,bind,ro "$SITE"
if touch "$SITE/written" 2>/dev/null; then exit 1; fi
cd "$PWD" && exec setpriv --no-new-privs "$@"
"""


@pytest.fixture
def site(tmp_path, monkeypatch):
    yield from own_site(tmp_path, monkeypatch)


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
