"""A network that the previous release founded on three machines is upgraded one company at a time, during a task."""

from __future__ import annotations

import json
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


def install_present_release(company: Company, task: str) -> None:
    """Replace the installed code, as `pip install` does, and start the company's job with it."""
    company.end_jobs()
    shutil.rmtree(company.machine.folder / "lib")
    company.takes_part(task, 1)


def test_a_task_and_an_open_vote_outlast_the_upgrade_and_a_job_can_go_back(companies: Companies) -> None:
    org1, org2, org3 = companies.values()
    earlier = org1.shell("python -c 'from fl_chaincode.release import *; print(version_of(rules_digest()))'").stdout
    org1.shell(f"fabric-fl tokens issue Org2MSP 900 --request-id open {OWN}")
    companies.create("long", FOUNDERS, rounds=5000, horizon_rounds=5000, min_updates=2, patience_s=15)
    for company in companies.values():
        company.takes_part("long", 1)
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
        org3.takes_part("long", 1)  # still the earlier release
        await_model_of(*MSP_IDS)

        install_present_release(org3, "long")
        assert "approved by org1, org2 and org3" in org3.shell("fabric-fl network upgrade").stdout
        await_model_of(*MSP_IDS)

        org1.end_jobs()
        unpack(RELEASE, org1.machine.folder / "lib")
        org1.takes_part("long", 1)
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
    org2.shell(f"fabric-fl audit export long long.tar {OWN}; fabric-fl audit verify long.tar")
