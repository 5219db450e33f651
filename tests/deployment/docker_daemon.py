"""Give a host a `docker` command, behind which the tests' stand-in runs each service in the files of its image.

As with Docker, the command only talks to a socket, so the service's restrictions do not reach the containers. Run as a
program, this file answers one command.
"""

from __future__ import annotations

import json
import os
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import docker_stand_in as stand_in
from hosts import USER_ID, Host
from images import ROOT, Images, Mount, scratch_folder

from fabric_fl.network.engine import find_program

_CLIENT = """#!/usr/bin/python3 -S
import json, socket, sys
with socket.socket(socket.AF_UNIX) as daemon:
    daemon.connect("{socket}")
    daemon.sendall(json.dumps(sys.argv[1:]).encode() + b"\\n")
    status, printed, errors = json.load(daemon.makefile())
sys.stdout.write(printed)
sys.stderr.write(errors)
sys.exit(status)
"""
_FABRIC = {"ca": "fabric-ca-server", "orderer": "orderer", "peer": "peer"}


class Daemon:
    """The stand-in for Docker on one host.

    Args:
        place: The stand-in's folder.
        images: The folder of the images.
        in_network: The words that run a command in the host's network.
    """

    def __init__(self, place: str, images: str, in_network: list[str]) -> None:
        self._settings = json.dumps([place, images, in_network])
        self.place, self._images, self._in_network = Path(place), Images(Path(images)), in_network

    def answer(self, arguments: list[str]) -> subprocess.CompletedProcess[str]:
        """Carry out a command of `docker`, with the checkout as its working folder."""
        variables = os.environ | {"DOCKER_STAND_IN": str(self.place), "PYTHONPATH": os.pathsep.join(sys.path)}
        is_simple = arguments[0] not in ("build", "pull") and not {"up", "restart"} & {*arguments}
        program = ["-S", stand_in.__file__] if is_simple else [__file__, self._settings]  # The first starts sooner.
        command = [sys.executable, *program, *arguments]
        return subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, check=False)

    def execute(self, service: dict, *command: str) -> str:
        """Run a command with a service's image, mounts and user, as `docker compose exec` does; return its output."""
        done = subprocess.run(self._words(service, list(command)), capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start(self, name: str, service: dict) -> int:
        command = [*self._images[service["image"]].entrypoint, *service.get("command", ())]
        with (self.place / f"{name}.log").open("ab") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            return subprocess.Popen(self._words(service, command), start_new_session=True, **streams).pid

    def pull(self, arguments: list[str]) -> None:
        kind = arguments[-1].removeprefix("hyperledger/fabric-").partition(":")[0]
        self._images.with_programs(arguments[-1], [find_program(_FABRIC[kind], os.environ)])
        stand_in.take_image(arguments)

    def build(self, arguments: list[str]) -> None:
        given = dict(each.split("=", 2)[1:] for each in arguments if each.startswith("--build-arg="))
        tag, file = (arguments[arguments.index(option) + 1] for option in ("--tag", "--file"))
        self._images.build(tag, Path(file), Path(arguments[-1]).absolute(), given)
        stand_in.take_image(arguments)

    def _words(self, service: dict, command: list[str]) -> list[str]:
        assert (service["read_only"], service["cap_drop"], service["network_mode"]) == (True, ["ALL"], "host")
        mounts = [Mount(each["source"], each["target"], each.get("read_only", False)) for each in service["volumes"]]
        mounts.append(Mount(Path(service["working_dir"]).with_name("hosts"), "/etc/hosts", is_read_only=True))
        variables = {name: value.replace("$$", "$") for name, value in service["environment"].items()}
        options = {"user": service["user"], "folder": service["working_dir"], "tmpfs": service["tmpfs"]}
        return [*self._in_network, *self._images[service["image"]].container(command, variables, mounts, **options)]


@contextmanager
def docker_on(host: Host, images: Images) -> Iterator[Daemon]:
    """Install `docker` on a host, and answer its commands one after the other. End all containers afterwards."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            done = daemon.answer(json.loads(self.rfile.readline()))
            with suppress(BrokenPipeError):  # The caller has been stopped.
                self.wfile.write(json.dumps([done.returncode, done.stdout, done.stderr]).encode())

    socket = host.folder / "docker.sock"
    (host.folder / "client").write_text(_CLIENT.format(socket=socket))
    host.as_root(f"install -m 755 {host.folder}/client /usr/local/bin/docker")
    with scratch_folder() as place, socketserver.UnixStreamServer(str(socket), Handler) as server:
        daemon = Daemon(str(place), str(images.folder), host.machine.in_network)
        os.chown(socket, USER_ID, USER_ID)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield daemon
        finally:
            server.shutdown()
            daemon.answer(["compose", "--file", "", "down"])


if __name__ == "__main__":
    own = Daemon(*json.loads(sys.argv[1]))
    stand_in.start = own.start
    stand_in.PLAIN |= {"pull": own.pull, "build": own.build}
    stand_in.main(sys.argv[2:])
