"""Query a task's ledger records, each peer's latest block hash and a block's endorsers, for an auditor.

These are the queries that docs/audit/audit.md runs with Fabric's `peer` program.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable
from typing import Any

from fabric_protos.common import common_pb2, ledger_pb2
from fabric_protos.peer import transaction_pb2
from fabric_protos.peer.lifecycle import lifecycle_pb2

from fabric_fl.ledger.older_contracts import lacks_function
from hlf import protoutil
from hlf.gateway import EvaluateError, Network
from hlf.gateway.errors import GatewayError
from hlf.gateway.peer import query_peer
from hlf.gateway.retry import RetryingContract
from hlf.identity import Identity
from hlf.profile import ConnectionProfile

Query = Callable[..., Any]
_FILTER = 2  # the metadata slot with a validation code for each transaction of the block


def records(network: Network, chaincode: str, profile: ConnectionProfile, task: str) -> dict[str, Any]:
    """Return a task's records, each peer's chain tip, and the endorsers of the latest block's transactions.

    Args:
        network: The channel.
        chaincode: Name of the contract on the channel.
        profile: Connection profile with the peers to query and the identity to use.
        task: The task's id.

    Raises:
        EvaluateError: The gateway does not answer, or there is no such task.
    """
    contract = RetryingContract(network.contract(chaincode), timeout=0)

    def query(function: str, *args: str) -> Any:
        return json.loads(contract.evaluate(function, *args))

    read: Query = query
    rounds = _rounds(read, task)
    latest = read("models:Latest", task)["j"]
    return {
        "chain": tips(profile, network.name),
        "definition": _query_chaincode_definition(network, chaincode),
        "task": read("tasks:Read", task),
        "participants": read("participants:List"),
        "rounds": rounds,
        "updates": {str(round_["number"]): read("updates:List", task, str(round_["number"])) for round_ in rounds},
        "attestations": {
            str(round_["number"]): read("attestations:List", task, str(round_["number"])) for round_ in rounds
        },
        "models": [read("models:Read", task, str(j)) for j in range(latest + 1)],
        "scores": read("scores:List", task),
        "validations": _validations(read, task),
        "balances": {msp_id: read("tokens:BalanceOf", msp_id) for msp_id in profile.msp_ids},
        "supply": read("tokens:TotalSupply"),
        "newest": block(network, network.height() - 1),
    }


def _validations(read: Query, task: str) -> Any:
    """Return the organisations' reports on a task's models; [] if the chaincode is too old to store such reports."""
    try:
        return read("validations:List", task)
    except GatewayError as error:
        if not lacks_function(error):
            raise
        return []


def tips(profile: ConnectionProfile, channel: str) -> dict[str, dict[str, Any]]:
    """Return each peer's chain height and latest block hashes, or the error if the peer does not answer."""
    by_peer: dict[str, dict[str, Any]] = {}
    for peer in profile.channel_peers:
        try:
            answer = query_peer(peer, profile.identity, channel, "qscc", "GetChainInfo", channel)
        except EvaluateError as error:
            by_peer[peer.name] = {"problem": error.message}
            continue
        info = ledger_pb2.BlockchainInfo.FromString(answer)
        by_peer[peer.name] = {
            "height": info.height,
            "currentBlockHash": base64.b64encode(info.currentBlockHash).decode(),
            "previousBlockHash": base64.b64encode(info.previousBlockHash).decode(),
        }
    return by_peer


def block(network: Network, number: int) -> dict[str, Any]:
    """Return a block's transactions: id, validation code, and the certificates of those who endorsed it."""
    content = network.contract("qscc").evaluate_locally("GetBlockByNumber", network.name, str(number))
    parsed = common_pb2.Block.FromString(content)
    codes = parsed.metadata.metadata[_FILTER]
    return {
        "number": parsed.header.number,
        "previous_hash": parsed.header.previous_hash.hex(),
        "transactions": [
            _summarise_transaction(data, code) for data, code in zip(parsed.data.data, codes, strict=True)
        ],
    }


def _summarise_transaction(data: bytes, code: int) -> dict[str, Any]:
    """Return a transaction's ID, validation code and endorsers as a dictionary."""
    envelope = protoutil.unpack_envelope(data)
    endorsers = []
    if envelope.channel_header.type == common_pb2.ENDORSER_TRANSACTION:
        transaction = protoutil.unpack_transaction(envelope.payload.data)
        endorsers = [Identity.deserialize(endorsement.endorser) for endorsement in transaction.endorsements]
    return {
        "id": envelope.channel_header.tx_id,
        "code": transaction_pb2.TxValidationCode.Name(code),
        "endorsers": [
            {
                "msp_id": endorser.msp_id,
                "subject": endorser.certificate.subject.rfc4514_string(),
                "certificate": endorser.certificate_pem.decode(),
            }
            for endorser in endorsers
        ],
    }


def _rounds(read: Query, task: str) -> list[Any]:
    last = read("tasks:Status", task)["round"]
    count = last["number"] if last else 0
    return [read("rounds:Read", task, str(number)) for number in range(1, count + 1)]


def _query_chaincode_definition(network: Network, chaincode: str) -> dict[str, Any]:
    arguments = lifecycle_pb2.QueryChaincodeDefinitionArgs(name=chaincode).SerializeToString()
    answer = network.contract("_lifecycle").evaluate_locally("QueryChaincodeDefinition", arguments)
    definition = lifecycle_pb2.QueryChaincodeDefinitionResult.FromString(answer)
    return {"version": definition.version, "sequence": definition.sequence, "approvals": dict(definition.approvals)}
