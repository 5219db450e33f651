"""The blob store of a guest, a member without servers, which uploads to another member, its operator.

A job on another machine uploads to its own organisation's store in the same way, and may also delete there.

Each PUT carries one part with `Content-Range: bytes FIRST-LAST/SIZE`, or `bytes */SIZE` to ask where to continue. The
server (`network.store.server`) answers 200 once it has the blob, and otherwise 202 with the position in
`Upload-Offset`. If that answer offers it, the next part is packed. Its range then has the unit `packed`, so that a
store that has gone back to an earlier release rejects the part.
"""

from __future__ import annotations

import http
import io
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp
from fsspec.asyn import sync

from fabric_fl.blobs import packing
from fabric_fl.blobs.errors import BlobStoreError, StoreFullError, StoreWaitError
from fabric_fl.blobs.remote import transfer_timeout
from fabric_fl.blobs.web_server import WebServer
from hlf.osutil import scheduler

_PART = 4 * 1024 * 1024
_MAX_REASON_BYTES = 200
_QUICK_BYTES_PER_S = 50_000_000
"""On a quicker line, parts are not packed. Unlike in a download, the line waits while each is packed and unpacked."""


class _NextPart(NamedTuple):
    """The position at which an upload continues, and whether the store takes that part packed."""

    start: int
    can_pack: bool


class OperatorStore(WebServer):
    """A web server that also takes this organisation's uploads. An upload that broke continues where it stopped."""

    _IF_FULL = "Ask your operator to raise your `quota_gb` in its consortium.yaml, or to delete old blobs."
    _IF_FORBIDDEN = "Ask your operator to run `fabric-fl consortium follow`."
    _is_line_quick = False

    def _send(self, digest: str, source: Path | bytes, size: int) -> Iterator[int]:
        """Upload what the store lacks of a blob, and yield the size of each part except the last."""

        def put(data: bytes, place: str, count: int) -> _NextPart | None:
            headers = {"Content-Range": f"{place}/{size}"}
            request = partial(_put, data=data, headers=headers, size=count)
            part: _NextPart | None = self._write(
                lambda system, url: sync(system.loop, request, system, url), digest, count
            )
            return part

        sent, part = 0, put(b"", "bytes *", 0)
        with io.BytesIO(source) if isinstance(source, bytes) else source.open("rb") as file:
            shrinks = packing.is_worthwhile(file, size)
            while part is not None:
                if part.start > sent:
                    yield part.start - sent
                file.seek(sent := part.start)
                data = file.read(_PART)
                end = sent + len(data)
                should_pack = shrinks and part.can_pack and not self._is_line_quick
                unit, body = ("packed", packing.pack(data, sent)) if should_pack else ("bytes", data)
                began = scheduler.monotonic()
                # The last part also waits for the whole blob's hash.
                part = put(body, f"{unit} {sent}-{end - 1}", size if end == size else len(data))
                if end < size:
                    self._is_line_quick = len(body) > _QUICK_BYTES_PER_S * (scheduler.monotonic() - began)
                if part is not None and part.start < end:
                    raise StoreWaitError(f"the blob store {self} has lost a part of {digest}")

    def _pipe(self, filesystem: Any, path: str, data: bytes) -> None:
        """Overwrite a note, a tiny file such as a job's heartbeat, in one request."""
        sync(filesystem.loop, _put, filesystem, path, data, {}, len(data))

    def _write_error(self, error: BaseException) -> BlobStoreError:
        """Convert the store's refusal of an upload to the matching `BlobStoreError`."""
        if not isinstance(error, aiohttp.ClientResponseError):
            return super()._write_error(error)
        if error.status == http.HTTPStatus.INSUFFICIENT_STORAGE:
            return StoreFullError(
                f"the blob store {self} is full: {error.message}",
                remedy=f"{self._IF_FULL} Then run the command again: it continues where it stopped.",
            )
        if error.status == http.HTTPStatus.FORBIDDEN:
            return StoreWaitError(
                f"{self} does not let this organisation write",
                remedy=f"{self._IF_FORBIDDEN} A running job continues automatically.",
            )
        return StoreWaitError(f"{self} answers with status {error.status}: {error.message}")


class OwnServerStore(OperatorStore):
    """The store on the organisation's own server, as a job on another machine uses it."""

    _IF_FULL = "Raise `upload_quota_gb` in your server's participant.json, or run `fabric-fl store free`."
    _IF_FORBIDDEN = "Your server's participant.json needs `upload_quota_gb`, and this identity the role `trainer`."

    def _remove(self, filesystem: Any, path: str) -> None:
        sync(filesystem.loop, _delete, filesystem, path)


async def _delete(filesystem: Any, url: str) -> None:
    session = await filesystem.set_session()
    async with session.delete(filesystem.encode_url(url), allow_redirects=False, **filesystem.kwargs) as answer:
        answer.raise_for_status()


async def _put(filesystem: Any, url: str, data: bytes, headers: dict[str, str], size: int) -> _NextPart | None:
    """Send one request, with time for `size` bytes; return where the upload continues, or None if it is complete."""
    session = await filesystem.set_session()
    options = {**filesystem.kwargs, "headers": headers, "timeout": aiohttp.ClientTimeout(total=transfer_timeout(size))}
    async with session.put(
        filesystem.encode_url(url), data=io.BytesIO(data), allow_redirects=False, **options
    ) as answer:
        if answer.status == http.HTTPStatus.ACCEPTED:
            return _NextPart(int(answer.headers["Upload-Offset"]), answer.headers.get(packing.HEADER) == packing.FORMAT)
        if answer.status != http.HTTPStatus.OK:
            reason = (await answer.content.read(_MAX_REASON_BYTES)).decode(errors="replace")
            raise aiohttp.ClientResponseError(
                answer.request_info, (), status=answer.status, message=ascii(reason)[1:-1]
            )
    return None
