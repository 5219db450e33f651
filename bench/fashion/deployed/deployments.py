"""How each framework is deployed: what runs between jobs, and how a job is submitted."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import NamedTuple

from bench.fashion import runs
from bench.fashion.deployed.site import HOST
from bench.fashion.deployed.workspace import Workspace, is_listening
from bench.fashion.runs import TOKENS, Run

_PACKAGE = "bench.fashion.deployed"
_ORDERERS = 3
_LINK_PORT, _FIRST_NODE_PORT = 8000, 9100
_NEW_CERTIFICATE = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
_APP = """\
[project]
name = "fashion"
version = "1.0.0"
[tool.flwr.app]
publisher = "bench"
[tool.flwr.app.components]
serverapp = "fashion:server"
clientapp = "fashion:clients"
"""


class Deployment(NamedTuple):
    """The steps of a framework's deployment. Only what follows `prepare` is timed."""

    prepare: Callable[[Workspace, Run], None]
    submit: Callable[[Workspace, Run], None]
    has_servers: bool = True


def consortium(count: int) -> str:
    """Return a consortium file as for companies: three orderers, and a store with TLS for each organisation."""
    lines = ["schema: 1", "channel: fl", "organisations:"]
    for number in range(1, count + 1):
        port = 7040 + 10 * number
        lines += [f"  - name: org{number}", f"    msp_id: Org{number}MSP", f"    peers: [localhost:{port + 1}]"]
        lines += [f"    chaincode: localhost:{port + 2}", f"    blobs: https://localhost:{port + 3}"]
        lines += [f"    ca: localhost:{port + 4}"]
        lines += [f"    orderers: [localhost:{port}]"] if number <= _ORDERERS else []
    return "\n".join(lines) + "\n"


def _start_fabric(space: Workspace, run: Run) -> None:
    (space.folder / "consortium.yaml").write_text(consortium(run.organisations))
    command = (sys.executable, "-m", "fabric_fl.cli")
    space.call("up", *command, "network", "up", "--consortium", "consortium.yaml", "--engine", "fabric")
    profiles = [("--profile", f".network/org{number + 1}") for number in range(run.organisations)]
    for number, profile in enumerate(profiles):
        space.call("register", *command, "participant", "register", f"Shop {number}", *profile)
    for profile in profiles[: len(profiles) // 2 + 1]:
        space.call("issue", *command, "tokens", "issue", "Org1MSP", TOKENS, "--request-id", "grant", *profile)


def _start_jobs(space: Workspace, run: Run) -> None:
    for number in range(run.organisations):
        space.start(f"job{number}", space.python, "-m", f"{_PACKAGE}.job", number)


def _write_certificates(space: Workspace, _: Run) -> None:
    signed = f"-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{HOST}"
    for name, options in (("ca", ""), ("server", signed)):
        files = f"-subj /CN={name} -keyout {name}.key -out {name}.crt"
        space.call("openssl", *f"{_NEW_CERTIFICATE} {options} {files}".split())


def _start_lasting_clients(space: Workspace, run: Run) -> None:
    for name in ("server", *range(run.organisations)):
        space.start(f"flower-{name}", space.python, "-m", f"{_PACKAGE}.flower_clients", name)


def _start_flower(space: Workspace, run: Run) -> None:
    """Start a SuperLink and the SuperNodes, and write the App and the settings of `flwr`."""
    _write_certificates(space, run)
    folder, address = space.folder, f"{HOST}:{_LINK_PORT}"
    for name in ("app", ".flwr"):
        (folder / name).mkdir()
    (folder / "app/pyproject.toml").write_text(_APP)
    names = "server = flower_app.server\nclients = flower_app.clients\n"  # `flwr run` finds only assigned names.
    (folder / "app/fashion.py").write_text(f"from {_PACKAGE} import flower_app\n{names}")
    link = f'address = "{address}"\nroot-certificates = "{folder / "ca.crt"}"\n'
    (folder / ".flwr/config.toml").write_text(f'[superlink]\ndefault = "here"\n[superlink.here]\n{link}')
    tls = ("--ssl-ca-certfile", "ca.crt", "--ssl-certfile", "server.crt", "--ssl-keyfile", "server.key")
    space.start("link", "flower-superlink", "--host", HOST, "--port", _LINK_PORT, *tls, FLWR_HOME=folder / "link")
    space.wait_until(lambda: is_listening(_LINK_PORT))
    nodes = [f"node{number}" for number in range(run.organisations)]
    for number, name in enumerate(nodes):
        options = ("--superlink", address, "--root-certificates", "ca.crt", "--port", _FIRST_NODE_PORT + number)
        config = ("--node-config", f"partition-id={number}")
        space.start(name, "flower-supernode", *options, *config, FLWR_HOME=folder / name)
    space.wait_until(lambda: all("SuperNode ID" in space.log(name) for name in nodes))
    space.wait_until(lambda: all("Starting Flower SuperExec" in space.log(name) for name in ("link", *nodes)))


def _submit_app(space: Workspace, _: Run) -> None:
    space.start("run", "flwr", "run", "app", "here")


def _start_flare(space: Workspace, run: Run) -> None:
    space.call("export", space.python, "-c", f"from {_PACKAGE}.flare_server import export; export()")
    space.call("prepare", "nvflare", "poc", "prepare", "-n", run.organisations, "--force")
    space.call("start", "nvflare", "poc", "start", "--timeout", 300)


def _submit_to_flare(space: Workspace, _: Run) -> None:
    space.start("submit", "nvflare", "job", "submit", "-j", space.folder / "fashion")


DEPLOYMENTS = {
    runs.DEPLOYED_BUILT_IN: Deployment(_start_fabric, _start_jobs),
    runs.DEPLOYED_OWN_CODE: Deployment(_start_fabric, _start_jobs),
    runs.FLOWER_CLIENTS: Deployment(_write_certificates, _start_lasting_clients, has_servers=False),
    runs.FLOWER_RUNTIME: Deployment(_start_flower, _submit_app),
    runs.FLARE: Deployment(_start_flare, _submit_to_flare),
}
