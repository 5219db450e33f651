"""Whether a connection to a member's server goes through the proxy."""

import socket
import socketserver
import threading
from contextlib import contextmanager

import pytest

from hlf.osutil import tunnel
from hlf.osutil.tunnel import grpc_options, is_this_machine, proxy_for


@contextmanager
def proxy(status):
    """Yield the address of a proxy that answers every request with a status, and the requests."""
    requests = []

    class Answer(socketserver.BaseRequestHandler):
        def handle(self):
            requests.append(self.request.recv(1000).decode())
            self.request.sendall(f"HTTP/1.1 {status} Whatever\r\n\r\n".encode())

    with socketserver.TCPServer(("127.0.0.1", 0), Answer) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}", requests
        finally:
            server.shutdown()


@pytest.fixture
def peer(monkeypatch):
    """A socket that counts as another machine's, and does not listen yet."""
    monkeypatch.setattr(tunnel, "is_this_machine", lambda _: False)
    monkeypatch.setattr(tunnel, "_routes", {})
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        yield server, f"127.0.0.1:{server.getsockname()[1]}"


@pytest.mark.parametrize(
    ("status", "is_up", "uses_proxy"),
    [(200, True, True), (403, True, False), (503, True, False), (403, False, False), (503, False, True)],
)
def test_the_proxy_is_used_unless_only_a_direct_connection_can_work(peer, status, is_up, uses_proxy):
    server, address = peer
    if is_up:
        server.listen()
    with proxy(status) as (there, _):
        assert proxy_for(address, {"HTTPS_PROXY": there}) == (f"http://{there}" if uses_proxy else None)


def test_a_route_that_works_is_tried_once_and_with_the_proxys_password(peer):
    _, address = peer
    with proxy(200) as (there, requests):
        for _ in range(3):
            options = grpc_options(address, {"https_proxy": f"http://a:b%40@{there}"})

    assert options == {"grpc.enable_http_proxy": 1, "grpc.http_proxy": f"http://a:b%40@{there}"}
    assert requests == [f"CONNECT {address} HTTP/1.1\r\nHost: {address}\r\nProxy-Authorization: Basic YTpiQA==\r\n\r\n"]


@pytest.mark.parametrize("more", [{"no_proxy": "example.org, 127.0.0.1"}, {"NO_PROXY": "*"}, {"https_proxy": ""}])
def test_exempt_hosts_are_reached_directly_without_a_trial(peer, more):
    with proxy(200) as (there, requests):
        assert proxy_for(peer[1], {"HTTPS_PROXY": there} | more) is None
    assert requests == []


def test_this_machine_is_told_from_the_public_address_of_its_router():
    assert [is_this_machine(host) for host in ("localhost", "127.0.0.2", "192.0.2.1")] == [True, True, False]
