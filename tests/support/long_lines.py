"""A long line on the loopback interface: what passes takes half a round trip, and so does a connection's handshake."""

import asyncio
import threading
from contextlib import contextmanager


@contextmanager
def long_line(port, round_trip, at=0):
    """Yield the port of a proxy to another loopback port; `round_trip` is in seconds, `at` asks for a port."""
    loop = asyncio.new_event_loop()
    ready = threading.Event()
    shared, writers = {}, []

    async def pump(reader, writer):
        queue = asyncio.Queue()

        async def deliver():
            while True:
                at, data = await queue.get()
                await asyncio.sleep(max(0.0, at - loop.time()))
                if not data:
                    writer.close()
                    return
                writer.write(data)
                await writer.drain()

        delivery = asyncio.ensure_future(deliver())
        data = b"first"
        while data:
            try:
                data = await reader.read(65536)
            except OSError:
                data = b""
            queue.put_nowait((loop.time() + round_trip / 2, data))
        await asyncio.gather(delivery, return_exceptions=True)

    async def connected(reader, writer):
        writers.append(writer)  # The proxy must close it even if it stops during the handshake.
        await asyncio.sleep(round_trip)  # TCP's own handshake, which loopback answers at once
        try:
            there = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            writer.close()
            return
        writers.append(there[1])
        await asyncio.gather(pump(reader, there[1]), pump(there[0], writer))

    async def serve():
        server = await asyncio.start_server(connected, "127.0.0.1", at)
        shared["port"] = server.sockets[0].getsockname()[1]
        shared["stop"] = asyncio.Event()
        ready.set()
        await shared["stop"].wait()
        loop.remove_reader(server.sockets[0])  # Accept no more connections.
        for _ in range(5):  # A connection that was just accepted reaches `connected` within these turns of the loop.
            await asyncio.sleep(0)
        server.close()
        for writer in writers:
            writer.transport.abort()
        others = [task for task in asyncio.all_tasks() if task is not asyncio.current_task()]
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        await asyncio.sleep(0)  # in which the connections are closed

    thread = threading.Thread(target=lambda: loop.run_until_complete(serve()), daemon=True)
    thread.start()
    ready.wait()
    try:
        yield shared["port"]
    finally:
        loop.call_soon_threadsafe(shared["stop"].set)
        thread.join()
        loop.close()
