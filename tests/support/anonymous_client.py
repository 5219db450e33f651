"""What a client without credentials gets from the servers that a `WatchedMachine` has started."""

from __future__ import annotations

import ctypes
import http.client
import os
import re
import socket
import ssl
from contextlib import closing
from functools import cache
from pathlib import Path

from devnet_requests import CHANNEL, Server
from fabric_protos.common import common_pb2
from fabric_protos.gateway import gateway_pb2
from listening_sockets import Socket
from watched_machine import TABLE, WatchedMachine

import fabric_fl
from hlf.devnet.ca.app import _ROUTES as CA_ROUTES
from hlf.devnet.control import request_fault
from hlf.gateway import connect, open_channel
from hlf.profile import ConnectionProfile
from hlf.protoutil import create_chaincode_proposal, seek_specified

_NOBODY = 65534
_REFUSALS = (401, 403, 404, 405)
_QUERY = "participants:List"
_MUTUAL_TLS = ("store", "contract", "peer's chaincode port", "orderer's administration")
_HTTPS = ("CA", "devices", "node's operations")
_HTTP = ("monitoring", "web interface", "page for joining", "CA's operations")


def assert_gets_what_the_table_says(machine: WatchedMachine, rows: set[str]) -> None:
    """Ask each TCP socket of these rows. For a Unix socket, its modes decide, which the machine checks."""
    sockets = [each for each in machine.look() if machine.row_of(each) in rows]
    assert set(map(machine.row_of, sockets)) == rows
    for each in sockets:
        if each.protocol == "tcp":
            row = machine.row_of(each)
            listed = TABLE[row].without_credentials
            answers = _answers(machine, row, each)
            # A listed path includes those below it.
            got = {next((top for top in listed if path.startswith(f"{top}/")), path) for path in answers}
            assert got == listed, f"{row} gives {sorted(got)}, and the table says {sorted(listed)}"


def _answers(machine: WatchedMachine, row: str, server: Socket) -> set[str]:
    if row in ("peer", "orderer"):
        with closing(_Node(machine, server.port)) as node:
            return node.unsigned_answers(row)
    if row in _MUTUAL_TLS:
        return set() if _needs_certificate(server) else {"a connection"}
    if row == "faults":
        request_fault(server.port, "clear")
        return {"fault"}
    assert row in _HTTP + _HTTPS, f"{row} is only listed, and gets no request"
    requests = [(method, path) for path in _paths() for method in ("GET", "POST", "PUT")]
    return {path for method, path in requests if _status(server, method, path, row in _HTTPS) not in _REFUSALS}


@cache
def _paths() -> set[str]:
    """Return the paths that the source of any of our servers names in a route, and those of Fabric's operations."""
    source = "".join(file.read_text() for file in Path(fabric_fl.__file__).parent.rglob("*.py"))
    routes = {*re.findall(r'Route\(\s*"(/[^"]*)"', source), *(f"/{path}" for path in CA_ROUTES)}
    routes |= {"/static/page.css", "/api/v1/tasks", "/files", "/join/answers", "/join/{secret}", "/logspec", "/version"}
    return {re.sub("{.*?}", "1", route) for route in routes}


def _connect(server: Socket) -> socket.socket:
    """Connect to loopback; as another user if this is root. Only this thread's user changes."""
    libc = ctypes.CDLL(None)
    own = libc.setfsuid(_NOBODY)
    try:
        connection = socket.socket(socket.AF_INET6 if server.host == "::1" else socket.AF_INET)
    finally:
        libc.setfsuid(own)
    connection.settimeout(60)
    connection.connect((server.host if server.is_loopback else "127.0.0.1", server.port))
    return connection


def _connect_with_tls(server: Socket, *protocols: str) -> ssl.SSLSocket:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols([*protocols, "http/1.1"])
    return context.wrap_socket(_connect(server), do_handshake_on_connect=False)


def _status(server: Socket, method: str, path: str, has_tls: bool) -> int:
    with closing(http.client.HTTPConnection("127.0.0.1", server.port)) as connection:
        connection.sock = _connect_with_tls(server) if has_tls else _connect(server)
        # Being the folder's owner is a credential. Without root, only a proxy's header gives it up.
        is_owner = os.fstat(connection.sock.fileno()).st_uid == os.geteuid()
        connection.request(method, path, b"{}" * (method != "GET"), {"Via": "1.1 proxy"} if is_owner else {})
        with connection.getresponse() as response:
            return response.status


def _needs_certificate(server: Socket) -> bool:
    """Return whether a server speaks TLS, but ends the connection without a byte of HTTP/1 or HTTP/2."""
    with _connect_with_tls(server, "h2") as connection:
        try:
            connection.do_handshake()
            if connection.selected_alpn_protocol() != "h2":  # In HTTP/2, the server speaks unasked.
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return not connection.recv(1)
        except (ssl.SSLError, ConnectionError):
            return connection.cipher() is not None


class _Node(Server):
    """A peer or the orderer of a machine's network, with requests about fabric-fl's contract."""

    def __init__(self, machine: WatchedMachine, port: int) -> None:
        profiles = map(ConnectionProfile.load, machine.folder.glob(".network/org[0-9]"))
        nodes = [(profile, node) for profile in profiles for node in (profile.peer, *profile.orderers)]
        profile, node = next((profile, node) for profile, node in nodes if node.address.endswith(f":{port}"))
        self.member = profile.identity
        self._channels = dict.fromkeys(("peer", "orderer"), open_channel(node))
        with connect(profile.folder) as gateway:
            transaction = gateway.network(CHANNEL).contract("fl").new_proposal(_QUERY).endorse()
            transaction.submit().status()
        prepared = gateway_pb2.PreparedTransaction.FromString(transaction.get_bytes())
        self.payload = common_pb2.Payload.FromString(prepared.envelope.payload)
        self.tx_id = prepared.transaction_id

    def unsigned_answers(self, row: str) -> set[str]:
        """Return the methods that accept a member's request without the member's signature of it."""
        answers = set()
        for method in self._methods():
            if method.path.startswith("/orderer.") == (row == "orderer"):
                content = method.content(self.member.serialize())
                for signature in (b"", self.member.sign(b"another request")):
                    if self.accepts(method, method.wrap(content, signature)):
                        answers.add(method.path)
                assert self.accepts(method, method.request(self.member)), f"{method.path} refuses even a member"
        return answers

    def _proposal(self, creator: bytes) -> bytes:
        return create_chaincode_proposal(CHANNEL, "fl", [_QUERY], creator)[0].SerializeToString()

    def _events(self, identity: bytes) -> bytes:
        return gateway_pb2.ChaincodeEventsRequest(
            channel_id=CHANNEL, chaincode_id="fl", identity=identity, start_position=seek_specified(0)
        ).SerializeToString()
