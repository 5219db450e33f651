"""Gateway connections with high latency, proxies, TLS client certificates and external signing devices."""

import datetime
import select
import socket
import socketserver
import threading
import time
from concurrent import futures
from contextlib import contextmanager, suppress
from pathlib import Path

import grpc
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature
from fabric_protos.common import common_pb2
from long_lines import long_line

from hlf.authority import CertificateAuthority, subject_name
from hlf.certificates import certificate_pem, private_key_pem
from hlf.gateway import EvaluateError, Gateway, connect, connect_from_environment, open_channel
from hlf.gateway.client import from_rpc
from hlf.identity import Identity, SigningIdentity
from hlf.mspdir import write_msp_dir
from hlf.profile import ConnectionProfile, Endpoint
from hlf.signing import is_low_s

CA = CertificateAuthority.create("ca", "org1")
ROOT = CA.certificate_pem


class Echo(grpc.GenericRpcHandler):
    def service(self, _):
        return grpc.unary_unary_rpc_method_handler(lambda request, _: request if request == b"x" else b"")


def issued(hosts=("localhost",), end=datetime.timedelta(days=1)):
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = CA.issue(
        key.public_key(),
        subject_name("peer0", ()),
        hosts=hosts,
        tls=True,
        not_after=datetime.datetime.now(datetime.UTC) + end,
    )
    return certificate_pem(certificate), private_key_pem(key)


@contextmanager
def serving(*, asks=False, **certificate):
    server = grpc.server(futures.ThreadPoolExecutor(2))
    server.add_generic_rpc_handlers((Echo(),))
    shown, key = issued(**certificate)
    credentials = grpc.ssl_server_credentials([(key, shown)], ROOT if asks else None, asks)
    port = server.add_secure_port("localhost:0", credentials)
    server.start()
    try:
        yield port
    finally:
        server.stop(None).wait()


def call(port, client=None):
    with open_channel(Endpoint("peer0", f"localhost:{port}", ROOT, None, client)) as channel:
        return channel.unary_unary("/a/b")(b"x", timeout=60)


def test_a_link_with_400_ms_latency_connects_at_the_first_attempt():
    with serving() as port, long_line(port, 0.4) as far:
        begin = time.monotonic()
        assert call(far) == b"x"
    assert time.monotonic() - begin < 20  # five round trips, and all the time that a busy machine takes


def test_proxy_variables_are_ignored_for_peers_on_loopback(monkeypatch):
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        for name in ("http_proxy", "https_proxy", "grpc_proxy"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{dead.getsockname()[1]}")
        with serving() as port:
            assert call(port) == b"x"


@pytest.mark.parametrize("is_inspected", [False, True], ids=["a tunnel", "a proxy with the company's certificate"])
def test_a_peer_whose_name_only_the_proxy_knows_is_reached_through_it(is_inspected, tmp_path, monkeypatch):
    """The server stands for the far end of the tunnel, or for a proxy that inspects TLS."""
    (tmp_path / "company.pem").write_bytes(ROOT)
    members_root = CertificateAuthority.create("ca", "org2").certificate_pem if is_inspected else ROOT
    with serving(hosts=("peer.invalid",)) as port, tunnel_to(port) as proxy:
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{proxy}")
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "company.pem") if is_inspected else "")
        with open_channel(Endpoint("peer0", "peer.invalid:7051", members_root)) as channel:
            assert channel.unary_unary("/a/b")(b"x", timeout=60) == b"x"


@contextmanager
def tunnel_to(port):
    """Yield the port of an HTTP proxy whose every tunnel leads to another port."""

    class Tunnel(socketserver.BaseRequestHandler):
        def handle(self):
            assert self.request.recv(1000).startswith(b"CONNECT peer.invalid:7051 ")
            with socket.create_connection(("127.0.0.1", port)) as far, suppress(OSError):
                self.request.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
                other = {far: self.request, self.request: far}
                while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                    other[ready].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Tunnel) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def test_the_client_certificate_is_sent_for_mutual_tls():
    with serving(asks=True) as port:
        assert call(port, issued()) == b"x"
        with pytest.raises(grpc.RpcError):
            call(port)


@pytest.mark.parametrize(
    ("certificate", "code", "said"),
    [
        ({"hosts": ("peer0.org1",)}, "FL-GATEWAY-TLS", "is for another host name"),
        ({"end": datetime.timedelta(minutes=-1)}, "FL-GATEWAY-TLS", "has expired"),
    ],
)
def test_each_tls_mistake_has_its_own_error_code(certificate, code, said):
    with serving(**certificate) as port, pytest.raises(grpc.RpcError) as caught:
        call(port)
    error = from_rpc(caught.value, EvaluateError)
    assert error.code == code
    assert said in error.message


@pytest.mark.parametrize("flag", ["1", "t", "T", "TRUE", "true", "True"])
def test_the_variables_of_the_peer_command_are_read_as_go_reads_them(tmp_path, identity, flag):
    certificate, key = issued()
    write_msp_dir(tmp_path / "msp", ca_certs=[ROOT], signer=identity)
    for name, content in (("ca.pem", ROOT), ("client.pem", certificate), ("client.key", key)):
        (tmp_path / name).write_bytes(content)
    environ = {
        "CORE_PEER_MSPCONFIGPATH": str(tmp_path / "msp"),
        "CORE_PEER_LOCALMSPID": "Org1MSP",
        "CORE_PEER_TLS_ENABLED": flag,
        "CORE_PEER_TLS_ROOTCERT_FILE": str(tmp_path / "ca.pem"),
        "CORE_PEER_TLS_CLIENTAUTHREQUIRED": flag,
        "CORE_PEER_TLS_CLIENTCERT_FILE": str(tmp_path / "client.pem"),
        "CORE_PEER_TLS_CLIENTKEY_FILE": str(tmp_path / "client.key"),
    }
    with (
        serving(asks=True) as port,
        connect_from_environment(environ | {"CORE_PEER_ADDRESS": f"localhost:{port}"}) as gateway,
    ):
        gateway.network("fl").contract("kv").evaluate("Get")  # an empty answer, and no error
        request = gateway.network("fl").new_block_events_request(start_block=0)
    payload = common_pb2.Payload.FromString(common_pb2.Envelope.FromString(request.get_bytes()).payload)
    header = common_pb2.ChannelHeader.FromString(payload.header.channel_header)
    assert header.tls_cert_hash == x509.load_pem_x509_certificate(certificate).fingerprint(hashes.SHA256())


@pytest.mark.parametrize("form", ["high S", "R and S"])
def test_a_signing_devices_signature_is_normalised_online_and_offline(channel, identity, server, form):
    order = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551

    def device(digest):
        r, s = decode_dss_signature(identity.sign_digest(digest))
        if form == "high S":
            return encode_dss_signature(r, order - s)
        return r.to_bytes(32) + (order - s).to_bytes(32)

    public = Identity(identity.msp_id, identity.identity.certificate_pem)
    with Gateway(channel, public) as offline, Gateway(channel, public, sign=device) as online:
        online.network("fl").contract("kv").evaluate("Get", "k")
        unsigned = offline.network("fl").contract("kv").new_proposal("Get", "k")
        offline.new_signed_proposal(unsigned.get_bytes(), device(unsigned.get_digest())).evaluate()
    for request in server.requests["Evaluate"]:
        signed = request.proposed_transaction
        assert is_low_s(signed.signature)
        assert public.verify(signed.proposal_bytes, signed.signature)


@pytest.mark.parametrize(("days", "warned"), [(20, True), (40, False)])
def test_connect_warns_of_a_certificate_that_expires_within_a_month(caplog, days, warned):
    key = ec.generate_private_key(ec.SECP256R1())
    end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=days)
    certificate = CA.issue(key.public_key(), subject_name("nurse", ("client",)), not_after=end)
    identity = SigningIdentity(Identity("Org1MSP", certificate_pem(certificate)), key)
    peer = Endpoint("peer0", "localhost:1", None)
    profile = ConnectionProfile(Path("connection.json"), "Org1MSP", ("Org1MSP",), (peer,), (), ())

    with connect(profile, identity=identity):
        assert ("CN=nurse" in caplog.text and f"ends on {end.date()}" in caplog.text) is warned


def test_connecting_without_tls_to_a_tls_server_suggests_grpcs():
    with serving() as port, open_channel(Endpoint("peer0", f"localhost:{port}", None)) as channel:
        with pytest.raises(grpc.RpcError) as caught:
            channel.unary_unary("/a/b")(b"x", timeout=60)
        assert "grpcs://" in from_rpc(caught.value, EvaluateError).remedy
