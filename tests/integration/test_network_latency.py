"""Three organisations with 300 ms of round trip between any two machines: a task of five rounds ends."""

from __future__ import annotations

import functools
import http.server
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from fabric_programs import needs_fabric
from long_lines import long_line
from organisations import ORGANISATIONS, task_specification
from task_processes import Network, finish, running_network

from fabric_fl.blobs import BlobStore
from fabric_fl.network import Consortium, lifecycle
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.ledger import heights
from fabric_fl.network.fabric import engine as fabric_engine
from fabric_fl.network.fabric import ordererconfig, peerconfig
from fabric_fl.network.plan import load
from hlf.osutil.ports import free_ports

ROUND_TRIP = 0.3
ROUNDS = 5


@contextmanager
def served(folder: Path) -> Iterator[int]:
    """Serve a folder over http on loopback, and yield the port."""

    class Quiet(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Quiet, directory=str(folder)))
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield server.server_port
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def far_nodes(consortium: Consortium, lines: ExitStack, monkeypatch: pytest.MonkeyPatch) -> None:
    """Have Fabric's peers and orderers listen elsewhere, and a long line on the port that everybody knows them by."""
    known = [
        *(peer.port for organisation in consortium.organisations for peer in organisation.peers),
        consortium.orderers[0].port,
    ]
    behind = dict(zip(known, free_ports(len(known)), strict=True))
    for port, hidden in behind.items():
        lines.enter_context(long_line(hidden, ROUND_TRIP, at=port))

    def moved(settings: Callable[..., dict[str, Any]]) -> Callable[..., dict[str, Any]]:
        def with_hidden_port(node: Any, *arguments: Any) -> dict[str, Any]:
            said = settings(node, *arguments)
            if "peer" in said:
                said["peer"]["listenAddress"] = f"127.0.0.1:{behind[node.address.port]}"
            else:
                said["General"]["ListenPort"] = behind[node.address.port]
            return said

        return with_hidden_port

    for module in (peerconfig, ordererconfig):
        monkeypatch.setattr(module, "settings", moved(module.settings))
    monkeypatch.setattr(lifecycle, "_refuse_taken_ports", lambda *_, **__: None)  # the lines listen there
    monkeypatch.setattr(fabric_engine, "_SECONDS", 300.0)


def far_gateways(network: Network, lines: ExitStack) -> None:
    """Have devnet's clients reach all its peers over long lines."""
    for folder in network.folders:
        path = folder / "connection.json"
        profile = json.loads(path.read_text())
        for peer in profile["peers"].values():
            port = int(peer["url"].rpartition(":")[2])
            peer["url"] = f"grpcs://localhost:{lines.enter_context(long_line(port, ROUND_TRIP))}"
        path.write_text(json.dumps(profile))


@pytest.mark.timeout(900)
@pytest.mark.parametrize("engine", ["devnet", pytest.param("fabric", marks=needs_fabric)])
def test_a_task_finishes_and_all_peers_keep_up_with_300_ms_round_trips(
    engine: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = tmp_path / "net"
    consortium = Consortium.default(3).on_free_ports()
    with ExitStack() as lines:
        if engine == "fabric":
            far_nodes(consortium, lines, monkeypatch)
        with running_network(home, consortium, engine) as network:
            if engine == "devnet":
                far_gateways(network, lines)
            blobs = lines.enter_context(long_line(lines.enter_context(served(home)), ROUND_TRIP))
            for folder in network.folders:
                path = folder / "participant.json"
                settings = json.loads(path.read_text())
                settings["stores"] = {
                    msp_id: f"http://localhost:{blobs}/org{number}/blobs"
                    for number, msp_id in enumerate(ORGANISATIONS, 1)
                    if msp_id != settings["msp_id"]
                }
                path.write_text(json.dumps(settings))

            store = BlobStore(network.folders[0] / "blobs")
            spec = task_specification(home, store, id="far", rounds=ROUNDS, k=3, min_updates=3, patience_s=60, budget=0)
            network.ledgers["Org1MSP"].create_task(spec)
            printed = finish([network.start(index, "far") for index in range(3)], seconds=600)

            committed = network.digests("far")
            assert len(committed) == 1 + ROUNDS
            assert printed == {committed[-1]}
            blocks = heights(Home.at(home), load(Home.at(home)))
            assert len(blocks) == 3
            assert max(blocks.values()) - min(blocks.values()) <= 10
