"""Simulate many readers of the web interface: half are browsers, and half are programs that read the event stream.

    python -m bench.page_readers URL READERS TASK

It prints {"ready": true} when every reader has had its first response. It answers each line on standard input, {"read":
true}, once all programs have read the events that the ledger had by then. Browsers reload the task's page on every
change notification.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import sys
import urllib.request
from collections.abc import AsyncIterator
from urllib.parse import urlsplit

_PAUSE = 0.05  # seconds between checks of the readers' progress
_SETTLED = 1.0  # seconds for the server to copy a task's last transactions


class Program:
    """A simulated API client's tally of the events that it has read from the web interface: a count and a hash."""

    def __init__(self) -> None:
        self.count = 0
        self.digest = hashlib.sha256()

    def take(self, identifier: bytes) -> None:
        """Count one event received from the web interface, and add its ID to the running hash of all event IDs."""
        self.count += 1
        self.digest.update(identifier)


async def lines(url: str, path: str) -> AsyncIterator[bytes]:
    """Send an HTTP/1.0 GET request, which avoids chunked encoding, and yield the lines of the response."""
    address = urlsplit(url)
    reader, writer = await asyncio.open_connection(address.hostname, address.port)
    writer.write(f"GET {path} HTTP/1.0\r\nHost: {address.netloc}\r\n\r\n".encode())
    try:
        while line := await reader.readline():
            yield line
    finally:
        writer.close()


async def program(url: str, kept: Program) -> None:
    """Simulate an API client: follow the web interface's event stream, and record each event's ID."""
    async for line in lines(url, "/api/v1/events?after=0-0"):
        if line.startswith(b"id: "):
            kept.take(line)


async def browser(url: str, task: str, loads: list[int]) -> None:
    """Simulate a browser: reload a task's page after each change notification, and count the loads."""
    async for line in lines(url, "/changes"):
        if line.startswith(b"event: "):
            async for _ in lines(url, f"/tasks/{task}"):
                pass
            loads[0] += 1


async def main() -> None:
    """Run the simulated browsers and API clients, and report on request how many events and pages they read."""
    os.nice(19)  # Real readers use other machines, so take only idle processor time.
    url, readers, task = sys.argv[1], int(sys.argv[2]), sys.argv[3]
    programs, loads = [Program() for _ in range(readers // 2)], [0]
    running = [asyncio.ensure_future(program(url, reader)) for reader in programs]
    running += [asyncio.ensure_future(browser(url, task, loads)) for _ in range(readers - len(programs))]
    while loads[0] < readers - len(programs) or not all(reader.count for reader in programs):  # noqa: ASYNC110 -- as below
        await asyncio.sleep(_PAUSE)
    print(json.dumps({"ready": True}), flush=True)
    while await asyncio.to_thread(sys.stdin.readline):
        await asyncio.sleep(_SETTLED)
        whole = await asyncio.to_thread(all_events, url)
        while any(reader.count < whole.count for reader in programs):  # noqa: ASYNC110 -- each event would wake it
            await asyncio.sleep(_PAUSE)
        missed = sum(reader.digest.digest() != whole.digest.digest() for reader in programs)
        ended = sum(job.done() for job in running)
        print(json.dumps({"events": whole.count, "missed": missed, "ended": ended, "loads": loads[0]}), flush=True)
    for job in running:
        job.cancel()


def all_events(url: str) -> Program:
    """Read all past events from the web interface's event stream, and return their count and a hash of their IDs."""
    whole = Program()
    with urllib.request.urlopen(f"{url}/api/v1/events?after=0-0") as answer:
        for line in answer:
            if line.startswith(b"id: "):
                whole.take(line)
            elif line.startswith(b":"):
                break
    return whole


if __name__ == "__main__":
    asyncio.run(main())
