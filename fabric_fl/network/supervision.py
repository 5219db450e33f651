"""Start, restart and stop the network's processes with supervisord."""

from __future__ import annotations

import http.client
import os
import re
import shlex
import subprocess
import sys
import xmlrpc.client
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from fabric_fl.network import orphans
from fabric_fl.network.crashes import last_error, log_end
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkError, NoNetworkError
from fabric_fl.network.program import ProcessStatus, Program, program_environment
from fabric_fl.network.site.installation import InstalledUnit
from fabric_fl.network.site.programs import ServiceSettings, is_service_program, service_programs
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.polling import poll_until

STOP_SECONDS = 10  # between SIGTERM and SIGKILL
LOG_MEGABYTES = 20
LOG_FILES = 3  # the current log and the rotated ones
_START_SECONDS = 10.0
# supervisord reports a failed start only if a program exits within two seconds, and on a busy machine failing may take
# longer. So a program also counts as failing once it has been started this many times.
_STARTS = 3
_CONNECTION_ERRORS = (OSError, http.client.HTTPException, xmlrpc.client.ProtocolError)
_PID_FILE = "supervisord.pid"
_SERVICE_HEADING = "\n; the programs of `fabric-fl network service`\n"


class Supervisor:
    """Talk to the supervisord of one network over its Unix socket."""

    def __init__(self, home: Home) -> None:
        self._home = home
        self._seen: defaultdict[str, set[int]] = defaultdict(set)  # the process IDs seen for each program

    def is_running(self) -> bool:
        """Return whether the network's supervisord answers on its socket."""
        try:
            with self._rpc() as rpc:
                rpc.getPID()
        except xmlrpc.client.Fault:  # it is shutting down
            return True
        except _CONNECTION_ERRORS:
            return False
        return True

    def process_id(self) -> int | None:
        """Return the ID of the last supervisord that has started; None if that has shut down."""
        with suppress(OSError, ValueError):
            return int((self._home.root / _PID_FILE).read_text())
        return None

    def processes(self) -> list[ProcessStatus]:
        """Return the state of every program; none when supervisord does not run."""
        try:
            with self._rpc() as rpc:
                infos: list[dict[str, Any]] = rpc.getAllProcessInfo()
        except (*_CONNECTION_ERRORS, xmlrpc.client.Fault):  # a Fault: it is shutting down
            return []
        return [
            ProcessStatus(
                name=info["name"],
                state=info["statename"],
                pid=info["pid"],
                uptime_s=max(0, info["now"] - info["start"]) if info["pid"] else 0,
                detail=info["spawnerr"] or info["description"],
            )
            for info in infos
        ]

    def startup_error(self) -> str:
        """Return an error message if a node, contract or store exits right after starting; otherwise ""."""
        for process in (each for each in self.processes() if not is_service_program(each.name)):
            if process.pid:
                self._seen[process.name].add(process.pid)
            if process.state in ("BACKOFF", "FATAL") or len(self._seen[process.name]) >= _STARTS:
                return f"{process.name} ended as soon as it was started: {last_error(self._home, process.name)}"
        return ""

    def prepare(self, programs: Sequence[Program], notify: Callable[[str], None]) -> None:
        """Do nothing: native programs need no preparation."""

    def run(self, programs: Sequence[Program]) -> None:
        """Configure supervisord for `programs`: start those that are not running, and stop all others."""
        self._seen.clear()
        self._home.logs.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_atomically(self._home.supervisor_config, render(self._home, programs), mode=PRIVATE)
        if not self.is_running():
            self._start_supervisord()
            return
        # reload even if the file is unchanged: an interrupted `up` may have written it without reloading
        self._reload()
        self._start_stopped_programs()

    def stop(self, name: str) -> None:
        """Stop one of the network's programs, if it runs."""
        self._seen.pop(name, None)
        with self._rpc() as rpc, suppress(xmlrpc.client.Fault):
            rpc.stopProcess(name)

    def restart(self, name: str) -> None:
        """Stop one of the network's programs, and start it again.

        Raises:
            NoNetworkError: There is no such program.
        """
        known = [process.name for process in self.processes()]
        if name not in known:
            listed = f"known are {', '.join(known)}" if known else "the network is down"
            raise NoNetworkError(f"there is no program {name}: {listed}")
        self.stop(name)
        with self._rpc() as rpc:
            rpc.startProcess(name, False)

    def shutdown(self) -> None:
        """End every program, then supervisord, and return when all are gone."""
        with suppress(*_CONNECTION_ERRORS), self._rpc() as rpc:
            rpc.shutdown()
        poll_until(lambda: not self.is_running(), 0.05, STOP_SECONDS + 5)
        # Also stop processes that outlived a killed supervisord.
        orphans.end(self._home, grace_s=STOP_SECONDS)

    def log_command(self, name: str | None, lines: int, *, follow: bool) -> list[str]:
        """Return the command that prints the programs' logs.

        Raises:
            NoNetworkError: There is no such log.
        """
        wanted = [path for path in sorted(self._home.logs.glob("*.log")) if name in (None, path.stem)]
        if not wanted:
            raise NoNetworkError(f"there is no log of {name or 'a network'} in {self._home.logs}")
        return ["tail", "-n", str(lines), *(["-F"] if follow else []), *map(str, wanted)]

    def log_end(self, name: str) -> str:
        """Return the last lines of a program's log."""
        return log_end(self._home, name)

    def _start_supervisord(self) -> None:
        """Stop any orphaned processes of the network, start supervisord, and wait until it answers.

        If the network has a unit in systemd, that starts supervisord, unless it fails or this user may not start it.
        """
        orphans.end(self._home, grace_s=STOP_SECONDS)
        if (unit := InstalledUnit.find(self._home)) is not None and unit.take_over(self.is_running):
            return
        log = self._home.logs / "supervisord.log"
        command, environment = supervisord(self._home)
        with log.open("ab") as output:
            started = subprocess.run(
                command,
                cwd=self._home.root,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=environment,
                check=False,
            )
        if not poll_until(self.is_running, 0.02, 0 if started.returncode else _START_SECONDS):
            raise NetworkError(f"supervisord did not start; {log} says why")

    def _reload(self) -> None:
        with self._rpc() as rpc:
            ((added, changed, removed),) = rpc.reloadConfig()
            for group in [*changed, *removed]:
                rpc.stopProcessGroup(group)
                rpc.removeProcessGroup(group)
            for group in [*added, *changed]:
                rpc.addProcessGroup(group)

    def _start_stopped_programs(self) -> None:
        idle = [process.name for process in self.processes() if process.state in ("STOPPED", "EXITED", "FATAL")]
        with self._rpc() as rpc:
            for name in idle:
                with suppress(xmlrpc.client.Fault):  # it has been restarted automatically meanwhile
                    rpc.startProcess(name, False)

    @contextmanager
    def _rpc(self) -> Iterator[Any]:
        from supervisor.xmlrpc import SupervisorTransport

        transport = SupervisorTransport(serverurl=f"unix://{self._home.supervisor_socket}")
        # The URL is a placeholder: the transport connects to the Unix socket.
        with xmlrpc.client.ServerProxy("http://127.0.0.1", transport=transport) as proxy:
            yield proxy.supervisor


def supervisord(home: Home) -> tuple[list[str], dict[str, str]]:
    """Return the command that starts the supervisor in the network's directory, and its environment."""
    command = [sys.executable, "-m", "supervisor.supervisord", "-c", home.supervisor_config.name]
    return command, {**program_environment(os.environ), **orphans.mark(home)}


def render(home: Home, programs: Sequence[Program]) -> str:
    """Return the text of supervisord.conf.

    Its paths are relative to the network's directory, where supervisord starts: an absolute path may contain characters
    that supervisord's parser cannot read, even if they are escaped.
    """
    is_in_home = home.supervisor_socket.parent == home.root
    sections = [
        _ini_section(
            "supervisord",
            logfile="logs/supervisord.log",
            pidfile=_PID_FILE,
            childlogdir="logs",
            directory=".",
            umask="077",
        ),
        _ini_section(
            "unix_http_server",
            file=home.supervisor_socket.name if is_in_home else str(home.supervisor_socket),
            chmod="0700",
        ),
        _ini_section(
            "rpcinterface:supervisor",
            **{"supervisor.rpcinterface_factory": "supervisor.rpcinterface:make_main_rpcinterface"},
        ),
    ]
    return with_service(home, "\n".join([*sections, *map(_program_section, programs)]))


def with_service(home: Home, text: str) -> str:
    """Return the text of a supervisord.conf with the programs that `network service` has asked for at its end.

    One of the network's own processes keeps these sections as they are. If the standing participant changed its own
    section while it follows a change of membership, it would be stopped before it could start anything again.
    """
    settings, nodes = ServiceSettings.load(home), text.partition(_SERVICE_HEADING)[0]
    if orphans.mark(home).items() <= os.environ.items() and home.supervisor_config.exists():
        return "".join((nodes, *home.supervisor_config.read_text().partition(_SERVICE_HEADING)[1:]))
    return nodes if settings is None else nodes + service_sections(home, settings)


def service_sections(home: Home, settings: ServiceSettings) -> str:
    """Return the sections of supervisord.conf that run the standing participants and the renewal.

    Raises:
        ValueError: supervisord cannot read one of the settings.
    """
    return _SERVICE_HEADING + "\n".join(map(_program_section, service_programs(home, settings)))


def _program_section(program: Program) -> str:
    """Return the section of supervisord.conf that runs one program, restarts it and keeps its log."""
    return _ini_section(
        f"program:{program.name}",
        command=_escape_percent(shlex.join(program.command)),
        environment=",".join(
            f"{name}={_quote_environment_value(value)}" for name, value in sorted(program.environment.items())
        ),
        autostart="true",
        autorestart="true",
        startsecs="2",
        startretries=str(2**31 - 1),  # for ever; each retry waits a second longer
        stopsignal="TERM",
        stopwaitsecs=str(STOP_SECONDS),
        stopasgroup="true",
        killasgroup="true",
        redirect_stderr="true",
        stdout_logfile=f"logs/{program.name}.log",
        stdout_logfile_maxbytes=f"{LOG_MEGABYTES}MB",
        stdout_logfile_backups=str(LOG_FILES - 1),
    )


def _ini_section(name: str, **options: str) -> str:
    for option, value in options.items():
        if re.search(r"\s[;#]|\n", value):  # supervisord would read these as a comment or a new line.
            raise ValueError(f"supervisord cannot read {option} = {value!r}")
    return "\n".join([f"[{name}]", *(f"{option} = {value}" for option, value in options.items()), ""])


def _escape_percent(value: str) -> str:
    """Double each percent sign, which supervisord would otherwise expand."""
    return value.replace("%", "%%")


def _quote_environment_value(value: str) -> str:
    if '"' in value or value != value.strip("'"):
        raise ValueError(f"supervisord cannot pass on the quotation mark in {value!r}")
    return f'"{_escape_percent(value)}"'
