"""An in-process chaincode has the same reads, writes and responses as one in a separate process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest
from devnet_ledgers import CHAINCODE, LedgerOnTrial
from devnet_shim import call, params, support
from fabric_protos.peer.proposal_pb2 import SignedProposal
from fabric_protos.peer.proposal_response_pb2 import Response as Answer

from hlf.chaincode import RefusedError, Response, Stub
from hlf.channel.lifecycle_tx import ChaincodeDefinition
from hlf.devnet.chaincode import ChaincodeServer
from hlf.devnet.deployment import Deployment
from hlf.devnet.initial_chaincodes import ConfiguredChaincode
from hlf.ledger.rwset import TxRWSet

INSIDE = ChaincodeServer.in_process("assets:Assets")


@pytest.fixture
def trial() -> Iterator[LedgerOnTrial]:
    trial = LedgerOnTrial.open()
    yield trial
    trial.close()


def execute(trial: LedgerOnTrial, rule: Callable[[Stub], Response]) -> tuple[Answer, TxRWSet]:
    """Return what the rule answers, and what it has read and written."""

    async def test() -> tuple[Answer, bytes]:
        async with support({CHAINCODE: INSIDE}, inside=rule) as peer:
            with trial.simulate() as simulator:
                transaction = replace(params(simulator), signed_proposal=SignedProposal())
                answer, _ = await peer.execute(transaction, CHAINCODE, call("Put", "a"))
                return answer, simulator.results()

    answer, results = asyncio.run(asyncio.wait_for(test(), 60))
    return answer, TxRWSet.parse(results)


def test_an_in_process_chaincode_reads_committed_state_and_writes_on_success(trial):
    def rule(stub: Stub) -> Response:
        function, key = stub.parameters
        before = stub.get_states([key, "b"])
        stub.put_state(key, function.encode())
        return Response.success(repr([*before, stub.get_state(key)]).encode())

    answer, results = execute(trial, rule)

    assert (answer.status, answer.payload) == (200, b"[None, None, None]")
    (part,) = results.namespaces
    assert [read.key for read in part.kv.reads] == ["a", "b"]
    assert [(write.key, write.value) for write in part.kv.writes] == [("a", b"Put")]


def test_a_refusal_is_answered_and_writes_nothing(trial):
    def rule(stub: Stub) -> Response:
        stub.put_state("a", b"1")
        raise RefusedError("not today")

    answer, results = execute(trial, rule)

    assert (answer.status, answer.message) == (400, "not today")
    assert [write for part in results.namespaces for write in part.kv.writes] == []


def test_calling_another_chaincode_times_out_instead_of_deadlocking(trial):
    answer, _ = execute(trial, lambda stub: stub.invoke_chaincode("other", [b"f"]))

    assert answer.status == 500
    assert answer.message == "the peer did not answer INVOKE_CHAINCODE within 1 s"


def test_is_in_process_holds_only_if_every_endorser_runs_the_chaincode_in_process():
    definition = ChaincodeDefinition(CHAINCODE, "1.0", 1, b"")
    servers = {"Org1MSP": INSIDE, "Org2MSP": INSIDE, "Org3MSP": ChaincodeServer("127.0.0.1:9")}
    configured = ConfiguredChaincode(definition, servers)
    deployment = Deployment("Org1MSP", None, None, {CHAINCODE: configured}, None)

    assert deployment.is_in_process(definition, ["Org1MSP", "Org2MSP"])
    assert not deployment.is_in_process(definition, servers)
    assert not deployment.is_in_process(definition, ["Org1MSP", "Org4MSP"])  # which runs a package of its own
    assert not deployment.is_in_process(replace(definition, sequence=2), ["Org1MSP"])
    assert not deployment.is_in_process(replace(definition, name="other"), ["Org1MSP"])
