"""A caller that asks often learns each change of the orderers' heights, and fetches no block while there is none."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace

import grpc
import pytest
from fabric_protos.common import common_pb2
from fabric_protos.orderer import ab_pb2, ab_pb2_grpc
from waiting import wait_for

from hlf.gateway import orderer as asking
from hlf.profile import Endpoint


class Orderer(ab_pb2_grpc.AtomicBroadcastServicer):
    """Delivers single blocks, and counts them. Without a leader, it sends only a status."""

    def __init__(self, name):
        self.height, self.has_leader, self.sent, self.asked = 5, True, 0, 0
        self._changed = threading.Condition()
        self.server = grpc.server(ThreadPoolExecutor(4))
        ab_pb2_grpc.add_AtomicBroadcastServicer_to_server(self, self.server)
        self.endpoint = Endpoint(name, f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}", None)
        self.server.start()

    def change(self, **values):
        with self._changed:
            vars(self).update(values)
            self._changed.notify_all()

    def Deliver(self, requests, context):
        start = ab_pb2.SeekInfo.FromString(common_pb2.Payload.FromString(next(requests).payload).data).start
        number = start.specified.number if start.HasField("specified") else self.height - 1
        context.add_callback(self.change)
        with self._changed:
            self.asked += 1
            self._changed.wait_for(lambda: number < self.height or not self.has_leader or not context.is_active())
        if self.has_leader and number < self.height:
            self.sent += 1
            yield ab_pb2.DeliverResponse(block=common_pb2.Block(header=common_pb2.BlockHeader(number=number)))
        yield ab_pb2.DeliverResponse(status=common_pb2.SUCCESS if self.has_leader else common_pb2.SERVICE_UNAVAILABLE)


@pytest.fixture
def orderers():
    started = [Orderer(name) for name in "abc"]
    yield started
    for orderer in started:
        orderer.server.stop(None).wait()


@pytest.fixture
def heights(orderers, identity):
    endpoints = [orderer.endpoint for orderer in orderers]
    profile = SimpleNamespace(orderers=endpoints, identity=identity, participant=SimpleNamespace(channel="fl"))
    with closing(asking.OrdererConnections()) as connections:
        yield lambda expected=5: connections.heights(profile, expected)


def test_an_idle_channel_costs_one_block_of_each_orderer_also_if_another_is_off(orderers, heights):
    orderers[2].server.stop(None).wait()

    assert [heights() for _ in range(10)] == [{"a": 5, "b": 5}] * 10
    assert [orderer.sent for orderer in orderers] == [1, 1, 0]


def test_one_new_block_has_all_orderers_asked_for_as_long_as_they_differ(orderers, heights):
    heights()
    orderers[0].change(height=9)

    wait_for(lambda: heights() == {"a": 9, "b": 5, "c": 5})

    assert orderers[1].sent == 2
    heights()
    assert orderers[1].sent == 3


@pytest.mark.parametrize("fault", [lambda each: each.change(has_leader=False), lambda each: each.server.stop(None)])
def test_an_orderer_that_fails_has_no_height(orderers, heights, fault):
    heights()
    # If the server stopped while the request for the next block was arriving, it might never answer that request.
    wait_for(lambda: orderers[1].asked == 2)
    fault(orderers[1])

    wait_for(lambda: heights() == {"a": 5, "c": 5})


def test_a_block_that_no_request_has_heard_of_is_found_when_the_peer_has_it(orderers, heights):
    heights()
    for orderer in orderers:
        orderer.height = 6  # No waiting request wakes.

    assert heights(6) == {"a": 6, "b": 6, "c": 6}


def test_a_request_that_stays_silent_is_made_again(orderers, heights, monkeypatch):
    monkeypatch.setattr(asking, "_WAIT_S", 0.05)
    heights()

    wait_for(lambda: heights() and orderers[0].sent > 1)
