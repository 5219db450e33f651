"""Server-sent events (SSE): tell open pages to reload, and stream committed contract transactions to API clients."""

from __future__ import annotations

import asyncio
import json
import random
import time
from collections.abc import AsyncIterator, Callable

from starlette.requests import Request
from starlette.responses import StreamingResponse
from starlette.routing import Route

from fabric_fl.web.rendering import AsyncLRUCache
from fabric_fl.web.state import CopyMissing, Service

_QUIET_SECONDS = 15.0
"""After so long without an event, an SSE comment keeps the connection open."""
_PAUSE_SECONDS = 1.0
"""Minimum average time between two change notifications to one page."""
_NOTIFICATIONS_PER_SECOND = 10.0
"""Rate limit over all open pages. Each notification makes a page reload."""
_KEEP_ALIVE = ": \n\n"
"""An SSE comment, which clients ignore. It marks the end of a batch, and keeps the connection open."""
_BATCH = 200
"""Events that are read from the copy at once."""
_CACHED_BATCHES = 32
"""How many of these batches are kept for other readers who need the same events."""
_GATHER_SECONDS = 0.2
"""How long events are gathered before a reader gets them."""
_BATCHES_PER_SECOND = 50.0
"""Rate limit over all API clients. A batch costs about the same, however many events it has."""
_SESSION_CHECK_SECONDS = 10.0
"""How often to check whether a reader's session is still valid."""
EVENT_STREAM = "text/event-stream"
_NO_BUFFERING_HEADERS = {"Cache-Control": "no-store, no-transform"}
"""Headers that keep proxies from collecting events to compress them."""
Position = tuple[int, int]
"""A block and a transaction in it."""
_LAST = 999_999_999
"""A transaction index beyond the end of any block."""


def event_stream(events: AsyncIterator[str]) -> StreamingResponse:
    """Return a streaming response for server-sent events."""
    return StreamingResponse(events, media_type=EVENT_STREAM, headers=_NO_BUFFERING_HEADERS)


class StreamClient:
    """A client of an event stream, whose session is checked periodically."""

    def __init__(self, request: Request) -> None:
        self._welcome: Callable[[], bool] = request.state.welcome
        self._checked_at = time.monotonic()

    def has_access(self) -> bool:
        """Return whether the client may still read the event stream. Its session is checked every ten seconds."""
        if time.monotonic() - self._checked_at < _SESSION_CHECK_SECONDS:
            return True
        self._checked_at = time.monotonic()
        return self._welcome()


class StreamRateLimiter:
    """A rate limiter for the clients of one stream. The more there are, the longer each waits, which spares the CPU.

    Args:
        min_pause: Minimum average pause between two messages to one client, in seconds.
        total_rate: Maximum number of messages per second to all clients together.
    """

    def __init__(self, min_pause: float, total_rate: float) -> None:
        self._min_pause = min_pause
        self._total_rate = total_rate
        self._count = 0

    def __enter__(self) -> None:
        self._count += 1

    def __exit__(self, *_: object) -> None:
        self._count -= 1

    async def pause(self) -> None:
        """Wait before the next message, with random jitter so that clients do not all return at once."""
        seconds = max(self._min_pause, self._count / self._total_rate)
        await asyncio.sleep(seconds * random.uniform(0.5, 1.5))  # noqa: S311 -- jitter, not security


def changes_route(service: Service) -> Route:
    """Return the route /changes, which notifies open pages that they should reload."""
    limiter = StreamRateLimiter(_PAUSE_SECONDS, _NOTIFICATIONS_PER_SECOND)

    async def notifications(seen: int, reader: StreamClient) -> AsyncIterator[str]:
        with limiter:
            while reader.has_access():
                number = await service.changes.wait_after(seen, _QUIET_SECONDS)
                if number == seen:
                    yield _KEEP_ALIVE
                    continue
                seen = number
                yield f"event: changed\nid: {number}\ndata: {json.dumps({'height': service.following.height})}\n\n"
                await limiter.pause()

    async def endpoint(request: Request) -> StreamingResponse:
        seen = request.headers.get("last-event-id") or request.query_params.get("seen", "")
        number = int(seen) if seen.isascii() and seen.isdigit() and len(seen) < 19 else -1
        return event_stream(notifications(number, StreamClient(request)))

    return Route("/changes", endpoint)


def position(identifier: str | None) -> Position | None:
    """Parse an SSE event ID "BLOCK-INDEX" into the block number and transaction index; None if it is not valid."""
    block, _, index = (identifier or "").partition("-")
    if not (identifier and identifier.isascii() and block.isdigit() and index.isdigit() and len(identifier) < 26):
        return None
    return int(block), int(index)


class CallStream:
    """Streams the contract's calls as events.

    Events are read from the copy of the ledger on demand, so a slow client costs no memory and misses none. Clients
    that need the same events share one read.
    """

    def __init__(self, service: Service) -> None:
        self._service = service
        self._read = AsyncLRUCache(_CACHED_BATCHES)
        self._limiter = StreamRateLimiter(_GATHER_SECONDS, _BATCHES_PER_SECOND)

    async def stream(self, reader: StreamClient, task: str | None, after: Position | None) -> AsyncIterator[str]:
        """Yield contract calls as server-sent events, from a ledger position or from now, until access ends."""
        seen, number = after, -1
        with self._limiter:
            while reader.has_access():
                number = await self._service.changes.wait_after(number, _QUIET_SECONDS)
                more = True
                while more:
                    try:
                        seen, more, news = await self._next_batch(number, task, seen)
                    except CopyMissing:
                        await asyncio.sleep(_PAUSE_SECONDS)
                        more, news = False, _KEEP_ALIVE
                    yield news
                await self._limiter.pause()

    async def _next_batch(self, number: int, task: str | None, seen: Position | None) -> tuple[Position, bool, str]:
        """Return the result of `_read_call_events`, cached so that clients at the same position share one read."""
        news: tuple[Position, bool, str] = await self._read.get(
            (number, task, seen), lambda: _read_call_events(self._service, task, seen)
        )
        return news


def _read_call_events(service: Service, task: str | None, after: Position | None) -> tuple[Position, bool, str]:
    """Read the next batch of contract calls after the ledger position `after`, formatted as server-sent events.

    Return the position (block, transaction index) of the last call, whether more calls may follow, and the events'
    text. If `after` is None, no calls are read: the text has only an event ID for the current end of the ledger, from
    which the client can resume.
    """
    with service.snapshot() as snapshot:
        if after is None:
            end = max(snapshot.height - 1, 0), _LAST
            return end, False, f"id: {end[0]}-{end[1]}\n\n"
        rows = snapshot.rows(
            "SELECT block, position, id, function, msp_id, task, round, time_ms FROM call"
            " WHERE (block, position) > (?, ?) AND (? IS NULL OR task = ?) ORDER BY block, position LIMIT ?",
            *(*after, task, task, _BATCH),
        )
    names = ("block", "position", "transaction", "function", "msp_id", "task", "round", "time_ms")
    events = [f"id: {row[0]}-{row[1]}\ndata: {json.dumps(dict(zip(names, row, strict=True)))}\n\n" for row in rows]
    if len(events) == _BATCH:
        return rows[-1][:2], True, "".join(events)
    return (rows[-1][:2] if rows else after), False, "".join([*events, _KEEP_ALIVE])  # One write is cheaper than two.
