"""What tests of `participant serve` share: a small task, its data, the monitoring port, and the service."""

import http.client
import json
import os
import shlex
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import numpy as np
from guard import VARIABLE
from waiting import wait_for

import fabric_fl
from fabric_fl import network
from fabric_fl.cli.support.session import open_session
from fabric_fl.learning import describe_mlp
from fabric_fl.network import Consortium, orphans
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor import examine
from fabric_fl.network.supervision import Supervisor
from hlf.osutil.ports import free_ports

COMMAND = Path(sys.executable).with_name("fabric-fl")
SERVICE = [sys.executable, "-m", "fabric_fl.network.systemd"]
ENTRY = "{data: data.npz, creators: [Org1MSP], privacy: plain}"
_FIELDS = {"rounds": 2, "budget": 0, "patience_s": 600, "masking": False}
_STAND_INS = {
    "sudo": '[ "$1" != -n ] || shift; exec "$@"',
    "install": 'cp "$3" "$HOME/unit"',
    "systemctl": f"""[ "$1" != show ] || printf 'ActiveState=active\\nMainPID=%s\\n' "$(cat "$HOME/pid")"
[ "$1" = restart ] || exit 0
cd "$(sed -n 's/^WorkingDirectory=//p' "$HOME/unit")"
eval "set -- $(sed -n 's/^ExecStart=//p' "$HOME/unit")"
env -i PATH=/usr/bin:/bin TMPDIR="${{TMPDIR:-/tmp}}" PYTHONPATH="$PYTHONPATH" {VARIABLE}="${VARIABLE}" "$@" \\
    >> "$HOME/journal" 2>&1 < /dev/null &
echo $! > "$HOME/pid\"""",
}


def write_data(file: Path, seed: int = 1) -> None:
    x = np.random.default_rng(seed).uniform(-1, 1, (60, 2)).astype(np.float32)
    np.savez(file, x=x, y=(x[:, 0] > 0).astype(np.float32))


def assign(profile: Path, *entries: str) -> None:
    """Replace an organisation's assignments in one step."""
    (profile / "new.yaml").write_text(f"schema: 1\nassignments: [{', '.join(entries)}]\n")
    (profile / "new.yaml").replace(profile / "assignments.yaml")


def creating(profile: str, name: str, hidden: int = 4, **fields: object) -> str:
    """Return the shell command that does what `create` does, on a machine that has only fabric-fl."""
    program = "import fabric_fl as fl\nfrom fabric_fl.learning import describe_mlp\n"
    program += f"with fl.connect({profile!r}) as me:\n"
    program += f"    me.create_task({name!r}, describe_mlp([2, {hidden}, 1], seed=1), **{_FIELDS | fields!r})"
    return f"python -c {shlex.quote(program)}"


def create(profile: Path, name: str, *, first_model: int = 1, **fields: object) -> None:
    with fabric_fl.connect(profile) as me:
        me.create_task(name, describe_mlp([2, 4, 1], seed=first_model), **_FIELDS | fields)


def get(port: int, path: str, host: str = "127.0.0.1", **headers: str) -> tuple[int, str]:
    """Return the status and the text of an answer; (0, "") if nothing listens."""
    connection = http.client.HTTPConnection(host, port, timeout=30)
    try:
        connection.request("GET", path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except ConnectionError:
        return 0, ""
    finally:
        connection.close()


def health(port: int) -> dict[str, str]:
    return json.loads(get(port, "/healthz")[1] or "{}")


def metrics(port: int) -> dict[str, float]:
    lines = [line.rpartition(" ") for line in get(port, "/metrics")[1].splitlines() if not line.startswith("#")]
    return {name: float(value) for name, _, value in lines}


def own_site(tmp_path, monkeypatch):
    """Yield, as a fixture does, the network's directory of a machine with its own home folder."""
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
    kept = {name: value for name, value in os.environ.items() if name.startswith(("TMPDIR", "PYTHON", VARIABLE))}
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "SITE": str(home.root.parent), **kept}
    with subprocess.Popen([*before, *SERVICE], cwd=home.root, env=environment, stdout=subprocess.DEVNULL) as service:
        try:
            yield service
        finally:
            service.terminate()
    assert orphans.find(home) == []


def write_systemd_stand_ins(folder):
    """Write the programs that `network service --install` calls. They keep the unit in HOME, and run its command."""
    for name, script in _STAND_INS.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)


def pids(home):
    return {process.name: process.pid for process in Supervisor(home).processes()}


def await_end(profile, task):
    with open_session(profile) as session:
        wait_for(lambda: session.ledger.head(task).status == "finished", 200, 0.5)


def problems(home):
    return [finding.problem for check in examine(home.root) for finding in check.findings]
