"""Three companies in three folders: a fourth joins while a task runs, trains in the next, leaves in a third."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from companies import FOUNDERS, NEWCOMER, Companies, Company, Folder
from fabric_programs import needs_fabric
from operators_page import example
from task_processes import finish

from fabric_fl.ledger import FLLedger
from hlf.gateway import connect
from hlf.osutil.ports import free_ports

pytestmark = [*needs_fabric, pytest.mark.timeout(1800)]

EVERYBODY = (*FOUNDERS, NEWCOMER)
MSP_IDS = tuple(f"Org{name[-1]}MSP" for name in EVERYBODY)
ADDRESS = re.compile(r"node\.org\d\.example:\d+")
LONG = {"rounds": 5000, "horizon_rounds": 5000}
"""No task ends before what is done meanwhile: its sponsor ends it."""
SECONDS = 3
"""So long trains a round of theirs, which leaves the machine to the others."""


@pytest.fixture
def ports() -> dict[str, int]:
    """A port of this machine for each address of the page."""
    addresses = ADDRESS.findall(example())
    return dict(zip(addresses, free_ports(len(addresses)), strict=True))


@pytest.fixture
def companies(tmp_path: Path, ports: dict[str, int]) -> Iterator[Companies]:
    """A folder for each company; the founders have a channel."""
    with ExitStack() as stack:
        made = Companies()
        for name in EVERYBODY:
            (tmp_path / name).mkdir()
            made[name] = Company(name, Folder(tmp_path / name))
            stack.callback(made[name].shell, "fabric-fl network down --wipe", check=False)
            stack.callback(made[name].end_jobs)
            if name != NEWCOMER:
                made[name].agree(here(example(), ports))
        made.here = lambda script: here(script, ports).replace("--host node.org4.example", "")
        made.carry_out("Founding by exchange")
        yield made


@pytest.fixture
def ledger(companies: Companies) -> Iterator[FLLedger]:
    """The contract, for the first company."""
    with connect(companies["org1"].machine.folder / ".network" / "org1") as gateway:
        yield FLLedger.on(gateway.network("fl"))


def here(consortium: str, ports: dict[str, int]) -> str:
    return ADDRESS.sub(lambda address: f"localhost:{ports[address[0]]}", consortium)


def test_an_organisation_joins_trains_and_leaves_without_stopping_running_tasks(
    companies: Companies, ledger: FLLedger
) -> None:
    companies.create("joined", FOUNDERS, **LONG)
    running = [companies[name].takes_part("joined", SECONDS) for name in FOUNDERS]
    await_models(ledger, "joined", 2)
    companies.carry_out("Adding an organisation")
    await_models(ledger, "joined", 2)
    ledger.cancel_task("joined")
    assert len(finish(running, 170)) == 1

    validating = {"validators": MSP_IDS, "q": 3}
    companies.create("together", EVERYBODY, **validating)
    assert len(finish([companies[name].takes_part("together") for name in EVERYBODY], 170)) == 1
    assert [ledger.model("together", j).included for j in (1, 2)] == [MSP_IDS, MSP_IDS]

    companies.create("left", EVERYBODY, **validating, **LONG)
    running = [companies[name].takes_part("left", SECONDS) for name in EVERYBODY]
    await_models(ledger, "left", 2)
    companies.carry_out("Leaving")
    await_models(ledger, "left", 2)
    ledger.cancel_task("left")
    assert len(finish(running[:-1], 170)) == 1
    finish(running[-1:], 170)
    assert ledger.latest_model("left").included == MSP_IDS[:-1]

    for task in ("joined", "together", "left"):
        companies["org1"].shell(f"fabric-fl audit export {task} {task}.tar --profile .network/org1")
        said = companies["org1"].shell(f"fabric-fl audit verify {task}.tar --format json", check=False).stdout
        answer = json.loads(said)
        assert answer["holds"], answer["findings"]
        assert answer["rounds"]


def await_models(ledger: FLLedger, task: str, more: int) -> None:
    """Wait until a task has so many more models than now."""
    wanted, deadline = ledger.latest_model(task).j + more, time.monotonic() + 170
    while ledger.latest_model(task).j < wanted:
        assert time.monotonic() < deadline, f"{task} does not go on"
        time.sleep(0.2)
