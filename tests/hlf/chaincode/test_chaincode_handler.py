"""A peer that hangs up while the chaincode writes to it ends its stream, and nothing else."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from grpc._cython.cygrpc import ExecuteBatchError

from hlf.chaincode.concurrency_limit import Admission
from hlf.chaincode.config import ServerConfig
from hlf.chaincode.handler import Handler


class FailingStream:
    """gRPC's side of a stream whose writes fail. With a real peer, that happens in one of thousands of hang-ups."""

    def __init__(self, error):
        self.error = error

    async def read(self):
        await asyncio.Event().wait()

    async def write(self, _message):
        raise self.error


async def serve(stream):
    with ThreadPoolExecutor(1) as pool:
        await Handler(None, ServerConfig("test:00", "127.0.0.1:0"), pool, Admission(1)).run(stream)
    return asyncio.all_tasks() - {asyncio.current_task()}


def test_a_write_to_a_peer_that_has_hung_up_ends_the_stream_quietly():
    assert asyncio.run(serve(FailingStream(ExecuteBatchError("the peer is gone")))) == set()


def test_any_other_failure_of_a_write_is_raised():
    with pytest.raises(TypeError, match="not a message"):
        asyncio.run(serve(FailingStream(TypeError("not a message"))))
