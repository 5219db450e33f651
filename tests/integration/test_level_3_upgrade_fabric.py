"""Three companies of 0.8.0 upgrade to level 3 with an open vote, an open offer and a half-done task, and finish all."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from companies import FOUNDERS, OWN, Companies, Company
from earlier_release import is_in_history, unpack
from fabric_programs import needs_fabric
from machines import machines, why_not
from operators_page import example
from task_processes import finish
from waiting import wait_for

RELEASE = "94fbfe3d"
ROUNDS = 8
_WHY_NOT = why_not() or ("" if is_in_history(RELEASE) else f"this checkout's history lacks {RELEASE}")
pytestmark = [
    *needs_fabric,
    pytest.mark.release,
    pytest.mark.skipif(bool(_WHY_NOT), reason=f"several machines were not tried: {_WHY_NOT}"),
    pytest.mark.timeout(1500),
]


@pytest.fixture
def companies(tmp_path: Path) -> Iterator[Companies]:
    """Each company has the release in its folder `lib`, which comes before the present code."""
    with ExitStack() as stack:
        made, hosts = Companies(), [f"node.{name}.example" for name in FOUNDERS]
        for name, machine in zip(FOUNDERS, stack.enter_context(machines(tmp_path, hosts)), strict=True):
            lib = unpack(RELEASE, machine.folder / "lib")
            made[name] = company = Company(name, machine, variables={"HOME": str(machine.folder)})
            company.variables["PYTHONPATH"] = os.pathsep.join([str(lib), os.environ.get("PYTHONPATH", "")])
            company.agree(example())
            stack.callback(company.shell, "fabric-fl network down", check=False)
            stack.callback(company.end_jobs)
        made.carry_out("Founding by exchange")
        yield made


def run(company: Company, words: str) -> str:
    return company.shell(f"fabric-fl {words} {OWN}").stdout


def test_open_votes_an_offer_and_a_task_outlast_the_upgrade(companies: Companies) -> None:
    org1, org2, org3 = companies.values()
    for company in (org1, org2):
        run(company, "tokens issue Org1MSP 1000 --request-id first")
    run(org1, "tokens issue Org2MSP 90000 --request-id mistake")
    run(org1, "tokens issue Org2MSP 900 --request-id open")
    run(org1, "market offer 200 10 EUR --request-id sale")
    companies.create("half", FOUNDERS, rounds=ROUNDS, budget=800, scoring={"rule": "merit"}, patience_s=600)
    for company in companies.values():
        company.takes_part("half", 2)
    wait_for(lambda: org1.query("models:Latest", "half")["j"] >= ROUNDS // 2 - 1, 240)
    for company in companies.values():
        company.end_jobs()
    assert org1.query("models:Latest", "half")["j"] < ROUNDS - 1
    assert "Retract" not in str(org1.query("fl:Describe")["contracts"]["tokens"])

    for company in companies.values():
        shutil.rmtree(company.machine.folder / "lib")
        company.shell("fabric-fl network upgrade")

    assert "Nobody is for it now" in run(org1, "consortium retract mistake")
    assert "not issued yet" in run(org2, "tokens issue Org2MSP 90000 --request-id mistake")
    assert "issued to" in run(org3, "tokens issue Org2MSP 900 --request-id open")
    companies.carry_out("Closing the consortium")
    run(org3, "market take Org1MSP sale bill")
    wait_for(lambda: org1.query("offers:Read", "Org1MSP", "sale")["status"] == "taken", 30)
    run(org1, "market confirm sale bill")
    assert len(finish([company.takes_part("half") for company in companies.values()], 240)) == 1

    assert "the consortium is closed" in run(org3, "consortium show")
    assert org1.query("offers:Read", "Org1MSP", "sale")["status"] == "settled"
    wait_for(lambda: not org1.query("records:Read", "head/half")["unsettled"], 60)
    held = json.loads(run(org1, "balances --json"))
    assert (held["supply"], sum(held["balances"].values())) == (1900, 1900)
    run(org1, "audit export half half.tar")
    verdict = json.loads(org1.shell("fabric-fl audit verify half.tar --json").stdout)
    assert (verdict["holds"], verdict["recomputed"], len(verdict["rounds"])) == (True, True, ROUNDS)
