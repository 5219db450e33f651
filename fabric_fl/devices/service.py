"""The HTTPS service from which devices get their work and the model, and to which they send updates.

Bodies are bytes, and answers are JSON. Each request has `Authorization: Bearer NAME:SECRET`.

| request | answer |
|---|---|
| `GET /v1/work?examples=N` | `{"state":"train","round","task","model":{"digest","size"},"f","bound","wide"}` |
| | or `{"state":"wait"}` with `Retry-After`, and `task` as soon as it is known |
| `GET /v1/models/DIGEST` | the model's blob; honours `Range` |
| `PUT /v1/updates/ROUND` with `X-Examples: N` | `{"state":"counted"}`, also when it is sent again |

An update's body has all tensors in the model's order, as little-endian int32. If the work has the optional bound
`wide`, the values may instead be int64 within that bound.

| status | meaning |
|--:|---|
| 401 | unknown device, or wrong secret |
| 409 | the round is over: ask for work again |
| 413 | the update does not have the model's size |
| 422 | a value is beyond its bound, or the number of examples is missing |
| 503 | try again after `Retry-After` seconds |

An update is checked, added to the round's sums, and discarded. It never reaches a disk or a log. If the service
crashes, it opens the same round again, and the devices send their updates again.
"""

from __future__ import annotations

import asyncio
import logging
import random
import re
import socket
import threading
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import uvicorn
from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.routing import Route

from fabric_fl.aggregation.quantisation import Quantised, max_magnitude
from fabric_fl.devices.certificate import CERTIFICATE
from fabric_fl.devices.errors import DeviceError
from fabric_fl.devices.registry import Register
from fabric_fl.devices.sums import ClippedSums
from hlf.osutil import webserver
from hlf.osutil.portability import raise_open_file_limit

logger = logging.getLogger(__name__)

_MAX_CONCURRENT_UPLOADS = 8  # Each needs as much memory as the model.
_MIN_BYTES_PER_S = 10_000  # A slower device would block the others.
_BODY_TIMEOUT_S = 30
_CHUNK_BYTES = 1 << 16
_CALLS_A_SECOND = 20  # the target rate of polls from all waiting devices
_LONGEST_WAIT_S = 600
_SAVE_INTERVAL_S = 2.0
_RANGE = re.compile(r"bytes=([0-9]{1,15})-")
_MAX_EXAMPLES = 1 << 53  # the largest number that a device may report


@dataclass
class Round:
    """One round in which the devices train or count their records, with the sums of their answers so far.

    Attributes:
        id: The round's ID. It is a hash of the round's inputs, so it is the same after a restart.
        task: ID of the task.
        work: The settings of the task that a device needs.
        model: The serialised weights of the model to train.
        digest: SHA-256 of `model`.
        size: Number of elements in a device's update.
        f: Number of fraction bits in an update's fixed-point integers.
        bound: The largest magnitude allowed for these integers.
        weight_cap: The cap on a device's weight, in examples.
        wide: The largest magnitude of an update that is sent as int64; None if none may be.
        shares: The weight, in examples, of each device whose update was counted.
    """

    id: str
    task: str
    work: Mapping[str, Any]
    model: bytes = field(repr=False)
    digest: str
    size: int
    f: int
    bound: int
    weight_cap: int
    wide: int | None = None
    shares: dict[str, int] = field(default_factory=dict, repr=False)
    sums: ClippedSums = field(init=False, repr=False)

    def __post_init__(self) -> None:
        self.sums = ClippedSums(self.size)
        self.answer = {
            "state": "train",
            "round": self.id,
            "task": dict(self.work),
            "model": {"digest": self.digest, "size": len(self.model)},
            "f": self.f,
            "bound": self.bound,
        } | ({} if self.wide is None else {"wide": self.wide})


class Service:
    """The HTTPS server for devices, which runs in a separate thread.

    Args:
        folder: The folder with the register and the certificate, which the first `device add` creates.
        register: The open register of that folder.
        listen: The address to listen on, such as 0.0.0.0:8443.

    Raises:
        DeviceError: The server cannot listen on the address, or no device has been registered yet.
    """

    def __init__(self, folder: Path, register: Register, listen: str) -> None:
        self._register = register
        self._certificate = folder / CERTIFICATE
        if not self._certificate.exists():
            raise DeviceError(f"no device is registered in {folder}", code="FL-DEVICE-NONE")
        self._round: Round | None = None
        self._expected: Mapping[str, Any] | None = None
        self._bodies = asyncio.Semaphore(_MAX_CONCURRENT_UPLOADS)
        self.patience_s = 20.0
        """Seconds that an upload waits for a free slot, before the device is asked to retry later."""
        self._adding = threading.Lock()  # held while the open round or its sums change
        self._socket = _open_listening_socket(listen)
        config = webserver.configuration(
            Starlette(
                routes=[
                    Route("/v1/work", self._handle_work_request),
                    Route("/v1/models/{digest}", self._handle_model_download),
                    Route("/v1/updates/{round}", self._handle_update_upload, methods=["PUT"]),
                ]
            ),
            ssl_certfile=self._certificate,
            timeout_keep_alive=20,
        )
        config.load()
        raise_open_file_limit()  # Each device's connection needs a file descriptor.
        self._tls, self._stamp = config.ssl, self._certificate.stat().st_mtime_ns
        self._server = _Server(config)
        self._thread = threading.Thread(target=self._run_event_loop, name="devices", daemon=True)
        self._thread.start()

    @property
    def address(self) -> tuple[str, int]:
        """The host and port on which the service listens."""
        host, port = self._socket.getsockname()[:2]
        return str(host), int(port)

    def expect(self, work: Mapping[str, Any]) -> None:
        """Set the coming round's settings, which polling devices receive so that they can check their data early."""
        self._expected = work

    def open(self, round_: Round) -> None:
        """Make a round the current one, so that polling devices receive its settings and can upload their updates."""
        with self._adding:
            self._round = round_

    def end(self) -> None:
        """End the open round, so that the service accepts no more updates from devices."""
        with self._adding:
            self._round = None

    def renew(self) -> None:
        """Reload the TLS certificate if it has changed, as it does when a device is added with another address."""
        stamp = self._certificate.stat().st_mtime_ns
        if stamp != self._stamp and self._tls is not None:
            self._tls.load_cert_chain(self._certificate)
        self._stamp = stamp

    def close(self) -> None:
        """Stop the HTTPS server for devices, and close its socket."""
        self._server.should_exit = True
        self._thread.join(timeout=10)
        self._socket.close()

    def _run_event_loop(self) -> None:
        asyncio.run(self._serve())

    async def _serve(self) -> None:
        """Serve devices' HTTPS requests until shutdown, while a background task saves the register."""
        keeping = asyncio.create_task(self._save_periodically())
        await self._server.serve(sockets=[self._socket])
        keeping.cancel()

    async def _save_periodically(self) -> None:
        """Periodically save the devices' contact times and states, and reload the TLS certificate if it changed."""
        while True:
            await asyncio.sleep(_SAVE_INTERVAL_S)
            try:
                self._register.write()
                self.renew()
            except (DeviceError, OSError) as error:
                logger.warning("%s", error)

    def _authenticate_device(self, request: Request) -> str | None:
        scheme, _, credentials = request.headers.get("authorization", "").partition(" ")
        name, _, secret = credentials.partition(":")
        return name if scheme == "Bearer" and self._register.recognises(name, secret) else None

    async def _handle_work_request(self, request: Request) -> Response:
        """Answer a device's poll with the open round's work, or tell it to wait."""
        name = self._authenticate_device(request)
        if name is None:
            return _UNKNOWN
        examples = _parse_example_count(request.query_params.get("examples", ""))
        if examples is None:
            return JSONResponse({"error": "examples is a whole number"}, 422)
        self._register.hear(name, examples, request.query_params.get("problem"))
        round_ = self._round
        if round_ is not None and name not in round_.shares:
            return JSONResponse(round_.answer)
        answer: dict[str, Any] = {"state": "wait"}
        if self._expected is not None:
            answer["task"] = dict(self._expected)
        return JSONResponse(answer, headers=self._retry_after_header())

    async def _handle_model_download(self, request: Request) -> Response:
        """Send the open round's model to an authenticated device, resuming from a byte range if asked."""
        if self._authenticate_device(request) is None:
            return _UNKNOWN
        round_ = self._round
        if round_ is None or request.path_params["digest"] != round_.digest:
            return JSONResponse({"error": "the round is over"}, 404)
        start, whole = _RANGE.fullmatch(request.headers.get("range", "")), len(round_.model)
        first = 0 if start is None else int(start[1])
        if first >= whole:
            return Response(status_code=416, headers={"Content-Range": f"bytes */{whole}"})
        headers = {"Content-Length": str(whole - first)}
        if start is not None:
            headers["Content-Range"] = f"bytes {first}-{whole - 1}/{whole}"
        parts = _chunks(memoryview(round_.model)[first:])
        return StreamingResponse(parts, 200 if start is None else 206, headers, "application/octet-stream")

    async def _handle_update_upload(self, request: Request) -> Response:
        """Handle a device's HTTP upload of its model update: validate it, and add it to the round's running total."""
        name = self._authenticate_device(request)
        if name is None:
            return _UNKNOWN
        round_ = self._round
        if round_ is None or request.path_params["round"] != round_.id:
            return _OVER
        if name in round_.shares:
            return _COUNTED
        examples = _parse_example_count(request.headers.get("x-examples", ""))
        if not examples:
            return JSONResponse({"error": "X-Examples is a number from 1"}, 422)
        width = 8 if round_.wide and request.headers.get("content-length") == str(8 * round_.size) else 4
        if request.headers.get("content-length") != str(width * round_.size):
            return JSONResponse({"error": f"an update has {4 * round_.size} bytes"}, 413)
        try:
            async with asyncio.timeout(self.patience_s):  # The device keeps its update, and can retry.
                await self._bodies.acquire()
        except TimeoutError:
            return JSONResponse({"error": "busy"}, 503, headers=self._retry_after_header(self.patience_s))
        try:
            async with asyncio.timeout(_BODY_TIMEOUT_S + width * round_.size / _MIN_BYTES_PER_S):
                body = await _read_body(request, width * round_.size)
        except (ClientDisconnect, TimeoutError):
            return JSONResponse({"error": "the update is incomplete"}, 408)
        finally:
            self._bodies.release()
        return self._add_update(round_, name, examples, np.frombuffer(body, f"<i{width}"))

    def _add_update(self, round_: Round, name: str, examples: int, values: Quantised) -> Response:
        """Add a device's weighted update to the round's running total, and return the HTTP response.

        The weight is the device's number of examples, up to the round's cap. The update is not added if it is invalid
        or a duplicate, if the round has ended, or if the total could overflow.
        """
        if len(values) != round_.size:
            return JSONResponse({"error": f"an update has {4 * round_.size} bytes"}, 413)
        bound = round_.wide if round_.wide and values.dtype == np.int64 else round_.bound
        if max_magnitude(values) > bound:
            return JSONResponse({"error": f"a value is beyond {bound}"}, 422)
        with self._adding:
            if self._round is not round_:
                return _OVER
            if name not in round_.shares:
                weight = min(examples, round_.weight_cap)
                if (round_.sums.weight + weight) * round_.bound >= 1 << 63:  # The sums could overflow.
                    return _OVER
                round_.sums.add(values, weight)
                round_.shares[name] = weight
        return _COUNTED

    def _retry_after_header(self, seconds: float | None = None) -> dict[str, str]:
        """Return a Retry-After header with jitter, so that devices that started together do not call together."""
        if seconds is None:
            seconds = min(_LONGEST_WAIT_S, max(2.0, self._register.number / _CALLS_A_SECOND))
        return {"Retry-After": str(max(1, round(seconds * random.uniform(0.5, 1.5))))}  # noqa: S311 - no secret


class _Server(uvicorn.Server):
    """A uvicorn server that aborts its connections on shutdown, because devices retry."""

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Abort all open connections, and then shut the uvicorn server down."""
        for connection in list(self.server_state.connections):
            if connection.transport is not None:
                connection.transport.abort()
        await super().shutdown(sockets)


_UNKNOWN = JSONResponse({"error": "this device is not known"}, 401)
_OVER = JSONResponse({"error": "the round is over"}, 409)
_COUNTED = JSONResponse({"state": "counted"})


async def _chunks(content: memoryview) -> AsyncIterator[memoryview]:
    """Yield a response body in small chunks, so that the server does not buffer a whole copy for each device."""
    for start in range(0, len(content), _CHUNK_BYTES):
        yield content[start : start + _CHUNK_BYTES]


async def _read_body(request: Request, size: int) -> bytearray:
    """Read a request's body of `size` bytes into one buffer, without a second copy."""
    body, at = bytearray(size), 0
    async for chunk in request.stream():
        body[at : at + len(chunk)] = chunk
        at += len(chunk)
    return body


def _parse_example_count(text: str) -> int | None:
    return int(text) if re.fullmatch("[0-9]{1,16}", text) and int(text) <= _MAX_EXAMPLES else None


def _open_listening_socket(address: str) -> socket.socket:
    """Return a TCP socket that listens on "host:port"; raise `DeviceError` if the address is invalid or unusable."""
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    if not host or not re.fullmatch("[0-9]{1,5}", port) or int(port) > 65535:
        raise DeviceError(f"{address!r} is not an address with a port", code="FL-DEVICE-LISTEN")
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, int(port)))
        listener.listen(1024)
    except OSError as error:
        listener.close()
        raise DeviceError(f"cannot listen on {address}: {error.strerror}", code="FL-DEVICE-LISTEN") from error
    return listener
