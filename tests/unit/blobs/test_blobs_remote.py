"""Stores behind a URL that fail: each failure has its own error, and none lasts longer than its limit."""

import datetime
import hashlib
import http.server
import socket
import ssl
import threading
from contextlib import closing, contextmanager, suppress
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from fabric_fl.blobs import (
    BlobMissingError,
    BlobReader,
    BlobRefusedError,
    BlobStore,
    BlobUnavailableError,
    BlobUnreachableError,
    remote,
)
from hlf.authority import CertificateAuthority, subject_name
from hlf.certificates import certificate_pem, private_key_pem

BLOB = b"a model"
DIGEST = hashlib.sha256(BLOB).hexdigest()
DAY = datetime.timedelta(days=1)


class Answer(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        self.server.asked.append(self.path)
        self.server.authorization = self.headers["Authorization"]
        self.send_response(self.server.status)
        self.send_header("Content-Length", str(len(BLOB)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(BLOB)

    def do_HEAD(self):
        self.do_GET()


@contextmanager
def serving(status=200, context=None):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Answer)
    server.status, server.asked = status, []
    if context is not None:
        server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield server
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def url(server, scheme="http", host="127.0.0.1"):
    return f"{scheme}://{host}:{server.server_port}/blobs"


@pytest.mark.parametrize(
    ("status", "error", "said"),
    [
        (404, BlobMissingError, "does not have the blob"),
        (401, BlobRefusedError, "status 401"),
        (403, BlobRefusedError, "denies read access"),
        (500, BlobUnreachableError, "status 500, Internal Server Error"),
        (503, BlobUnreachableError, "status 503, Service Unavailable"),
    ],
)
def test_each_http_status_maps_to_its_own_error(tmp_path, status, error, said):
    with serving(status) as server:
        store = BlobStore(url(server), cache=tmp_path)
        with pytest.raises(error, match=said) as caught:
            store.path(DIGEST, len(BLOB))
        assert type(caught.value) is error
        if status == 404:
            assert store.has(DIGEST) is False
        else:
            with pytest.raises(error):
                store.has(DIGEST)


def test_a_refused_connection_says_so(tmp_path):
    with closing(socket.socket()) as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    with pytest.raises(BlobUnreachableError, match="connection refused"):
        BlobStore(f"http://127.0.0.1:{port}/blobs", cache=tmp_path).path(DIGEST, len(BLOB))


@pytest.mark.parametrize(
    ("host", "end", "known", "said"),
    [
        ("localhost", DAY, False, "comes from an authority that is not known here"),
        ("localhost", -datetime.timedelta(minutes=1), True, "its TLS certificate has ended"),
        ("127.0.0.1", DAY, True, "is for another"),
    ],
)
def test_tls_error_names_its_cause(tmp_path, host, end, known, said):
    authority = CertificateAuthority.create("ca", "org1")
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = authority.issue(
        key.public_key(),
        subject_name("server", ()),
        hosts=("localhost",),
        tls=True,
        not_after=datetime.datetime.now(datetime.UTC) + end,
    )
    (tmp_path / "chain.pem").write_bytes(certificate_pem(certificate) + private_key_pem(key))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "chain.pem")
    options = {"ssl": ssl.create_default_context(cadata=authority.certificate_pem.decode())} if known else {}

    with serving(context=context) as server:
        store = BlobStore(url(server, "https", host), cache=tmp_path, **options)
        reader = BlobReader(BlobStore(tmp_path / "own"), {"Org2MSP": store})
        with pytest.raises(BlobUnavailableError, match=said) as told:
            reader.fetch(DIGEST, len(BLOB), ["Org2MSP"])
    assert ("SSL_CERT_FILE=" in told.value.remedy) == (not known)


def test_hanging_server_times_out_once_and_is_not_asked_repeatedly(tmp_path, monkeypatch):
    monkeypatch.setattr(remote, "TIMEOUT_S", 0.5)
    with closing(socket.create_server(("127.0.0.1", 0))) as silent:
        store = BlobStore(f"http://127.0.0.1:{silent.getsockname()[1]}/blobs", cache=tmp_path / "cache")
        with pytest.raises(BlobUnavailableError, match="did not answer"):
            BlobReader(BlobStore(tmp_path / "own"), {"Org2MSP": store}).fetch(DIGEST, len(BLOB), ["Org2MSP"])
        for _ in range(20):
            with pytest.raises(BlobUnreachableError, match="did not answer"):
                store.path(DIGEST, len(BLOB))
        asked = 0
        silent.settimeout(0)
        with suppress(BlockingIOError):
            while True:
                silent.accept()[0].close()
                asked += 1
    assert asked < 5  # and not 21 times


@pytest.fixture
def without_dns(monkeypatch):
    """Look up no name: inside.example is the loopback interface, and all other names are unknown."""
    resolve = socket.getaddrinfo

    def resolve_locally(host, *arguments, **options):
        if host not in ("127.0.0.1", "inside.example"):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve("127.0.0.1", *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_locally)


@pytest.mark.usefixtures("without_dns")
def test_unknown_host_name_is_named_as_the_cause(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with pytest.raises(BlobUnreachableError, match="host name is not known"):
        BlobStore("http://blobs.example/blobs", cache=tmp_path).path(DIGEST, len(BLOB))


@pytest.mark.usefixtures("without_dns")
def test_proxy_is_bypassed_for_loopback_and_no_proxy_hosts(tmp_path, monkeypatch):
    with serving() as proxy, serving() as server:
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.server_port}")
        monkeypatch.setenv("no_proxy", "inside.example")
        assert BlobStore(url(server), cache=tmp_path / "a").read(DIGEST, len(BLOB)) == BLOB
        assert proxy.asked == []

        assert BlobStore("http://blobs.example/blobs", cache=tmp_path / "b").read(DIGEST, len(BLOB)) == BLOB
        assert f"http://blobs.example/blobs/{DIGEST}" in proxy.asked

        proxy.asked.clear()
        server.asked.clear()
        assert BlobStore(url(server, host="inside.example"), cache=tmp_path / "c").read(DIGEST, len(BLOB)) == BLOB
        assert proxy.asked == []
        assert f"/blobs/{DIGEST}" in server.asked


def test_credentials_of_a_url_reach_the_server(tmp_path):
    with serving() as server:
        assert BlobStore(url(server, host="reader:p%40ss@127.0.0.1"), cache=tmp_path).read(DIGEST, len(BLOB)) == BLOB
    assert server.authorization == "Basic cmVhZGVyOnBAc3M="  # reader:p@ss


@pytest.mark.parametrize(
    ("error", "seconds", "requests"),
    [
        (ConnectionRefusedError, 85, 1),
        (ConnectionRefusedError, 1, 2),
        (FileNotFoundError, 85, 2),
        (ConnectionResetError, 85, 2),
    ],
)
def test_only_an_outage_that_took_long_starts_a_back_off(monkeypatch, error, seconds, requests):
    asked = []

    def info(_filesystem, path):
        asked.append(path)
        raise error

    monkeypatch.setattr("fsspec.implementations.memory.MemoryFileSystem.info", info)
    monkeypatch.setattr(remote, "scheduler", SimpleNamespace(monotonic=lambda: 1 + seconds * len(asked)))
    store = BlobStore("memory://blobs")

    for _ in range(2):
        with suppress(BlobUnreachableError):
            store.has(DIGEST)

    assert len(asked) == requests
