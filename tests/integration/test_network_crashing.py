"""`network up` and `network status` while a process keeps crashing, although the ledger works."""

import json

import pytest
from click.testing import CliRunner
from standing import own_site
from waiting import wait_for

from fabric_fl import network
from fabric_fl.cli import main
from fabric_fl.network import Consortium, crashes, supervision
from fabric_fl.network.program import Program

# supervisord takes a start for successful after two seconds.
SCRIPT = "[ ! -e repaired ] || exec sleep 600; sleep $0; echo the disk is full; exit 1"


@pytest.fixture
def site(tmp_path, monkeypatch):
    yield from own_site(tmp_path, monkeypatch)


@pytest.mark.parametrize("seconds", ["0", "2.5"])
def test_up_and_status_fail_until_a_crashing_process_runs_steadily(site, monkeypatch, seconds):
    def call(*words):
        return CliRunner().invoke(main, ["network", *words, "--home", str(site.root)], env={"ENGINE": "devnet"})

    network.up(Consortium.default(1).on_free_ports(), home=site.root, engine="devnet")
    monkeypatch.chdir(site.root.parent)
    monkeypatch.setattr(crashes, "STEADY_SECONDS", 8)
    monkeypatch.setattr(supervision, "service_programs", lambda *_: [Program("extra", ("sh", "-c", SCRIPT, seconds))])
    supervision.ServiceSettings().save(site)
    call("up")  # It may end before the first crash.
    wait_for(lambda: (site.logs / "supervisord.log").read_text().count("exited: extra") >= 3)

    status = call("status", "--format", "json")
    up = call("up")

    shown = json.loads(status.stdout)
    assert (status.exit_code, [each["endorses"] for each in shown["organisations"]]) == (1, [True])
    assert [each["problem"] for each in shown["crashes"]] == ["extra keeps crashing: the disk is full"]
    assert (up.exit_code, up.stdout) == (1, "")
    assert "the disk is full" in up.stderr
    assert "problem  extra keeps crashing: the disk is full" in call("status").stdout

    (site.root / "repaired").touch()
    assert call("restart", "extra").exit_code == 0
    assert [call(command).exit_code for command in ("up", "status")] == [0, 0]
