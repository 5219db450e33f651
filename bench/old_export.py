"""Benchmark the export of a small task from a channel of 300,000 blocks, and its verification.

Another application fills the channel, with one small transaction in each block, which writes a new key. Its client,
its endorser and the orderer sign as usual, and the verification checks the orderer. Only the gateway is bypassed: the
blocks are committed to the ledger of the stopped devnet, which is several times quicker.

`python -m bench "old export"` records the results, and needs 4 GB of disk. `python -m bench.old_export BLOCKS` tries
another height, and records nothing.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from fabric_protos.peer import chaincode_pb2, policy_pb2, proposal_response_pb2

import fabric_fl as fl
from bench.results import ROOT, Result
from fabric_fl.learning import describe_mlp
from hlf import policydsl, protoutil
from hlf.channel.lifecycle_tx import ChaincodeDefinition, definition_transaction
from hlf.channel.txvalidator import VALID
from hlf.devnet.identity import Organization
from hlf.devnet.storage import Storage
from hlf.ledger.database import Database
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.rwset import RWSetBuilder

BLOCKS = 300_000
_TASK, _NAMES, _ROUNDS = "small", ("North", "South", "East"), 2
_CHANNEL, _APPLICATION = "fl", chaincode_pb2.ChaincodeID(name="orders", version="1.0")
_TARGET_MB = 500
_NOTE = (
    "On devnet, a task of two rounds is followed by another application's blocks, each with one small transaction and "
    "one endorsement. Transactions of fabric-fl take longer to verify, because they are also executed again."
)
_MEASURED_COMMAND = """
import atexit, sys, time
from bench.usage import peak_memory
from fabric_fl.cli import main
atexit.register(lambda: print(time.process_time(), peak_memory()))
main()
"""


class _Run(NamedTuple):
    """A command's JSON output, its processor time and its peak memory."""

    value: Any
    seconds: float
    megabytes: float


def measure(blocks: int = BLOCKS) -> list[Result]:
    """Measure `audit export` and `audit verify` for a channel of this height, whole and up to the task's end."""
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        home = Path(temporary)
        _train(home)
        _fill(home, blocks)
        return _export_and_verify(home)


def _train(home: Path) -> None:
    """Run the task on a new network, and stop that."""
    x = np.random.default_rng(0).normal(size=(300, 4))
    with fl.local_network(_NAMES, directory=home) as network:
        network[_NAMES[0]].create_task(_TASK, describe_mlp([4, 1]), rounds=_ROUNDS, masking=False)
        network.train(_TASK, {name: (x[n::3], x[n::3, 0] > 0) for n, name in enumerate(_NAMES)}, progress=False)


def _fill(home: Path, blocks: int) -> None:
    """Define the other application on the stopped network, and add its transactions up to this height."""
    storage = Storage(home / "devnet")
    orderer, *members = (storage.organization(name, "", "", {}) for name in ("orderer", "org1", "org2", "org3"))
    database = Database(storage.ledger)
    database.writer.execute("PRAGMA synchronous=OFF")
    with closing(KVLedger(database, _CHANNEL)) as ledger:
        last_config = ledger.last_config()

        def commit(transaction: bytes) -> None:
            block = protoutil.new_block(ledger.height, ledger.tip_hash, [transaction])
            protoutil.sign_block(block, orderer.node, last_config)
            ledger.commit(block, [VALID])

        policy = policy_pb2.ApplicationPolicy(signature_policy=policydsl.parse(f"OR('{members[0].msp_id}.peer')"))
        definition = ChaincodeDefinition(_APPLICATION.name, _APPLICATION.version, 1, policy.SerializeToString())
        commit(definition_transaction(_CHANNEL, definition, members[0].admin, [each.node for each in members]))
        while ledger.height < blocks:
            commit(_put(members[0], f"order/{ledger.height}", "paid"))


def _put(member: Organization, key: str, value: str) -> bytes:
    """Return a transaction of the other application that writes a key, signed by a member's client and its peer."""
    creator, written = member.client.serialize(), RWSetBuilder()
    proposal, _ = protoutil.create_chaincode_proposal(_CHANNEL, _APPLICATION.name, ["Put", key, value], creator)
    written.add_write(_APPLICATION.name, key, value.encode())
    success = proposal_response_pb2.Response(status=200)
    digest = protoutil.unpack_proposal(proposal.SerializeToString()).hash
    payload = protoutil.proposal_response_payload(digest, success, written.serialize(), b"", _APPLICATION)
    response = proposal_response_pb2.ProposalResponse(
        version=1, response=success, payload=payload, endorsement=protoutil.endorse(payload, member.node)
    )
    return bytes(protoutil.sign_envelope(protoutil.create_tx(proposal, [response]), member.client).SerializeToString())


def _export_and_verify(home: Path) -> list[Result]:
    """Start the network again, export the task in both ways, and verify each file."""
    options = {"whole channel": (), "until the task's end": ("--until-task-end",)}
    files = {way: home / f"{number}.tar" for number, way in enumerate(options)}
    with fl.local_network(_NAMES, directory=home) as network:
        profile = network[_NAMES[0]].profile
        exports = {way: _audit("export", _TASK, files[way], "--profile", profile, *options[way]) for way in options}
    results = []
    for way, exported in exports.items():
        verified = _audit("verify", files[way])
        if len(verified.value["rounds"]) != _ROUNDS or not verified.value["ended"]:
            raise RuntimeError(f"the export does not cover the task: {verified.value}")
        results += [
            Result(f"old export: {way}: blocks", verified.value["blocks"], note=_NOTE),
            Result(f"old export: {way}: size", exported.value["size"] / 1e6, unit="MB"),
            Result(f"old export: {way}: export's processor time", exported.seconds, unit="s"),
            Result(f"old export: {way}: export's memory", exported.megabytes, _TARGET_MB, "MB"),
            Result(f"old export: {way}: verification's processor time", verified.seconds, unit="s"),
            Result(f"old export: {way}: verification's memory", verified.megabytes, _TARGET_MB, "MB"),
        ]
    return results


def _audit(*arguments: object) -> _Run:
    """Run `fabric-fl audit` in a separate process; raise `CalledProcessError` unless it succeeds."""
    command = [sys.executable, "-c", _MEASURED_COMMAND, "audit", *map(str, arguments), "--format", "json"]
    printed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout
    value, seconds, memory = printed.rsplit(maxsplit=2)
    return _Run(json.loads(value), float(seconds), int(memory) / 1e6)


if __name__ == "__main__":
    for result in measure(int(sys.argv[1])):
        print(f"{result.name}: {result.value:,.1f} {result.unit}".rstrip())
