"""Send a blob packed, if its reader asks for that and the blob shrinks."""

from __future__ import annotations

import asyncio
import http
import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from aiohttp import web

from fabric_fl.blobs import packing

_OPEN_RANGE = re.compile(r"bytes=([0-9]{1,18})-")
_PART = 1 << 20
"""The bytes of a blob that are packed and written at a time. The privacy pages state this size."""

# Other requests read their files in the event loop's own threads, and so never queue behind these.
_packers = ThreadPoolExecutor(min(4, os.cpu_count() or 1), "packer")


async def send_packed(request: web.Request, path: Path) -> web.StreamResponse | None:
    """Answer a request for a blob, or for its rest, with packed bytes. Return None if it needs the plain file."""
    wanted = _OPEN_RANGE.fullmatch(request.headers.get("Range", "bytes=0-"))
    if request.method != "GET" or request.headers.get(packing.HEADER) != packing.FORMAT or wanted is None:
        return None
    start = int(wanted[1])
    opened = await asyncio.to_thread(_open_if_worthwhile, path, start)
    if opened is None:
        return None
    file, size = opened
    response = web.StreamResponse(headers={packing.HEADER: packing.FORMAT, packing.SIZE_HEADER: str(size)})
    if start:
        response.set_status(http.HTTPStatus.PARTIAL_CONTENT)
        response.headers["Content-Range"] = f"bytes {start}-{size - 1}/{size}"

    def pack_part(position: int) -> bytes:
        file.seek(position)
        return packing.pack(file.read(_PART), position, position - start)

    with file, suppress(ConnectionError):  # The reader continues with another request.
        await response.prepare(request)
        for position in range(start, size, _PART):
            await response.write(await asyncio.get_running_loop().run_in_executor(_packers, pack_part, position))
    return response


def _open_if_worthwhile(path: Path, start: int) -> tuple[BinaryIO, int] | None:
    """Return the open file and its size; None if it does not shrink, or if the plain response must report an error."""
    with suppress(OSError):
        if path.is_file() and start < (size := path.stat().st_size):
            with path.open("rb") as file:
                is_worthwhile = packing.is_worthwhile(file, size)
            if is_worthwhile:
                return path.open("rb"), size
    return None
