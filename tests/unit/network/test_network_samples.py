"""`network package --address`, and what `network attach` rejects before it contacts Fabric's test network."""

import json
import ssl
import tarfile
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main


@pytest.fixture
def call(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda *arguments: CliRunner().invoke(main, ["network", *arguments], catch_exceptions=False)


def handshake(process, peers, host):
    """Connect, in memory, the peers of one package's folder with the process of another."""
    server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=f"{process}-tls/ca.crt")
    server.verify_mode = ssl.CERT_REQUIRED
    server.load_cert_chain(f"{process}-tls/server.crt", f"{process}-tls/server.key")
    own, connection = (json.loads(Path(folder, "fl.json").read_text()) for folder in (process, peers))
    Path("client.pem").write_text(connection["client_cert"] + connection["client_key"])
    client = ssl.create_default_context(cadata=own["root_cert"])
    client.verify_flags = server.verify_flags = ssl.VERIFY_DEFAULT  # as lenient as Go and gRPC
    client.load_cert_chain("client.pem")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up, server_hostname=host), server.wrap_bio(up, down, server_side=True)
    for end in ends * 2:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return ends[1].getpeercert()["subject"]


@pytest.mark.parametrize("host", ["contract.example", "192.0.2.7"])
def test_only_own_peers_can_connect_and_the_package_id_is_the_same_for_all(call, host):
    ids = {call("package", folder, "--address", f"{host}:9999").stdout for folder in ("ours", "theirs")}

    assert ids == {call("package", "plain").stdout}
    assert handshake("ours", "ours", host) == ((("commonName", "peer"),),)
    with pytest.raises(ssl.SSLError):
        handshake("ours", "theirs", host)
    assert {Path(name).stat().st_mode & 0o777 for name in ("ours/fl.json", "ours-tls/server.key")} == {0o600}


def test_certificates_that_peers_may_use_are_not_replaced(call):
    call("package", "ours", "--address", "localhost:9999")
    before = Path("ours/fl.json").read_text()

    assert "exists already" in call("package", "ours", "--address", "localhost:9999").stderr
    assert call("package", "ours").exit_code == 0
    assert Path("ours/fl.json").read_text() == before


def test_a_package_for_fabrics_own_builder_holds_the_connection_and_is_private(call):
    ours, theirs = (
        call("package", folder, "--standard-builder", "--address", "localhost:9999").stdout
        for folder in ("ours", "theirs")
    )
    first = Path("ours/fl.tgz").read_bytes()

    with tarfile.open("ours/fl.tgz") as package, tarfile.open(fileobj=package.extractfile("code.tar.gz")) as code:
        assert json.load(code.extractfile("connection.json")) == json.loads(Path("ours/fl.json").read_text())
    assert Path("ours/fl.tgz").stat().st_mode & 0o777 == 0o600
    assert ours == f"fl_{Path('theirs/version').read_text().strip()}:{sha256(first).hexdigest()}\n" != theirs
    assert "exists already" in call("package", "ours", "--address", "localhost:9999").stderr
    assert Path("ours/fl.tgz").read_bytes() == first
    assert call("package", "ours", "--standard-builder").stdout == ours, "an upgrade keeps the certificates"


@pytest.mark.parametrize("content", [None, "{", "[]", "{}"])
def test_no_package_for_fabrics_own_builder_is_written_without_an_address(call, content):
    if content is not None:
        Path("ours").mkdir()
        Path("ours/fl.json").write_text(content)

    assert "--address HOST:PORT" in call("package", "ours", "--standard-builder").stderr
    assert not Path("ours/fl.tgz").exists()


@pytest.mark.parametrize("address", ["host", ":9999", "host:0", "host:70000", "a_b:9999"])
def test_a_bad_address_writes_no_certificates(call, address):
    assert "is not the address" in call("package", "ours", "--address", address).stderr
    assert not Path("ours-tls").exists()


def test_attach_says_how_to_start_the_test_network(call):
    assert "not the folder of a test network" in call("attach", "net", "--host", "localhost").stderr

    for name in (
        "peerOrganizations/org1.example.com/connection-org1.json",
        "ordererOrganizations/example.com/tlsca/tlsca.example.com-cert.pem",
    ):
        Path("net/organizations", name).parent.mkdir(parents=True)
        Path("net/organizations", name).touch()
    assert "started without -ca" in call("attach", "net", "--host", "localhost").stderr
    assert not Path(".test-network").exists()
