"""Only the sockets of ports.md listen, they give strangers what it says, and no record or key is open to others.

tests/libraries/ports_flower_keras_torch_cases.py has the jobs with the other libraries.
"""

import json
import os
import re
import subprocess
import sys
import urllib.request
from pathlib import Path

import numpy as np
import pytest
from anonymous_client import assert_gets_what_the_table_says
from crossed_task import people, write_files
from fabric_programs import needs_fabric
from listening_sockets import listening
from standing import ENTRY, assign, await_end, create
from watched_jobs import MARK, own_file, records, table
from watched_machine import COMMAND, NETWORK, watched_machine

from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program
from fabric_fl.network.site.programs import MONITOR
from fabric_fl.web.auth.login_client import log_in
from hlf.profile import ConnectionProfile

FABRICS_LOCAL_PORTS = {
    r"orderer-ca": "CA",
    r"(orderer-ca|ca-org\d) operations": "CA's operations",
    r"(orderer\d|peer\d-org\d) operations": "node's operations",
    r"orderer\d admin": "orderer's administration",
}
CARELESS = """
import os, pathlib, secrets, socket, subprocess, sys, tempfile
import numpy as np
from watched_jobs import be_seen, own_file, records, table
from fabric_fl.aggregation.masking.keys import X25519PrivateKey
from hlf.authority import CertificateAuthority

udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("127.0.0.1", 0))
unix = socket.create_server("socket", family=socket.AF_UNIX)
program = "import socket; tcp = socket.create_server(('127.0.0.1', 0)); print(flush=True); input()"
child = subprocess.Popen([sys.executable, "-c", program], env={}, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
child.stdout.readline()
be_seen()
child.communicate(b"end")

np.savez_compressed("compressed.npz", *records())
records()[0].astype(float).tofile("deleted")
os.remove("deleted")
pathlib.Path("closed-late").write_text(secrets.token_hex(32))
os.chmod("closed-late", 0o600)
pathlib.Path("mask").write_bytes(X25519PrivateKey.generate().private_bytes_raw())
pathlib.Path("table").write_text(table())
private = pathlib.Path(tempfile.mkdtemp())
CertificateAuthority.create("ca", "org").save(private)
pathlib.Path("pem").write_text("".join(file.read_text() for file in private.iterdir()))

own_file("private").write_text(table())
(private / "in-a-private-folder").write_text(table())
"""


@pytest.fixture
def machine():
    with watched_machine() as watched:
        yield watched


def save_records(path):
    x, y = records()
    np.savez(own_file(path), x=x, y=y)


def test_a_careless_programs_sockets_and_files_are_found(machine):
    machine.run(sys.executable, "-c", CARELESS)

    assert sorted(problem.split()[1] for problem in machine.socket_problems(set())) == ["tcp", "udp", "unix"]
    found = {Path(path).name for path in machine.exposed_files()}
    assert found == {"compressed.npz", "deleted", "closed-late", "mask", "table", "pem"}


def test_no_socket_is_listed_without_its_command_while_its_process_exits():
    # The program holds 256 MiB. Freeing them slows its exit, so that the loop below can observe it.
    program = "import os, socket; held = socket.create_server(('127.0.0.1', 0)), b'x' * 2**28; input('>'); os._exit(0)"
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.read(1)
        seen = listening([process.pid])
        os.write(process.stdin.fileno(), b"\n")
        while process.poll() is None:
            seen += listening([process.pid])

    assert {socket.command for socket in seen} == {" ".join(process.args)}


def test_devnet_answers_only_members(machine):
    machine.network_up(1)
    assert_gets_what_the_table_says(machine, NETWORK)
    machine.run(COMMAND, "network", "backup", "backup")

    machine.assert_as_documented(NETWORK)


@pytest.mark.parametrize("host", [pytest.param(host, marks=needs_fabric) for host in ("localhost", "127.0.0.2")])
def test_fabric_opens_only_its_published_ports_to_other_machines(machine, host, monkeypatch):
    folders = {str(find_program(name, os.environ).parent) for name in FABRIC_PROGRAMS}
    monkeypatch.setenv("FABRIC_BIN", ":".join(folders))  # The machine has another home folder.
    machine.network_up(2, "fabric", host)
    for name, port in json.loads((machine.folder / ".network/fabric/ports.json").read_text()).items():
        machine.ports[port] = next(row for pattern, row in FABRICS_LOCAL_PORTS.items() if re.fullmatch(pattern, name))
    machine.run_jobs("with_numpy")

    rows = NETWORK | {"store", "contract", "peer's chaincode port", *FABRICS_LOCAL_PORTS.values()}
    machine.assert_as_documented(rows)
    assert_gets_what_the_table_says(machine, rows)
    opened = {machine.row_of(each) for each in machine.look() if each.protocol == "tcp" and not each.is_loopback}
    assert opened == (set() if host == "localhost" else {"orderer", "peer", "store", "CA"})


def test_jobs_open_no_socket_and_keep_records_and_keys_private(machine):
    machine.network_up(3)

    machine.run_jobs("with_numpy", "with_masks", "with_own_code", "with_a_log", "with_tables")
    machine.run(COMMAND, "data", "pack", "10.csv", "--task", "table", "--out", "packed")

    machine.assert_as_documented(NETWORK)


def test_a_linked_analysis_opens_no_socket(machine):
    machine.network_up(4)
    (tables := machine.folder / "tables").mkdir(mode=0o700)
    columns = people(1500)
    columns["income"][::10] = MARK
    write_files(tables, columns, 1500)
    machine.run(COMMAND, "task", "create", tables / "task.yaml")

    machine.run_jobs("with_linked_tables")

    machine.assert_as_documented(NETWORK)


@pytest.mark.tff
def test_a_job_with_tensorflow_federated_opens_no_socket(machine):
    machine.network_up(1)

    machine.run_jobs("with_keras", "with_other_steps_of_tff")

    machine.assert_as_documented(NETWORK)


def test_a_simulation_with_workers_has_only_its_networks_sockets(machine):
    machine.run_jobs("in_workers")

    machine.assert_as_documented(NETWORK)


def test_a_job_with_devices_answers_only_them(machine):
    machine.network_up(1)
    address = f"localhost:{machine.port_for('devices')}"
    save_records(machine.folder / "press.npz")
    create(machine.profile(1), "wear", rounds=1)
    machine.run(COMMAND, "device", "add", "press", "--url", f"https://{address}", "--out", "press.json")

    job = machine.serve("devices", COMMAND, "participant", "run", "wear", "--devices", address, "--least", 1)
    assert_gets_what_the_table_says(machine, {"devices"})
    machine.start(COMMAND.with_name("fl-device"), "press.json", "press.npz")

    assert job.wait() == 0
    machine.assert_as_documented(NETWORK | {"devices"})


def test_a_standing_participant_and_its_store_reveal_only_its_health(machine):
    machine.network_up(1)
    save_records(machine.profile(1) / "data.npz")
    assign(machine.profile(1), ENTRY)
    create(machine.profile(1), "served", rounds=1)
    tls = next(machine.folder.rglob("organizations/org1/tls"))
    keys = ("--tls-cert", tls / "server.crt", "--tls-key", tls / "server.key")

    machine.serve("store", COMMAND, "store", "serve", "--listen", f"127.0.0.1:{machine.port_for('store')}", *keys)
    # Only the port is changed, so that the default interface is tested.
    host = MONITOR.partition(":")[0]
    machine.serve("monitoring", COMMAND, "participant", "serve", f"--monitor={host}:{machine.port_for('monitoring')}")
    await_end(machine.profile(1), "served")
    machine.run(COMMAND, "participant", "prometheus", "monitoring")

    assert_gets_what_the_table_says(machine, {"monitoring", "store"})
    machine.assert_as_documented(NETWORK | {"monitoring", "store"})


def test_the_web_interface_shows_only_its_log_in_and_keeps_a_table_private(machine):
    machine.network_up(3)
    port = machine.port_for("web interface")
    url = f"http://127.0.0.1:{port}"
    machine.serve("web interface", COMMAND, "coordinator", "serve", "--sign", "--port", port)
    headers = {"Authorization": f"Bearer {log_in(url, ConnectionProfile.load(machine.profile(1)).identity).token}"}

    def send(method, path, body):
        with urllib.request.urlopen(
            urllib.request.Request(url + path, body.encode(), headers, method=method)
        ) as answer:
            return answer.read().decode()

    added = json.loads(send("PUT", "/files?name=ward.csv", table()))
    assert "dose" in send("POST", "/ask", f"file={added['id']}")

    assert_gets_what_the_table_says(machine, {"web interface"})
    machine.assert_as_documented(NETWORK | {"web interface", "table reader"})


def test_the_page_for_joining_needs_its_link(machine):
    machine.serve("page for joining", COMMAND, "join")

    machine.assert_as_documented({"page for joining"})
    assert_gets_what_the_table_says(machine, {"page for joining"})


def test_a_devnet_for_tests_takes_faults_only_on_loopback(machine):
    port = machine.port_for("faults")
    program = (
        f"from fabric_fl.testing import Network\nwith Network(1, command=None, settings={{'control_port': {port}}}):"
    )
    machine.serve("faults", sys.executable, "-c", f"{program} import signal; signal.pause()")

    assert_gets_what_the_table_says(machine, {"faults"})
    machine.assert_as_documented({"orderer", "peer", "CA", "faults"})
