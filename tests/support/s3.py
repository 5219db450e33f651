"""An S3 on this machine: moto's server, with a front that counts requests and answers as a store in trouble does."""

import http.client
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
import werkzeug.serving

_WITHOUT_PROFILES = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}
"""An environment in which the driver looks for credentials nowhere else on this machine, or beyond it."""

Refusal = tuple[int, str] | None


def prepare(monkeypatch: pytest.MonkeyPatch, retries: int = 2) -> None:
    """Keep the driver to what a test tells it, without its pauses, and with limits that a busy machine keeps."""
    for name, value in _WITHOUT_PROFILES.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr("s3fs.S3FileSystem.retries", retries)
    monkeypatch.setattr("fabric_fl.blobs.remote.TIMEOUT_S", 100.0)


class S3:
    """A server.

    Attributes:
        url: Its address.
        asked: What it was asked for: method and path.
        received: Bytes that it was sent.
        refuse: Is given method, path and access key, and returns status and code of an error, or None.
    """

    def __init__(self, application: Callable) -> None:
        self._application = application
        self.asked: list[str] = []
        self.received = 0
        self.refuse: Callable[[str, str, str], Refusal] = lambda _method, _path, _key: None
        self.checksum_refusal: Refusal = None  # the answer to an upload with an optional checksum
        self.hides = False  # as AWS does towards who may not list: 403 for what is not there
        self._server = werkzeug.serving.make_server("127.0.0.1", 0, self._answer, threaded=True, request_handler=_Quiet)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def request(self, method: str, path: str) -> None:
        """Ask as an administrator."""
        connection = http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=60)
        connection.request(method, path)
        assert connection.getresponse().status == 200
        connection.close()

    def empty(self) -> None:
        """Forget all buckets and users, of all servers of the application."""
        self.refuse, self.hides = (lambda *_: None), False
        self.request("POST", "/moto-api/reset")

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _answer(self, environ: dict, start_response: Callable) -> Iterator[bytes]:
        method, path = environ["REQUEST_METHOD"], environ["PATH_INFO"]
        self.asked.append(f"{method} {path}" + (f"?{query}" if (query := environ["QUERY_STRING"]) else ""))
        self.received += int(environ.get("CONTENT_LENGTH") or 0)
        key = environ.get("HTTP_AUTHORIZATION", "").partition("Credential=")[2].partition("/")[0]
        refusal = self.refuse(method, path, key)
        if method == "PUT" and any("CHECKSUM" in name for name in environ):
            refusal = refusal or self.checksum_refusal
        if refusal is None and self.hides:
            statuses: list[str] = []
            body = self._application(environ, lambda status, headers, *_: statuses.append((status, headers)))
            status, headers = statuses[0]
            if not status.startswith("404"):
                start_response(status, headers)
                return body
            refusal = 403, "AccessDenied"
        if refusal is None:
            return self._application(environ, start_response)
        environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        status, code = refusal
        body = b"" if method == "HEAD" else f"<Error><Code>{code}</Code><Message>{code}</Message></Error>".encode()
        start_response(f"{status} {code}", [("Content-Type", "application/xml"), ("Content-Length", str(len(body)))])
        return [body]


class _Quiet(werkzeug.serving.WSGIRequestHandler):
    protocol_version = "HTTP/1.1"

    def log(self, *_: object) -> None:
        pass


def application() -> Callable:
    """Return moto's application, whose buckets and users all servers before it share."""
    from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app

    return DomainDispatcherApplication(create_backend_app)


@contextmanager
def serving(application: Callable, *buckets: str) -> Iterator[S3]:
    """Serve S3 with these buckets."""
    server = S3(application)
    try:
        for bucket in buckets:
            server.request("PUT", f"/{bucket}")
        server.asked.clear()
        yield server
    finally:
        server.close()
