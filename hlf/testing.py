"""Start a local network for tests and benchmarks, with devnet and the chaincodes as separate processes.

    with Network(chaincode="assets", command=["python", "assets.py"]) as network:
        with network.gateway("org1") as gateway:
            gateway.network("fl").contract("assets").submit("Create", "a1")
        network.kill("devnet")
        network.start("devnet")

All servers listen on free loopback ports, and all files are in one directory. Every process is stopped on exit, by its
process id, even if the parent process is killed.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from operator import itemgetter
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from hlf.devnet.chaincode import ChaincodeServer
from hlf.devnet.config import ChaincodeConfig, DevnetConfig, OrdererConfig, OrganizationConfig
from hlf.devnet.control import request_fault
from hlf.errors import FabricError
from hlf.gateway import Contract, EvaluateError, Gateway, connect
from hlf.osutil import child_process
from hlf.osutil.json_files import read_json
from hlf.osutil.polling import poll_until
from hlf.osutil.ports import accepts_connections, free_ports

DEVNET = "devnet"

_POLL_INTERVAL_S = 0.05
_STOP_SECONDS = 10.0


class NetworkError(RuntimeError):
    """A process failed to start or exited unexpectedly. The message includes the end of its log."""


class Network:
    """A local Fabric-compatible network for tests: a context manager that starts and stops devnet and one chaincode.

    Args:
        organizations: Number of organisations: org1, org2, … with Org1MSP, Org2MSP, ….
        endorsing: Number of organisations, from org1 on, that run the chaincode; a majority of them must endorse. The
            others' gateways forward proposals to them. None for all.
        directory: Directory for the network's files. None for a temporary one that is removed on exit.
        chaincode: The chaincode's name.
        command: The command that starts one organisation's chaincode process. Files that it names are also looked for
            in the current directory. With None, the chaincode runs inside devnet's process instead, which
            halves the computing cost.
        inside: The factory of the in-process chaincode, as ``module:name`` in an installed package. It is called with
            all MSP ids.
        environment: Added to each chaincode process's environment.
        settings: Changes to devnet's configuration, such as ``endorsement="any"`` or ``execution="once"``.
        time_limit: Seconds to wait for the network to be ready.
    """

    def __init__(
        self,
        organizations: int = 2,
        *,
        chaincode: str,
        command: Sequence[str] | None = None,
        inside: str | None = None,
        endorsing: int | None = None,
        directory: Path | None = None,
        environment: Mapping[str, str] | None = None,
        settings: Mapping[str, Any] | None = None,
        time_limit: float = 90.0,
    ) -> None:
        if command is None and inside is None:
            raise ValueError(f"{chaincode} needs a command that starts it, or the name of what makes it inside devnet")
        self.names = tuple(f"org{number}" for number in range(1, organizations + 1))
        self.msp_ids = msp_ids(organizations)
        self._endorsing = dict(list(zip(self.names, self.msp_ids, strict=True))[:endorsing])
        self.chaincode = chaincode
        self._time_limit = time_limit
        self._temporary = tempfile.TemporaryDirectory(prefix="fabric-fl-") if directory is None else None
        self.directory = Path(self._temporary.name) if self._temporary is not None else Path(directory or ".").resolve()
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        ports = iter(free_ports(2 * organizations + len(self._endorsing) + 1))
        servers = {
            msp_id: ChaincodeServer(f"127.0.0.1:{next(ports)}")
            if command is not None
            else ChaincodeServer.in_process(str(inside))
            for msp_id in self._endorsing.values()
        }
        self.config = DevnetConfig(
            **{
                "organizations": tuple(
                    OrganizationConfig(name, msp_id, peer_port=next(ports), ca_port=next(ports))
                    for name, msp_id in zip(self.names, self.msp_ids, strict=True)
                ),
                "orderer": OrdererConfig(port=next(ports)),
                "output": self.directory,
                "control_port": 0,
                "state": self.directory / DEVNET,
                "endorsement": "majority" if endorsing is None else _majority_endorsement_policy(servers),
                "chaincodes": (ChaincodeConfig(chaincode, servers),),
                **(settings or {}),
            }
        )
        self.channel = self.config.channel
        self._commands: dict[str, tuple[Sequence[str], Mapping[str, str]]] = {
            DEVNET: ((sys.executable, "-m", "hlf.devnet", "devnet.json", "--ready-file", "ready.json"), {})
        }
        if command is not None:
            self._commands |= {
                f"{chaincode}-{name}": (
                    [_absolute_if_local_file(argument, self.directory) for argument in command],
                    {
                        # `python` must be the interpreter that runs the tests, even if its environment is not
                        # activated.
                        "PATH": os.pathsep.join((str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath))),
                        "CHAINCODE_ID": f"{chaincode}_1.0",
                        "CHAINCODE_SERVER_ADDRESS": servers[msp_id].address,
                        **(environment or {}),
                    },
                )
                for name, msp_id in self._endorsing.items()
            }

    @property
    def processes(self) -> tuple[str, ...]:
        """The names of all processes: ``devnet``, and ``<chaincode>-<organisation>`` for each chaincode process."""
        return tuple(self._commands)

    def organization(self, name: str) -> Path:
        """Return the folder with an organisation's connection profile, identities and TLS roots."""
        return self.directory / name

    def gateway(self, name: str = "org1") -> AbstractContextManager[Gateway]:
        """Return a context manager that opens a `Gateway` to an organisation's peer, as that organisation's client."""
        return connect(self.organization(name))

    def pid(self, name: str) -> int:
        """Return the PID of the test network's running process with this name, such as ``devnet``."""
        return self._processes[name].pid

    def log(self, name: str) -> Path:
        """Return the path of a process's log file."""
        return self.directory / "logs" / f"{name}.log"

    def start(self, name: str) -> None:
        """Start one of the test network's stopped processes, which is devnet or a chaincode server.

        For devnet, this waits until it serves clients. For a chaincode server, it returns without waiting.

        Raises:
            NetworkError: The process is already running, or devnet did not become ready.
        """
        if name in self._processes:
            raise NetworkError(f"{name} runs already")
        command, environment = self._commands[name]
        ready = self.directory / "ready.json"
        if name == DEVNET:
            ready.unlink(missing_ok=True)
        self.log(name).parent.mkdir(parents=True, exist_ok=True)
        with self.log(name).open("ab") as log:
            self._processes[name] = child_process.start(
                command, cwd=self.directory, env={**os.environ, **environment}, output=log
            )
        if name == DEVNET:
            self._wait_until(ready.is_file)

    def fault(self, name: str, **arguments: Any) -> Any:
        """Inject a fault into devnet, such as ``fault("lag", msp_id="Org2MSP")``; see `hlf.devnet.faults`.

        Raises:
            ValueError: The fault is unknown, or its arguments are wrong.
        """
        port = read_json(self.directory / "ready.json", itemgetter("control"))
        return request_fault(port, name, **arguments)

    def kill(self, name: str, number: int = signal.SIGKILL) -> None:
        """Send a signal, by default SIGKILL, to the test network's named process, and wait until it has exited."""
        process = self._processes.pop(name)
        process.send_signal(number)
        child_process.end(process, _STOP_SECONDS)

    def restart(self, name: str) -> None:
        """Kill a process and start it again."""
        self.kill(name)
        self.start(name)

    def wait_until_ready(self) -> None:
        """Wait until the peer of every endorsing organisation in the test network can execute the chaincode.

        Raises:
            NetworkError: One of the network's processes exited, or the time limit passed.
        """
        for name, msp_id in self._endorsing.items():
            server = self.config.chaincodes[0].servers[msp_id]
            if server.inside is None:
                self._wait_until(lambda: _accepts_tcp_connections(server.address))  # noqa: B023 -- called at once
            with self.gateway(name) as gateway:
                contract = gateway.network(self.channel).contract(self.chaincode)
                self._wait_until(lambda: _can_execute(contract, msp_id))  # noqa: B023 -- called at once

    def __enter__(self) -> Self:
        try:
            self.directory.mkdir(parents=True, exist_ok=True)
            (self.directory / "devnet.json").write_text(self.config.to_json())
            for name in reversed(self._commands):  # devnet last, because starting it blocks
                self.start(name)
            self.complete_folders()
            self.wait_until_ready()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Stop the test network's processes with SIGTERM, or SIGKILL if needed, and delete its folder if temporary."""
        processes = dict(self._processes)
        self._processes.clear()
        for process in processes.values():
            process.terminate()
        for process in processes.values():
            child_process.end(process, _STOP_SECONDS)
        if self._temporary is not None:
            self._temporary.cleanup()

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Poll a condition until it holds. Raise `NetworkError` if a process exits or the time limit passes."""

        def is_ready() -> bool:
            if condition():
                return True
            for name, process in self._processes.items():
                if process.poll() is not None:
                    raise NetworkError(f"{name} ended with status {process.returncode}:\n{self._last_log_lines(name)}")
            return False

        if not poll_until(is_ready, _POLL_INTERVAL_S, self._time_limit):
            tails = "\n".join(f"{name}:\n{self._last_log_lines(name)}" for name in self._processes)
            raise NetworkError(f"the network is not ready after {self._time_limit:.0f} s\n{tails}")

    def _last_log_lines(self, name: str) -> str:
        return "\n".join(self.log(name).read_text(errors="replace").splitlines()[-20:])

    def complete_folders(self) -> None:
        """Do nothing. A subclass overrides this to add its application's files to each organisation's client folder."""


def msp_ids(organizations: int) -> tuple[str, ...]:
    """Return the MSP ids Org1MSP, Org2MSP, … for this number of organisations."""
    return tuple(f"Org{number}MSP" for number in range(1, organizations + 1))


def _absolute_if_local_file(argument: str, directory: Path) -> str:
    """Return a command-line argument in a form that still finds its file when the command runs in `directory`.

    A relative path is made absolute if the file exists in the current directory but not in `directory`. Any other
    argument is returned unchanged.
    """
    here = Path(argument)
    is_ours = not here.is_absolute() and here.is_file() and not (directory / argument).exists()
    return str(here.resolve()) if is_ours else argument


def _majority_endorsement_policy(msp_ids: Collection[str]) -> str:
    peers = ", ".join(f"'{msp_id}.peer'" for msp_id in msp_ids)
    return f"OutOf({len(msp_ids) // 2 + 1}, {peers})"


def _accepts_tcp_connections(address: str) -> bool:
    host, _, port = address.rpartition(":")
    return accepts_connections(host, int(port))


def _can_execute(contract: Contract, msp_id: str) -> bool:
    """Return whether an organisation's peer can run the chaincode, by sending a query with an empty function name."""
    try:
        contract.new_proposal("", endorsing_organizations=[msp_id]).evaluate()
    except EvaluateError as error:
        # An error response still proves that the chaincode ran.
        return any(detail.message.startswith("chaincode response") for detail in error.details)
    except FabricError:
        return False
    return True
