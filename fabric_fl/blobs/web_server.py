"""A blob store behind a web server, from which a blob is read as a stream, in one request."""

from __future__ import annotations

import http
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from fsspec.asyn import sync

from fabric_fl.blobs.errors import BlobCorruptError
from fabric_fl.blobs.local import CHUNK
from fabric_fl.blobs.remote import Remote

_GATHER_S = 0.2
"""Seconds after which received bytes are passed on, even if they are fewer than a chunk."""


class WebServer(Remote):
    """A folder of blobs at an HTTP or HTTPS address.

    It bypasses fsspec's files, which fetch some bytes twice, and report none until a block of 5 MiB is complete.
    """

    def _stream(self, digest: str, size: int, start: int, deadline: float) -> Iterator[bytes]:
        """Yield a blob's bytes from `start` as they arrive. If the server ignores the range, skip those before it."""
        loop, response = self._read(
            lambda filesystem, url: (filesystem.loop, sync(filesystem.loop, _get, filesystem, url, start)), digest
        )
        try:
            if response.status == http.HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                raise BlobCorruptError(f"{self} has at most {start} bytes under {digest}, not {size}")
            surplus = 0 if response.status == http.HTTPStatus.PARTIAL_CONTENT else start
            if response.content_length is not None and response.headers.get("Content-Encoding") in (None, "identity"):
                actual = start - surplus + response.content_length
                if actual != size:
                    raise BlobCorruptError(f"{self} has {actual} bytes under {digest}, not {size}")
            while chunk := self._read(lambda *_: sync(loop, _gather, response), digest, deadline - time.monotonic()):
                if len(chunk) > surplus:
                    yield chunk[surplus:]
                surplus = max(0, surplus - len(chunk))
        finally:
            with suppress(RuntimeError):  # The loop has ended with the process.
                loop.call_soon_threadsafe(response.close)


async def _get(filesystem: Any, url: str, start: int) -> Any:
    """Request a file from position `start`, and return the response before its body is read."""
    headers = {**filesystem.kwargs.get("headers", {}), "Accept-Encoding": "identity"}
    if start:
        headers["Range"] = f"bytes={start}-"
    session = await filesystem.set_session()
    response = await session.get(filesystem.encode_url(url), **{**filesystem.kwargs, "headers": headers})
    if response.status in (http.HTTPStatus.NOT_FOUND, http.HTTPStatus.GONE):
        response.release()
        raise FileNotFoundError(url)
    if response.status != http.HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
        response.raise_for_status()
    return response


async def _gather(response: Any) -> bytes:
    """Return the next bytes of a response, at most a chunk; none at its end."""
    pieces: list[bytes] = []
    left, until = CHUNK, time.monotonic() + _GATHER_S
    try:
        while left and (not pieces or time.monotonic() < until) and (piece := await response.content.read(left)):
            pieces.append(piece)
            left -= len(piece)
    except Exception:
        if not pieces:  # Otherwise the next read raises the error again, and these bytes are saved first.
            raise
    return b"".join(pieces)
