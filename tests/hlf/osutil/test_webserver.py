"""The web server closes connections whose requests are incomplete or too slow, and no others."""

import asyncio
import contextlib
import socket
import threading
import time

import pytest
import uvicorn

from hlf.osutil import webserver

HEAD = b"PUT / HTTP/1.1\r\nHost: localhost\r\n"


async def application(scope, receive, send):
    """Read the whole request, then answer in parts for longer than patience lasts."""
    size, more = 0, True
    while more:
        message = await receive()
        size, more = size + len(message.get("body", b"")), message.get("more_body", False)
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"13")]})
    for _ in range(12):
        await send({"type": "http.response.body", "body": b".", "more_body": True})
        await asyncio.sleep(0.1)
    await send({"type": "http.response.body", "body": b"." if size else b"-"})


@pytest.fixture
def connect(monkeypatch):
    monkeypatch.setattr(webserver, "_CHECK_INTERVAL_S", 0.5)
    server = uvicorn.Server(webserver.configuration(application))
    listener = socket.create_server(("127.0.0.1", 0))
    thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
    thread.start()
    with contextlib.ExitStack() as clients:
        yield lambda: clients.enter_context(socket.create_connection(listener.getsockname(), timeout=60))
    server.should_exit = True
    thread.join()


def answer(connection):
    """Return all that comes until the server closes the connection."""
    parts = []
    with contextlib.suppress(ConnectionResetError):
        while part := connection.recv(1000):
            parts.append(part)
    return b"".join(parts)


@pytest.mark.parametrize(
    "said",
    [b"", b"PUT / HT", HEAD, HEAD + b"Content-Length: 100\r\n\r\nhalf"],
    ids=["nothing", "half a line", "half a head", "half a body"],
)
def test_an_incomplete_request_is_disconnected(connect, said):
    connection = connect()
    connection.sendall(said)
    assert answer(connection) == b""


def test_a_trickling_request_is_disconnected(connect):
    connection = connect()
    connection.sendall(HEAD + b"Content-Length: 1000\r\n\r\n")
    with contextlib.suppress(ConnectionResetError, BrokenPipeError):
        for _ in range(999):
            connection.sendall(b".")
            time.sleep(0.05)
        pytest.fail("the server has waited for all of it")


def test_an_answer_and_a_large_request_may_take_their_time(connect, monkeypatch):
    monkeypatch.setattr(webserver, "_MIN_BYTES_PER_S", 100)
    connection = connect()
    connection.sendall(HEAD + b"Connection: close\r\nContent-Length: 10000\r\n\r\n")
    for _ in range(10):
        connection.sendall(b"." * 1000)
        time.sleep(0.08)
    assert answer(connection).endswith(b"\r\n\r\n" + 13 * b".")
