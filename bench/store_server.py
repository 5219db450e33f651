"""Serve a folder on the loopback interface, both as a web server with ranges and as the smallest S3 service."""

from __future__ import annotations

import http.server
import re
import secrets
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit


class StoreServer(http.server.ThreadingHTTPServer):
    """A server of the files under `root`. To S3's clients, each of its folders is a bucket.

    Attributes:
        written: The path of each completed upload, relative to the root, in order.
    """

    request_queue_size = 128

    def __init__(self, root: Path) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.root = root
        self.written: list[str] = []


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: StoreServer

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, *_: object) -> None:
        """Log nothing."""

    def do_GET(self) -> None:
        try:
            file = self._file.open("rb")
        except OSError:
            self._answer(404, b"<Error><Code>NoSuchKey</Code></Error>")
            return
        with file:
            size = file.seek(0, 2)
            asked = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))
            start, end = (int(asked[1]), min(size, int(asked[2] or size) + 1)) if asked else (0, size)
            if asked and start >= size:
                self._answer(416, b"<Error><Code>InvalidRange</Code></Error>")
                return
            self.send_response(206 if asked else 200)
            self.send_header("Content-Length", str(end - start))
            if asked:
                self.send_header("Content-Range", f"bytes {start}-{end - 1}/{size}")
            self.end_headers()
            if self.command == "GET" and end > start:
                self.connection.sendfile(file, start, end - start)

    do_HEAD = do_GET  # noqa: N815 -- the standard library's name

    def do_PUT(self) -> None:
        body = self._body()
        if "uploadId" in self._query:
            (self.server.root / self._query["uploadId"] / self._query["partNumber"].zfill(5)).write_bytes(body)
        else:
            whole = self.server.root / secrets.token_hex(8)
            whole.write_bytes(body)
            self._publish(whole)
        self._answer(200)

    def do_POST(self) -> None:
        self._body()
        if "uploadId" not in self._query:
            (self.server.root / (upload := secrets.token_hex(8))).mkdir()
            self._answer(200, f"<Result><UploadId>{upload}</UploadId></Result>".encode())
            return
        parts, whole = self.server.root / self._query["uploadId"], self.server.root / secrets.token_hex(8)
        with whole.open("wb") as file:
            for part in sorted(parts.iterdir()):
                file.write(part.read_bytes())
        shutil.rmtree(parts)
        self._publish(whole)
        self._answer(200, b"<Result><ETag>1</ETag></Result>")

    def do_DELETE(self) -> None:
        if "uploadId" in self._query:
            shutil.rmtree(self.server.root / self._query["uploadId"], ignore_errors=True)
        else:
            self._file.unlink(missing_ok=True)
        self._answer(204)

    @property
    def _file(self) -> Path:
        return self.server.root / urlsplit(self.path).path.lstrip("/")

    @property
    def _query(self) -> dict[str, str]:
        return dict(parse_qsl(urlsplit(self.path).query))

    def _body(self) -> bytes:
        length = int(self.headers.get("Content-Length", 0))
        if len(body := self.rfile.read(length)) < length:
            raise ConnectionError("the line broke")
        return body

    def _publish(self, whole: Path) -> None:
        self._file.parent.mkdir(parents=True, exist_ok=True)
        whole.replace(self._file)
        self.server.written.append(str(self._file.relative_to(self.server.root)))

    def _answer(self, status: int, body: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"1"')
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


@contextmanager
def serving(root: Path) -> Iterator[StoreServer]:
    """Serve a folder within this context."""
    with StoreServer(root) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
