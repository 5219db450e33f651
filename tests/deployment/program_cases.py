"""An ordinary PyTorch program runs under a real systemd. The ledger is devnet's.

The tests build on each other, in the order of this file.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import suppress

import pytest
from hosts import Host, hosts
from images import Images
from torch_program import CREATE, PROGRAM, assignments, await_report, torch_image
from waiting import wait_for

pytestmark = pytest.mark.timeout(2400)

INSTALL = "fabric-fl network service --install --monitor 127.0.0.1:9600"


@pytest.fixture(scope="module")
def host(images: Images) -> Iterator[Host]:
    """A host that boots the image which the manual builds on ours, and has a network."""
    with hosts(torch_image(images), ["site"]) as (made,):
        shell(made, "fabric-fl network up --engine devnet --orgs 2")
        for name in ("org1", "org2"):
            shell(made, f"fabric-fl participant register {name} --profile .network/{name}")
        yield made


def shell(host: Host, script: str, *, check: bool = True) -> str:
    done = host.run("bash", "-euc", script, check=check)
    return done.stdout + done.stderr


def processes(host: Host) -> dict[str, str]:
    """Return the command and the control group of each of the account's processes, by its ID."""
    script = """for p in $(find /proc -maxdepth 1 -name '[0-9]*' -user fl); do
        echo "$p $(tail -n 1 $p/cgroup) $(tr '\\0\\n' '  ' < $p/cmdline)"; done 2>/dev/null"""
    return dict(line.split(" ", 1) for line in host.as_root(script).splitlines() if len(line.split()) > 2)


def is_in_the_unit(host: Host) -> bool:
    running = processes(host).values()
    return any("participant serve" in each for each in running) and all(
        "/fabric-fl.service " in each for each in running
    )


def test_the_service_of_a_new_account_runs_the_program(host: Host) -> None:
    folder = host.folder / ".network" / "org1"
    shutil.copy(PROGRAM, folder)
    (folder / "assignments.yaml").write_text(assignments({"tasks": ["service"], "program": ["python", "train.py"]}))
    assert not (host.folder / ".cache").exists()

    said = shell(host, f"CUDA_VISIBLE_DEVICES=1 OMP_NUM_THREADS=1 OTHER=1 {INSTALL} --env 'WARD=7, east'")
    assert "jobs get CUDA_VISIBLE_DEVICES, HOME, OMP_NUM_THREADS, WARD." in said
    assert "ok       service" in shell(host, "fabric-fl doctor")
    host.run("python", "-c", CREATE, "service", "Org1MSP", FABRIC_FL_PROFILE=str(folder))

    report = await_report(folder / "service.json", (host.folder / ".network/logs/participant-org1.log").read_text)
    variables = [report["variables"].get(name) for name in ("CUDA_VISIBLE_DEVICES", "OMP_NUM_THREADS", "WARD", "OTHER")]
    assert variables == ["1", "1", "7, east", None]
    assert "NoNewPrivs:\t1" in report["status"]
    assert (host.folder / ".cache/torch/hub/checkpoints/published.pt").exists()
    assert (folder / "service.pt").exists()
    assert '"finished"' in shell(host, "fabric-fl task show service --format json --profile .network/org1")


def test_after_down_and_up_systemctl_stops_everything(host: Host) -> None:
    log = host.folder / ".network" / "logs" / "supervisord.log"
    shell(host, "fabric-fl network down")
    starts = log.read_text().count("spawned: 'devnet'")

    assert "Warning" not in shell(host, "fabric-fl network up")

    assert is_in_the_unit(host), processes(host)
    assert log.read_text().count("spawned: 'devnet'") == starts + 1
    shell(host, "sudo systemctl stop fabric-fl")
    assert processes(host) == {}


def test_without_sudo_up_succeeds_and_names_the_command_as_doctor_does(host: Host) -> None:
    host.as_root("mv /etc/sudoers.d/fl /root")
    try:
        said = shell(host, "fabric-fl network up")
    finally:
        host.as_root("mv /root/fl /etc/sudoers.d")

    remedy = "Run `sudo systemctl start fabric-fl.service`."
    assert remedy in said
    assert remedy in shell(host, "fabric-fl doctor", check=False)
    shell(host, remedy.split("`")[1])
    wait_for(lambda: is_in_the_unit(host))


def test_the_site_returns_after_a_power_cut(host: Host) -> None:
    host.cut_power()
    host.boot()

    with suppress(AssertionError):
        wait_for(lambda: "problem" not in shell(host, "fabric-fl doctor", check=False), 90, 2)
    shell(host, "fabric-fl doctor")
    assert is_in_the_unit(host)


def test_a_unit_that_cannot_start_is_reported_with_its_last_line(host: Host) -> None:
    drop_in = "/etc/systemd/system/fabric-fl.service.d"
    host.as_root(
        f"mkdir {drop_in}; printf '[Service]\\nInaccessiblePaths=/opt/fabric-fl/lib\\n' > {drop_in}/broken.conf"
    )

    done = host.run("bash", "-c", INSTALL, check=False)

    assert done.returncode == 1
    assert re.search("has ended as soon as it was started: .*fabric_fl", done.stderr), done.stderr
    journal = "`sudo journalctl --unit fabric-fl.service` shows why."
    wait_for(lambda: journal in shell(host, "fabric-fl doctor", check=False))
    assert journal in shell(host, "fabric-fl network up")
    host.as_root(f"rm -r {drop_in}")
    assert "is started" in shell(host, f"sudo $(which fabric-fl) {INSTALL.partition(' ')[2]}")
    assert is_in_the_unit(host)
