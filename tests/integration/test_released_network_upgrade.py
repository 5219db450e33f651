"""A network that the previous release founded on three machines is upgraded one company at a time, during a task."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from companies import FOUNDERS, OWN, Companies, Company
from earlier_release import is_in_history, unpack
from fabric_programs import needs_fabric
from machines import machines, why_not
from operators_page import example
from release_variants import RELEASES
from task_processes import finish
from waiting import wait_for

from fl_chaincode.release import rules_digest, version_of

HERE = Path(__file__).parent
RELEASE = RELEASES[-1]
_WHY_NOT = why_not() or ("" if is_in_history(RELEASE) else f"this checkout's history lacks {RELEASE}")
pytestmark = [
    *needs_fabric,
    pytest.mark.skipif(bool(_WHY_NOT), reason=f"several machines were not tried: {_WHY_NOT}"),
    pytest.mark.timeout(1800),
]
MSP_IDS = ["Org1MSP", "Org2MSP", "Org3MSP"]
PROGRAM = f"python {HERE / 'users_program.py'} .network/$ORG"


@pytest.fixture
def companies(tmp_path: Path) -> Iterator[Companies]:
    """Each company has the release in its folder `lib`, which comes before the present code."""
    with ExitStack() as stack:
        made = Companies()
        for name, machine in zip(
            FOUNDERS, stack.enter_context(machines(tmp_path, [f"node.{n}.example" for n in FOUNDERS])), strict=True
        ):
            lib = unpack(RELEASE, machine.folder / "lib")
            made[name] = company = Company(
                name, machine, variables={"PYTHONPATH": str(lib), "HOME": str(machine.folder)}
            )
            company.agree(example())
            stack.callback(company.shell, "fabric-fl network down", check=False)
            stack.callback(company.end_jobs)
        made.carry_out("Founding by exchange")
        yield made


def create(companies: Companies, creator: str, task: str, **settings: object) -> None:
    companies[creator].shell(f"{PROGRAM} create {task} {shlex.quote(json.dumps(settings))}")
    for company in companies.values():  # Their peers have the block a little later.
        wait_for(lambda company=company: task in [each["id"] for each in company.query("tasks:List")], 60)


def start_job(company: Company, arguments: str) -> subprocess.Popen[str]:
    return company.begin(f"exec {PROGRAM} train {arguments}")


def install_present_release(company: Company, task: str) -> None:
    """Replace the installed code, as `pip install` does, and start the company's job with it."""
    company.end_jobs()
    shutil.rmtree(company.machine.folder / "lib")
    start_job(company, task)


def test_a_task_and_an_open_vote_outlast_the_upgrade_and_a_job_can_go_back(companies: Companies) -> None:
    org1, org2, org3 = companies.values()
    earlier = org1.shell("python -c 'from fl_chaincode.release import *; print(version_of(rules_digest()))'").stdout
    wait_for(lambda: len(org1.query("participants:List")) == len(FOUNDERS), 60)
    org1.shell(f"fabric-fl tokens issue Org2MSP 900 --request-id open {OWN}")
    create(companies, "org1", "masked", rounds=6, masking={"groups": 1})
    finish([start_job(company, "masked 1") for company in companies.values()], 170)
    assert org1.query("models:Latest", "masked")["j"] < 6
    create(companies, "org1", "long", rounds=5000, horizon_rounds=5000, min_updates=2, patience_s=15)
    for company in companies.values():
        start_job(company, "long")
    witness = org2.machine.start(
        "python", str(HERE / "rules_witness.py"), ".network/org2", **org2.environment | {"PYTHONPATH": ""}
    )

    def await_model_of(*members: str) -> None:
        last = org2.query("models:Latest", "long")["j"]

        def is_committed() -> bool:
            model = org2.query("models:Latest", "long")
            return model["j"] > last + 1 and {*members} <= {*model["included"]}

        wait_for(is_committed, 240)

    try:
        await_model_of(*MSP_IDS)
        install_present_release(org1, "long")
        said = org1.shell("fabric-fl network upgrade")
        assert "is approved by org1, and needs 1 more of org2 and org3" in said.stdout
        await_model_of(*MSP_IDS)  # A present job works on the earlier contract.
        org3.shell("fabric-fl network up")  # The earlier release does not complete another's upgrade.
        assert "is approved by org1" in org1.shell("fabric-fl network upgrade").stdout

        install_present_release(org2, "long")
        assert "org3 has yet to upgrade the contract" in org2.shell("fabric-fl network up").stderr
        await_model_of("Org1MSP", "Org2MSP")
        org3.end_jobs()
        start_job(org3, "long")  # still the earlier release
        await_model_of(*MSP_IDS)

        install_present_release(org3, "long")
        assert "approved by org1, org2 and org3" in org3.shell("fabric-fl network upgrade").stdout
        await_model_of(*MSP_IDS)

        org1.end_jobs()
        unpack(RELEASE, org1.machine.folder / "lib")
        org1.shell("fabric-fl network up")
        start_job(org1, "long")
        await_model_of(*MSP_IDS)
        org1.shell(f"fabric-fl task cancel long {OWN}")
        assert len(finish([company.jobs[-1] for company in companies.values()], 170)) == 1
    finally:
        witness.kill()
        answers = [json.loads(line) for line in witness.communicate()[0].splitlines()]

    versions = (earlier.strip(), version_of(rules_digest()))
    assert sorted(answer[:2] for answer in answers) == sorted(
        [f"peer0-{name}", version] for name in FOUNDERS for version in versions
    ), "each peer has endorsed with one set of rules under each definition"
    assert "issued to" in org3.shell(f"fabric-fl tokens issue Org2MSP 900 --request-id open {OWN}").stdout

    assert len(finish([start_job(company, "masked") for company in companies.values()], 170)) == 1
    assert org1.query("models:Latest", "masked")["j"] == 6
    create(companies, "org2", "new", rounds=1)
    refused = org1.shell(f"{PROGRAM} train new", check=False).stderr
    assert "a newer version has created new" in refused
    assert "Upgrade fabric-fl" in refused
    for task in ("long", "masked"):
        org2.shell(f"fabric-fl audit export {task} {task}.tar {OWN}; fabric-fl audit verify {task}.tar")
