"""Run a task with the Python features removed that macOS and Windows lack. Neither system itself is tested."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from task_processes import finish, running_network

from fabric_fl.network import Consortium

COMMAND = Path(sys.executable).with_name("fabric-fl")
MACOS = ("sched_getaffinity", "posix_fadvise", "posix_fallocate", "fdatasync", "preadv", "pwritev", "O_DIRECT")
WINDOWS = (
    *MACOS,
    *("pread", "pwrite", "fchmod", "getuid", "geteuid", "getgid", "getegid", "sysconf"),
    *("O_NOFOLLOW", "O_CLOEXEC", "O_NONBLOCK", "O_DIRECTORY"),
)
# Python reads this file when it starts, in the process that aggregates as well.
POSIX_MODULES = ("fcntl", "resource", "pwd", "grp")
WITHOUT = """\
import os, sys
for name in {modules}:
    sys.modules[name] = None
for name in {names}:
    delattr(os, name)
"""
NO_DIRECTORIES = """\
def opened(path, *arguments, real=os.open, **others):
    if os.path.isdir(path):
        raise PermissionError(13, "Permission denied", path)
    return real(path, *arguments, **others)
os.open = opened
"""


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    home = tmp_path_factory.mktemp("network") / ".network"
    with running_network(home, Consortium.default(3).on_free_ports(), "devnet") as running:
        yield running


@pytest.mark.parametrize(
    ("system", "start"),
    [
        ("macos", WITHOUT.format(modules=(), names=MACOS)),
        ("windows", WITHOUT.format(modules=POSIX_MODULES, names=WINDOWS) + NO_DIRECTORIES),
    ],
    ids=["macos", "windows"],
)
def test_training_and_the_audit_need_nothing_that_other_systems_lack(network, tmp_path, monkeypatch, system, start):
    network.create_task(system)
    (tmp_path / "sitecustomize.py").write_text(start)
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join((str(tmp_path), os.environ.get("PYTHONPATH", ""))))
    monkeypatch.setenv("FABRIC_FL_PROFILE", str(network.folders[1]))
    has_it = [sys.executable, "-c", "import os; print(hasattr(os, 'sched_getaffinity'))"]
    assert subprocess.run(has_it, capture_output=True, text=True, check=True).stdout == "False\n"

    (digest,) = finish([network.start(index, system) for index in range(3)])
    audit = command("audit", system)
    command("audit", "export", system, tmp_path / "task.tar")
    verified = command("audit", "verify", tmp_path / "task.tar")

    assert digest == network.digests(system)[-1]
    assert audit["identical"] is True
    assert verified["holds"]
    assert verified["recomputed"]


def test_a_network_is_refused_where_its_processes_cannot_run(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(WITHOUT.format(modules=POSIX_MODULES, names=WINDOWS))
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join((str(tmp_path), os.environ.get("PYTHONPATH", ""))))

    done = subprocess.run([COMMAND, "network", "up"], cwd=tmp_path, capture_output=True, text=True, check=False)

    assert done.returncode == 1
    assert "need Linux or macOS" in done.stderr
    assert "Traceback" not in done.stderr


def command(*arguments):
    done = subprocess.run(
        [COMMAND, *map(str, arguments), "--format", "json"], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)
