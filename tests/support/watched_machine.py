"""Run commands under umask 022, and compare their sockets and files with docs/reference/ports.md.

The machine is sampled five times a second, and whenever a program asks for it. A socket that lives between two samples
is missed. So is such a file, unless Python deletes it, renames it or changes its mode: see watched/sitecustomize.py.
"""

from __future__ import annotations

import base64
import gzip
import io
import json
import os
import re
import stat
import struct
import subprocess
import sys
import tempfile
import threading
import zipfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from file_modes import ENTER, READ, WRITE, is_open_to_others
from listening_sockets import Socket, listening, marked_and_descendants
from process_time import all_pids
from waiting import wait_for
from watched_jobs import MARK, NAMES

import fabric_fl as fl
from fabric_fl.network.orphans import end_marked
from hlf.osutil.ports import RESERVATIONS, free_ports, private_directory

SUPPORT = Path(__file__).parent
COMMAND = Path(sys.executable).with_name("fabric-fl")
NETWORK = {"orderer", "peer", "CA", "supervisor"}
"""The rows that every network has."""
_VARIABLE = "WATCHED_NOTES"
_RECORDS = (str(MARK)[:9].encode(), struct.pack("f", MARK), struct.pack("d", MARK), struct.pack("i", int(MARK * 1e6)))
"""The mark as text, in arrays, and in a table that was read with six decimals."""
_PEM_KEY = re.compile(rb"PRIVATE KEY-----(\s|\\n)+[\w+/]{40}")
_PROGRAMS = {
    "supervisor": r"unix .* of .*supervisor\.supervisord",
    # Since Python 3.14, a fork server starts a loader's workers. It preloads only `__main__`, unlike the next one.
    "loader's worker": r"unix .*/pymp-.* of .*(watched_jobs.* with_loader|multiprocessing\.forkserver.*\['__main__'\])",
    "table reader": r"unix .*/pymp-.* of .*(coordinator serve|multiprocessing\.forkserver)",
    "peer's chaincode port": r"tcp .* of .*/peer node start",
    "page for joining": r"tcp .* of .*fabric-fl join`",
    "torchrun": r"tcp .* of .*watched_jobs as_rank",
}
"""How the sockets are recognised whose address is chosen when they open. Only torchrun has several in a process."""


class Row(NamedTuple):
    """A row of the manual's table: the cell with the address, and the code spans of the last cell."""

    address: str
    without_credentials: set[str]


def _read_table() -> Iterator[tuple[str, Row]]:
    lines = [
        line
        for line in (SUPPORT.parents[1] / "docs/reference/ports.md").read_text().splitlines()
        if line.startswith("|")
    ]
    for line in lines[2:]:
        name, address, _, gets = (cell.strip() for cell in line.split("|")[1:-1])
        if address:
            yield re.sub(r"\[(.*)\]\(.*\)", r"\1", name), Row(address, set(re.findall("`(.+?)`", gets)))


TABLE = dict(_read_table())


class WatchedMachine:
    """A working folder, a home and a temporary folder that others may enter, and the commands that run there.

    Attributes:
        ports: The table's row for each TCP port that a test or a network has chosen.
        is_published: Whether consortium.yaml names another host than localhost.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.ports: dict[int, str] = {}
        self.is_published = False
        self._notes = folder / "notes"
        self._notes.mkdir(mode=0o700)
        self._started: list[subprocess.Popen] = []
        self._older_pids = all_pids()  # These processes cannot be the machine's, so they are never examined.
        self._sockets: dict[int, Socket] = {}
        self._is_private: dict[int, bool] = {}  # of Unix sockets, by inode
        self._readable: set[tuple[str, bytes]] = set()
        self._lock = threading.RLock()
        # Ports belong to the real machine, so the commands must see its reservations.
        own = folder / private_directory().name
        own.mkdir(mode=0o700)
        (own / RESERVATIONS).symlink_to(private_directory() / RESERVATIONS)

    def start(self, *command: object) -> subprocess.Popen:
        """Start a command, which is ended with the machine."""
        paths = [str(SUPPORT / "watched"), str(SUPPORT), *filter(None, [os.environ.get("PYTHONPATH")])]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("XDG_")}
        environment |= dict.fromkeys(("HOME", "TMPDIR"), str(self.folder))
        environment |= {_VARIABLE: str(self._notes), "PYTHONPATH": os.pathsep.join(paths)}
        environment |= {"FABRIC_FL_PROFILE": str(self.profile(1))}
        with (self._notes / "output").open("a") as output:
            words = list(map(str, command))
            process = subprocess.Popen(
                words, cwd=self.folder, env=environment, stdout=output, stderr=output, umask=0o22
            )
        self._started.append(process)
        return process

    def run(self, *command: object) -> None:
        """Run a command, which must succeed."""
        assert self.start(*command).wait() == 0, command

    def run_jobs(self, *names: str) -> None:
        """Run functions of watched_jobs.py, in one process."""
        self.run(sys.executable, "-m", "watched_jobs", *names)

    def serve(self, row: str, *command: object) -> subprocess.Popen:
        """Start a command, and wait until it has a socket of this row."""
        process = self.start(*command)
        wait_for(lambda: process.poll() is not None or row in map(self.row_of, self.look()), 300, 0.5)
        assert process.poll() is None, command
        return process

    def network_up(self, count: int, engine: str = "devnet", host: str = "localhost") -> None:
        """Start a network of registered organisations. On Fabric, their stores are served."""
        self.is_published = host != "localhost"
        organisations = [
            {
                "name": f"org{number}",
                "msp_id": f"Org{number}MSP",
                "peers": [f"{host}:{self.port_for('peer')}"],
                "ca": f"{host}:{self.port_for('CA')}",
                "chaincode": f"{host}:{self.port_for('contract')}",
            }
            | ({"blobs": f"https://{host}:{self.port_for('store')}"} if engine == "fabric" else {})
            for number in range(1, count + 1)
        ]
        consortium = {
            "schema": 1,
            "channel": "fl",
            "orderers": [f"{host}:{self.port_for('orderer')}"],
            "organisations": organisations,
        }
        (self.folder / "consortium.yaml").write_text(json.dumps(consortium))
        self.run(COMMAND, "network", "up", "--engine", engine, "--consortium", "consortium.yaml")
        # An operator may have made these folders, so what is in them must not rely on their modes.
        (self.folder / ".network").chmod(0o755)
        for number, name in enumerate(NAMES[:count], start=1):
            self.profile(number).chmod(0o755)
            with fl.connect(self.profile(number)) as me:
                me.register(name)

    def profile(self, number: int) -> Path:
        return self.folder / f".network/org{number}"

    def port_for(self, row: str) -> int:
        """Return a free port for a socket of this row."""
        port = wait_for(lambda: set(free_ports(1)) - self.ports.keys()).pop()
        self.ports[port] = row
        return port

    def row_of(self, socket: Socket) -> str | None:
        if socket.protocol == "tcp" and socket.port in self.ports:
            return self.ports[socket.port]
        return next((row for row, pattern in _PROGRAMS.items() if re.match(pattern, str(socket))), None)

    def look(self) -> list[Socket]:
        """Note the files that others can read and the sockets; return those that listen now."""
        with self._lock:
            requests = list(self._notes.glob("look-*"))
            pids = all_pids()
            self._older_pids &= pids
            sockets = listening(marked_and_descendants(pids - self._older_pids, f"{_VARIABLE}={self._notes}"))
            checks = set(self._noted("check"))
            sockets = [socket for socket in sockets if str(socket.inode).encode() not in checks]
            for socket in sockets:
                self._sockets.setdefault(socket.inode, socket)
                with suppress(FileNotFoundError, ProcessLookupError):
                    self._examine(socket)
            self._read_open_files(self.folder)
            for request in requests:
                request.unlink()
            return sockets

    def socket_problems(self, rows: set[str]) -> list[str]:
        """Return how the sockets so far differ from these rows of the table."""
        with self._lock:
            self.look()
            seen = {socket: self.row_of(socket) for socket in self._sockets.values()}
        problems = [f"nothing listened as {row}" for row in rows - set(seen.values())]
        counts = Counter((socket.pid, row) for socket, row in seen.items() if row in _PROGRAMS.keys() - {"torchrun"})
        for socket, row in seen.items():
            if row not in rows & TABLE.keys() or counts[socket.pid, row] > 1:
                problems.append(f"unexpected: {socket}")
            elif not self._is_at(socket, TABLE[row].address):
                problems.append(f"not where the table says, or open to others: {socket}")
        return problems

    def exposed_files(self) -> set[str]:
        """Return the files that others could read at some time, and that then held a marked record or a key."""
        with self._lock:
            self.look()
            noted = (note.partition(b"\0") for note in self._noted("file"))
            readable = self._readable | {(path.decode(), content) for path, _, content in noted}
        wanted = [*_RECORDS, *(form for secret in self._noted("secret") if secret for form in _forms(secret))]
        unpacked = ((path, _unpacked(content)) for path, content in readable)
        return {path for path, data in unpacked if _PEM_KEY.search(data) or any(each in data for each in wanted)}

    def assert_as_documented(self, rows: set[str]) -> None:
        """Assert that exactly these rows have listened, each at its address, and that no file was exposed."""
        problems = [*self.socket_problems(rows), *(f"others can read {path}" for path in self.exposed_files())]
        assert not problems, "\n".join(problems)

    def close(self) -> None:
        """End all processes, and print their output, which pytest shows after a failure."""
        end_marked(_VARIABLE, str(self._notes), 20)
        for process in self._started:
            process.kill()
            process.wait()
        print(b"".join(self._noted("output")).decode(errors="replace"))

    def _noted(self, kind: str) -> list[bytes]:
        return [file.read_bytes() for file in self._notes.glob(f"{kind}*")]

    def _examine(self, socket: Socket) -> None:
        """Note what cannot be found out after the socket's process has ended."""
        folder = Path(f"/proc/{socket.pid}/cwd").readlink()
        if socket.protocol == "unix":
            path = folder / re.sub(r"\.sock\.\d+$", ".sock", socket.host)  # supervisord renames its socket.
            is_open = socket.host.startswith("@") or is_open_to_others(path, WRITE, self.folder)
            self._is_private[socket.inode] = self._is_private.get(socket.inode, True) and not is_open
        elif "devnet devnet.json" in socket.command:
            config = json.loads((folder / "devnet.json").read_text())
            self.ports[config["orderer"]["port"]] = "orderer"
            for organisation in config["organisations"]:
                self.ports |= {organisation["peer_port"]: "peer", organisation["ca_port"]: "CA"}

    def _is_at(self, socket: Socket, address: str) -> bool:
        if socket.protocol == "unix":
            return address.startswith("Unix socket") and self._is_private.get(socket.inode, False)
        if address.startswith("all interfaces") or (address.startswith("published") and self.is_published):
            return True
        return socket.is_loopback and address.startswith(("loopback", "published", "as `--"))

    def _read_open_files(self, folder: Path) -> None:
        for path in folder.iterdir():
            with suppress(FileNotFoundError):
                mode = path.lstat().st_mode
                if mode & ENTER and stat.S_ISDIR(mode):
                    self._read_open_files(path)
                elif mode & READ and stat.S_ISREG(mode):
                    file = str(path), path.read_bytes()
                    # It may have been closed before it was written.
                    if file not in self._readable and is_open_to_others(path, READ, self.folder):
                        self._readable.add(file)


@contextmanager
def watched_machine() -> Iterator[WatchedMachine]:
    """Yield a new machine, and watch it. Its folder has a short path, because sockets are made in it."""
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(1) as pool:
        machine = WatchedMachine(Path(folder).resolve())
        ended = threading.Event()

        def watch() -> None:
            while not ended.wait(0.2):
                machine.look()

        watching = pool.submit(watch)
        try:
            yield machine
        finally:
            ended.set()
            machine.close()
            watching.result()


def _forms(secret: bytes) -> list[bytes]:
    encoded = (base64.b64encode(secret), base64.urlsafe_b64encode(secret))
    return [secret, secret.hex().encode(), *(text.rstrip(b"=") for text in encoded)]


def _unpacked(content: bytes) -> bytes:
    with suppress(zipfile.BadZipFile), zipfile.ZipFile(io.BytesIO(content)) as archive:
        return b"".join(map(archive.read, archive.namelist()))
    with suppress(gzip.BadGzipFile, EOFError):
        return gzip.decompress(content)
    return content
