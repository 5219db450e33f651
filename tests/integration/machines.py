"""Machines for tests: network namespaces joined by a bridge, each with a name, a directory and a hosts file of its own.

Everything belongs to one process a namespace and goes with it; nothing is added to this machine's own network.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

_TOOLS = ("ip", "mount", "nsenter", "unshare")
_SBIN = {"PATH": f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"}
# Its input ends with the test, even if that is killed. It then ends what still runs in its namespace.
_KEEP = """
import contextlib, os, signal, sys
sys.stdin.read()
own, has_found = os.readlink("/proc/self/ns/net"), True
while has_found:
    has_found = False
    for pid in {int(name) for name in os.listdir("/proc") if name.isdigit()} - {os.getpid()}:
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{pid}/ns/net") == own:
                os.kill(pid, signal.SIGKILL)
                has_found = True
"""


class Machine:
    """One namespace. `folder` is the only one of the machines' directories that its processes see."""

    def __init__(self, name: str, address: str, folder: Path, keeper: int, switch: int) -> None:
        self.name = name
        self.address = address
        self.folder = folder
        self._keeper = keeper
        self._switch = switch

    @property
    def network_namespace(self) -> str:
        return f"/proc/{self._keeper}/ns/net"

    @property
    def in_network(self) -> list[str]:
        """The words that run a program in this machine's network, but with the caller's files."""
        return ["nsenter", f"--net={self.network_namespace}"]

    def command(self, *arguments: str) -> list[str]:
        """Return what runs a program on this machine, in its directory."""
        inside = ["nsenter", "--target", str(self._keeper), "--net", "--mount", "--"]
        # not nsenter's own --wd: that directory would be the one outside
        return [*inside, "sh", "-c", 'cd "$0" && exec "$@"', str(self.folder), *arguments]

    def run(self, *arguments: str, check: bool = True, **environment: str) -> subprocess.CompletedProcess[str]:
        """Run a program to its end."""
        done = subprocess.run(
            self.command(*arguments),
            env={**os.environ, **_SBIN, **environment},
            capture_output=True,
            text=True,
            check=False,
            timeout=170,
        )
        assert not (check and done.returncode), f"{arguments}: {done.stderr}"
        return done

    def start(self, *arguments: str, **environment: str) -> subprocess.Popen[str]:
        """Start a program; the caller ends it."""
        return subprocess.Popen(
            self.command(*arguments),
            env={**os.environ, **_SBIN, **environment},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def hide_behind(self, router: Machine, ports: Mapping[int, int]) -> None:
        """Move this machine into a private network, behind a router that takes over its address and forwards ports.

        Like many routers, it does not lead connections from inside back in.
        """
        _inside(self._keeper, f"ip link delete eth0 && ip link add eth0 type veth peer name lan netns {router._keeper}")
        _inside(self._keeper, "ip address add 192.168.7.2/24 dev eth0 && ip link set eth0 up")
        _inside(self._keeper, "ip route add default via 192.168.7.1")
        _inside(router._keeper, f"ip address flush dev eth0 && ip address add {self.address}/24 dev eth0")
        _inside(router._keeper, "ip address add 192.168.7.1/24 dev lan && ip link set lan up")
        _inside(router._keeper, "echo 1 > /proc/sys/net/ipv4/ip_forward")
        forwarded = "".join(f'iifname "eth0" tcp dport {out} dnat to 192.168.7.2:{to};' for out, to in ports.items())
        router.filter(
            f"chain in {{ type nat hook prerouting priority -100; {forwarded} }}",
            'chain out { type nat hook postrouting priority 100; oifname "eth0" masquerade; }',
        )

    def close_ports(self, only_to: Machine | None = None) -> None:
        """Drop all incoming connections, and with `only_to` all outgoing ones to other machines than that."""
        known = 'iifname "lo" accept; ct state established accept;'
        self.filter(f"chain in {{ type filter hook input priority 0; policy drop; {known} }}")
        if only_to is not None:
            allowed = f'oifname "lo" accept; ip daddr {only_to.address} accept;'
            self.filter(f"chain out {{ type filter hook output priority 0; policy drop; {allowed} }}")
            (self.folder / "hosts").write_text(f"127.0.0.1 localhost\n{only_to.address} {only_to.name}\n")

    def filter(self, *chains: str) -> None:
        """Add chains to this machine's packet filter."""
        rules = "table ip test {\n" + "\n".join(chains) + "\n}\n"
        _inside(self._keeper, f"echo {shlex.quote(rules)} | nft -f -")

    @contextmanager
    def all_traffic_captured(self, file: Path) -> Iterator[None]:
        """Write every packet between the machines into a file."""
        inside = ["nsenter", "--target", str(self._switch), "--net", "--"]
        command = [*inside, "tcpdump", "-i", "br0", "-B", "65536", "--immediate-mode", "-Z", "root", "-w", str(file)]
        with subprocess.Popen(command, env=_SBIN, stderr=subprocess.PIPE, text=True) as capture:
            try:
                assert "listening on" in capture.stderr.readline()
                yield
            finally:
                capture.terminate()
            assert "\n0 packets dropped by kernel" in capture.communicate()[1]


def why_not(*programs: str) -> str:
    """Return why there can be no such machines here, or why they lack one of these programs; "" if all is there."""
    if missing := [program for program in programs if not shutil.which(program, path=_SBIN["PATH"])]:
        return f"{', '.join(missing)} is not installed"
    if os.getuid():
        return "network namespaces need root"
    trial = "ip link add br0 type bridge && ip link add a0 type veth peer name a1 && mount -t tmpfs none /mnt"
    try:
        subprocess.run(
            ["unshare", "--net", "--mount", "sh", "-c", trial], env=_SBIN, capture_output=True, check=True, timeout=60
        )
    except (OSError, subprocess.SubprocessError) as error:
        return f"network namespaces are not to be had: {error}"
    return ""


@contextmanager
def machines(root: Path, names: Sequence[str]) -> Iterator[list[Machine]]:
    """Yield a machine for each name, which all of them resolve; end them, and what still runs on them."""
    keepers: list[subprocess.Popen[bytes]] = []

    def namespace() -> int:
        command = ["unshare", "--net", "--mount", sys.executable, "-c", _KEEP]
        keeper = subprocess.Popen(command, env=_SBIN, stdin=subprocess.PIPE, start_new_session=True)
        keepers.append(keeper)
        own = Path("/proc/self/ns/net").readlink()
        deadline = time.monotonic() + 60
        while Path(f"/proc/{keeper.pid}/ns/net").readlink() == own:
            assert time.monotonic() < deadline, "no namespace was made, and this machine's network must not change"
            time.sleep(0.01)
        return keeper.pid

    try:
        switch = namespace()
        _inside(switch, "ip link add br0 type bridge && ip link set br0 up")
        hosts = "127.0.0.1 localhost\n" + "".join(f"10.77.0.{n} {name}\n" for n, name in enumerate(names, start=1))
        made = []
        for number, name in enumerate(names, start=1):
            folder = root / name
            folder.mkdir(parents=True)
            (folder / "hosts").write_text(hosts)
            (folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")  # Nobody answers, at once.
            made.append(Machine(name, f"10.77.0.{number}", folder, namespace(), switch))
        for number, machine in enumerate(made, start=1):
            keeper = machine._keeper
            _inside(switch, f"ip link add port{number} type veth peer name eth0 netns {keeper}")
            _inside(switch, f"ip link set port{number} master br0 up")
            hidden = [other.folder for other in made if other is not machine]
            steps = [
                f"mount --bind {shlex.quote(str(machine.folder / 'hosts'))} /etc/hosts",
                f"mount --bind {shlex.quote(str(machine.folder / 'resolv.conf'))} /etc/resolv.conf",
                *(f"mount -t tmpfs none {shlex.quote(str(folder))}" for folder in hidden),
                f"ip address add {machine.address}/24 dev eth0",
                "ip link set lo up",
                "ip link set eth0 up",
            ]
            _inside(keeper, " && ".join(steps))
        yield made
    finally:
        for keeper in keepers:
            with suppress(subprocess.TimeoutExpired):
                keeper.communicate(timeout=60)
            keeper.kill()


def _inside(keeper: int, script: str) -> None:
    command = ["nsenter", "--target", str(keeper), "--net", "--mount", "--", "sh", "-euc", script]
    subprocess.run(command, env=_SBIN, capture_output=True, check=True, timeout=60)
