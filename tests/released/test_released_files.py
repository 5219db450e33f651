"""Files that a released version stored still work: an export verifies, and a half-finished task can be completed."""

from __future__ import annotations

import json
import lzma
import tarfile
from concurrent.futures import ThreadPoolExecutor

import pytest
from organisations import trainer
from release_variants import FOLDERS

from fabric_fl import Participant, audit
from fabric_fl.learning import NumpyTrainer
from fabric_fl.ledger import FLLedger
from fabric_fl.testing import FL_CHAINCODE, Network
from hlf.gateway import connect

OLDEST_AND_NEWEST = [FOLDERS[0], FOLDERS[-1]]


@pytest.fixture(params=OLDEST_AND_NEWEST, ids=lambda version: version.name)
def version(request):
    return request.param


@pytest.fixture
def expected(version):
    return json.loads((version / "expected.json").read_text())


@pytest.fixture
def network(version, tmp_path):
    with tarfile.open(version / "network.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    # Without a command, the contract runs inside devnet, which is quicker than separate processes.
    command = FL_CHAINCODE if version in OLDEST_AND_NEWEST else None
    with Network(3, directory=tmp_path, command=command, time_limit=90) as started:
        yield started


def own_trainer(network, index):
    """Train on what the organisation had: its table where the version left one, numbers of a fixed seed otherwise."""
    table = network.directory / f"{network.names[index]}.csv"
    return NumpyTrainer(table, 0.2) if table.exists() else trainer(index)


def test_an_export_verifies_without_a_finding(version, expected, tmp_path):
    export = tmp_path / "whole.tar"
    export.write_bytes(lzma.decompress((version / "whole.tar.xz").read_bytes()))

    verified = audit.verify(export)

    assert verified.findings == ()
    assert (verified.blocks, verified.transactions) == (expected["blocks"], expected["transactions"])
    assert [round_.recomputed for round_ in verified.rounds] == expected["whole"][1:]
    assert [round_.committed for round_ in verified.rounds] == expected["whole"][1:]


def test_a_half_finished_task_ends_with_the_model_that_it_would_have_had(network, expected):
    steps = []

    def take_part(index: int) -> str:
        folder = network.organization(network.names[index])
        note = lambda step, _task, number: steps.append((step, number))  # noqa: E731
        with Participant.connect(folder, trainer=own_trainer(network, index), on_step=note) as me:
            assert me.latest("whole").digest == expected["whole"][-1]
            return me.run("half").digest

    with connect(network.organization("org1")) as gateway:
        ledger = FLLedger.on(gateway.network("fl"))
        assert ledger.latest_model("half").j == 1
        assert ledger.status("half").submitted == ("Org1MSP", "Org2MSP", "Org3MSP")
        with ThreadPoolExecutor() as organisations:
            models = set(organisations.map(take_part, range(3)))
        balances = [ledger.balance(msp_id) for msp_id in network.msp_ids]
        committed = [model.digest for model in ledger.models("half")]

    assert committed == expected["half"]
    assert models == {committed[-1]}
    assert {step for step, _ in steps} >= {"published", "committed", "settled"}
    assert not {"trained", "journaled"} & {step for step, _ in steps}  # what the private folders held was enough
    assert sum(balances) == 900  # all that was issued: both budgets are paid out or returned
