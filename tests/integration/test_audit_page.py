"""Every command of docs/audit/audit.md, run in one shell on both engines; each block prints what the page says."""

from __future__ import annotations

import base64
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from fabric_programs import needs_fabric
from pages import ROOT, Page, Shell
from task_processes import finish, running_network
from waiting import wait_for

from fabric_fl.network.consortium import Consortium
from fabric_fl.network.engine import find_program
from fl_chaincode.release import rules_digest, version_of

pytestmark = needs_fabric

STEPS = Page.read("audit.md").steps
(ENROLMENT,) = [step for step in STEPS if "--out auditor/msp" in step.text]
(SET_UP,) = [step for step in STEPS if step.heading == "Set up"]


@pytest.fixture(params=["devnet", "fabric"], scope="module")
def folder(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A directory with a network on which a task has run, and an auditor's identity."""
    tmp_path = tmp_path_factory.mktemp(request.param)
    consortium = Consortium.default(3).on_free_ports()
    with running_network(tmp_path / ".network", consortium, request.param) as network:
        for ledger in list(network.ledgers.values())[:2]:
            ledger.issue("grant", "Org1MSP", 900)
        wait_for(lambda: network.ledgers["Org1MSP"].balance("Org1MSP") == 900)
        network.create_task("task-1", budget=900, scoring={"rule": "merit"})
        finish([network.start(index, "task-1") for index in range(3)])
        # the newest block holds one transaction: two organisations may have settled the last round in one block
        network.ledgers["Org1MSP"].register("Hospital 1")
        with Shell(tmp_path) as administrator:
            administrator.run(ENROLMENT.text)
        for name in ("examples", "chaincode", "hlf"):
            (tmp_path / name).symlink_to(ROOT / name)
        yield tmp_path


def pattern(printed: str) -> re.Pattern[str]:
    """Return what matches a block's output; … stands for anything within a line."""
    return re.compile(".*".join(re.escape(part) for part in printed.strip().split("…")))


def test_every_command_of_the_audit_page_prints_what_the_page_says(folder: Path) -> None:
    steps = [step for step in STEPS if step != ENROLMENT]
    assert len(steps) >= 8

    with Shell(folder, {"PATH": "/usr/bin:/bin", "HOME": str(folder)}) as auditor:  # `env` adds Fabric's programs.
        for step in steps:
            printed = auditor.run(step.text)
            # peer ends what it prints with an empty line in some versions
            said = "\n".join(line for line in printed.out.splitlines() if line.strip())
            assert pattern(step.shown).fullmatch(said), f"{step.text}\nprinted\n{printed}"


def test_the_pages_recipe_gives_the_digest_in_the_contracts_version() -> None:
    (recipe,) = [step.text for step in STEPS if "source_of" in step.text]
    printed = subprocess.run(["bash", "-euc", recipe], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert printed.strip() == version_of(rules_digest()).partition("+")[2]


def test_a_query_fails_if_the_second_peer_answers_differently(folder: Path) -> None:
    # The shell prefers this function to the program of the same name.
    lying = 'peer() { command peer "$@" | if [[ $* == *$second.pem* ]]; then sed s/900/901/; else cat; fi; }'

    with Shell(folder, {"PATH": "/usr/bin:/bin", "HOME": str(folder)}) as auditor:
        auditor.run(SET_UP.text + lying)
        printed = auditor.run("""ask '"tokens:TotalSupply"' || echo failed""")

    assert printed.out == "failed\n"
    assert re.fullmatch('DIFFERS peer0.org. and peer0.org. answer "tokens:TotalSupply" differently\n', printed.errors)


def test_without_the_stock_cli_fabric_fl_audit_prints_the_same_records(folder: Path) -> None:
    programs = os.pathsep.join(sorted({str(find_program(name, os.environ).parent) for name in ("peer", "configtxgen")}))
    home = folder / ".network"

    def shell(script: str, organisation: str = "org3") -> str:
        entered = f". .network/{organisation}/env; export FABRIC_LOGGING_SPEC=error PATH={programs}:$PATH; {script}"
        return subprocess.run(["bash", "-euc", entered], cwd=folder, capture_output=True, text=True, check=True).stdout

    def ask(*args: str) -> object:
        return json.loads(shell(f"peer chaincode query -C fl -n fl -c '{json.dumps({'Args': args})}'"))

    heights = [shell("peer channel getinfo -c fl", name) for name in ("org1", "org2", "org3")]
    command = [
        str(Path(sys.executable).with_name("fabric-fl")),
        "audit",
        "records",
        "task-1",
        "--profile",
        home / "org3",
    ]
    without = {**os.environ, "PATH": "/nowhere", "FABRIC_BIN": ""}
    printed = subprocess.run(command, cwd=folder, env=without, capture_output=True, text=True, check=False)
    assert printed.returncode == 0, printed.stderr
    answer = json.loads(printed.stdout)

    assert list(answer["chain"].values()) == [
        json.loads(height.removeprefix("Blockchain info: ")) for height in heights
    ]
    committed = json.loads(shell("peer lifecycle chaincode querycommitted -C fl -n fl -O json"))
    assert answer["definition"] == {name: committed[name] for name in ("version", "sequence", "approvals")}
    assert answer["task"] == ask("tasks:Read", "task-1")
    assert answer["rounds"] == [ask("rounds:Read", "task-1", number) for number in ("1", "2")]
    assert answer["participants"] == ask("participants:List")
    assert answer["updates"] == {number: ask("updates:List", "task-1", number) for number in ("1", "2")}
    assert answer["attestations"] == {number: ask("attestations:List", "task-1", number) for number in ("1", "2")}
    assert answer["models"] == [ask("models:Read", "task-1", j) for j in ("0", "1", "2")]
    assert answer["scores"] == ask("scores:List", "task-1")
    assert answer["validations"] == ask("validations:List", "task-1")
    members = ("Org1MSP", "Org2MSP", "Org3MSP")
    assert answer["balances"] == {msp_id: ask("tokens:BalanceOf", msp_id) for msp_id in members}
    assert answer["supply"] == ask("tokens:TotalSupply")
    shell("peer channel fetch newest newest.block -c fl")
    inspected = shell("configtxgen -inspectBlock newest.block")
    newest = answer["newest"]
    # a transaction's event names it too
    shown = list(dict.fromkeys(re.findall(r'"tx_id": "([0-9a-f]+)"', inspected)))
    assert [transaction["id"] for transaction in newest["transactions"]] == shown
    assert {transaction["code"] for transaction in newest["transactions"]} == {"VALID"}
    certificates = [
        re.search(rb"-----BEGIN.*", base64.b64decode(endorser), re.DOTALL).group().decode()
        for endorser in re.findall(r'"endorser": "([^"]+)"', inspected)
    ]
    assert [
        endorser["certificate"] for each in newest["transactions"] for endorser in each["endorsers"]
    ] == certificates
    assert certificates
