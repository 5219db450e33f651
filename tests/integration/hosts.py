"""Hosts for tests: machines on which Debian boots, with a real systemd, fabric-fl's wheel and a new account.

systemd-nspawn runs each in its machine's network. All that a host changes is in the test's folder, except for an empty
control group without limits, which is removed with it.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from guard import VARIABLE
from images import PATH, SCRATCH, SCRATCH_PREFIX, Image, scratch_folder
from machines import Machine, machines
from waiting import wait_for

from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program

USER, USER_ID = "fl", 1500
_PROGRAMS = {
    "debootstrap": "Debian's debootstrap",
    "systemd-nspawn": "Debian's systemd-container",
    "ip": "Debian's iproute2",
    "helm": "Helm",
    "micromamba": "micromamba",
}
_UNWANTED = ("apt-daily.timer", "apt-daily-upgrade.timer", "console-getty.service", "e2scrub_reap.service")
_BOOT = """
layers=$1 disk=$2 network=$3; shift 3
for group in $CONTROL_GROUPS; do mkdir -p "$group"; echo $$ > "$group/cgroup.procs"; done
mount -t tmpfs tmpfs /run
mkdir -p "$disk/files" "$disk/work" "$disk/root"
mount -t overlay overlay -o "lowerdir=$layers,upperdir=$disk/files,workdir=$disk/work" "$disk/root"
exec systemd-nspawn --quiet --boot --directory "$disk/root" --register=no --keep-unit --console=passive \
    --link-journal=no --resolv-conf=off --timezone=off --network-namespace-path="$network" "$@"
"""


def missing_for_hosts(*, with_systemd: bool = True) -> list[str]:
    """Return what this machine lacks to run hosts, and pods beside them; without systemd, only what pods need."""
    needed = {name: what for name, what in _PROGRAMS.items() if with_systemd or name != "systemd-nspawn"}
    path = f"{os.environ.get('PATH', '')}:{PATH}"
    return ["root"] * bool(os.getuid()) + [what for name, what in needed.items() if not shutil.which(name, path=path)]


class Host:
    """A machine that boots an image. Its account may use sudo, and its home folder is the machine's folder."""

    def __init__(self, machine: Machine, image: Image, disk: Path) -> None:
        self.machine, self.folder = machine, machine.folder
        self._image, self._disk = image, disk
        self._name = f"{disk.parent.name}-{disk.name}".replace("_", "x")
        self._groups = [group / self._name for group in _control_groups()]
        self._container: subprocess.Popen[bytes] | None = None
        self._systemd = 0
        os.chown(self.folder, USER_ID, USER_ID)

    def boot(self) -> None:
        """Switch it on, and wait until systemd has started its units."""
        is_new = not self._disk.exists()
        programs = {name: path for name in FABRIC_PROGRAMS if (path := find_program(name, os.environ))}
        options = [f"--machine={self._name}", f"--bind={self.folder}", f"--bind-ro={self.folder}/hosts:/etc/hosts"]
        options += [f"--bind-ro={path.resolve()}:/opt/fabric/{name}" for name, path in programs.items()]
        options += ["--", "systemd.show_status=no", *(f"systemd.mask={unit}" for unit in _UNWANTED)]
        arguments = [":".join(self._image.layers), self._disk, self.machine.network_namespace, *options]
        variables = {"PATH": PATH, "CONTROL_GROUPS": " ".join(map(str, self._groups))}
        variables[VARIABLE] = os.environ.get(VARIABLE, "")
        self._container = subprocess.Popen(
            ["unshare", "--mount", "sh", "-euc", _BOOT, "sh", *arguments], env=variables, stdin=subprocess.DEVNULL
        )
        self._systemd = wait_for(self._find_systemd)
        wait_for(lambda: self.as_root("systemctl is-system-running --wait || true") in ("running\n", "degraded\n"), 120)
        if is_new:
            self.as_root(
                f"useradd --uid {USER_ID} --no-create-home --home-dir {self.folder} {USER}\n"
                f"echo '{USER} ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/{USER}\n"
                "echo 'Defaults !fqdn' > /etc/sudoers.d/names"
            )

    def cut_power(self) -> None:
        """End all its processes at once."""
        if self._container is None:
            return
        if self._container.poll() is None:  # Otherwise another process may have its systemd's ID by now.
            with suppress(ProcessLookupError):
                os.kill(self._systemd or self._container.pid, signal.SIGKILL)
        self._container.wait(120)
        self._container, self._systemd = None, 0
        for group in self._groups:
            _remove_group(group)

    def reinstall(self) -> None:
        """Boot a switched-off host as a new one. Its home folder stays."""
        shutil.rmtree(self._disk)
        self.boot()

    def as_root(self, script: str) -> str:
        """Run a script as root, and return its output."""
        done = subprocess.run(
            [*self._inside(), "sh", "-euc", script], env={"PATH": PATH}, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, f"{script}: {done.stderr}"
        return done.stdout

    def run(self, *arguments: str, check: bool = True, **environment: str) -> subprocess.CompletedProcess[str]:
        """Run a program to its end, as `start` does."""
        with self.start(*arguments, **environment) as process:
            try:
                printed, errors = process.communicate(timeout=600)
            finally:
                process.kill()
        assert not (check and process.returncode), f"{arguments}: {printed}{errors}"
        return subprocess.CompletedProcess(arguments, process.returncode, printed, errors)

    def start(self, *arguments: str, **environment: str) -> subprocess.Popen[str]:
        """Start a program as the account, in its home folder and without a terminal. PATH is always the host's."""
        variables = {"HOME": str(self.folder), "USER": USER, "LANG": "C.UTF-8", **environment}
        variables["PATH"] = f"{self._image.environment['PATH']}:/opt/fabric"
        account = ["setpriv", f"--reuid={USER_ID}", f"--regid={USER_ID}", "--init-groups"]
        return subprocess.Popen(
            [*self._inside(), *account, "env", f"--chdir={self.folder}", *arguments],
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def _inside(self) -> list[str]:
        assert self._container is not None
        assert self._container.poll() is None, "the host has ended"
        return ["nsenter", "--all", "--target", str(self._systemd)]

    def _find_systemd(self) -> int:
        assert self._container is not None
        assert self._container.poll() is None, "systemd-nspawn has ended"
        for status in Path("/proc").glob("[0-9]*/status"):
            with suppress(OSError):
                text = status.read_text()
                if text.startswith("Name:\tsystemd\n") and f"\nPPid:\t{self._container.pid}\n" in text:
                    return int(status.parent.name)
        return 0


def _control_groups() -> Iterator[Path]:
    """Yield this process's groups in systemd's hierarchies. Those of hosts are below them, so that limits stay."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    for _, top, kind, options, *_ in map(str.split, Path("/proc/self/mounts").read_text().splitlines()):
        if kind == "cgroup2" or "name=systemd" in options:
            yield Path(top + own["" if kind == "cgroup2" else "name=systemd"])


def _remove_group(group: Path) -> None:
    for folder, _, _ in os.walk(group, topdown=False):
        Path(folder).rmdir()


def remove_abandoned() -> None:
    """Remove the folders and control groups that tests have left because their process was killed."""
    for parent in (*_control_groups(), SCRATCH):
        for path in parent.iterdir():
            name = re.fullmatch(rf"{SCRATCH_PREFIX}(\d+)-\w{{8}}(-\d+)?", path.name)
            if name and not path.is_symlink() and not Path("/proc", name[1]).exists():
                with suppress(OSError):  # Its hosts are still shutting down, and the next run tries again.
                    shutil.rmtree(path) if parent == SCRATCH else _remove_group(path)


@contextmanager
def hosts(image: Image, names: Sequence[str], others: Sequence[str] = ()) -> Iterator[list[Host | Machine]]:
    """Yield a running host for each name, and then a bare machine for each of `others`. Remove all afterwards."""
    with ExitStack() as stack:
        folder = stack.enter_context(scratch_folder())
        all_machines = stack.enter_context(machines(folder, [*names, *others]))
        made = [Host(machine, image, folder / str(number)) for number, machine in enumerate(all_machines[: len(names)])]
        for host in made:
            stack.callback(host.cut_power)
            host.boot()
        yield [*made, *all_machines[len(names) :]]
