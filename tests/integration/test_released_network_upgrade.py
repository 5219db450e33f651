"""A network that the release dd02d903 founded on three machines is upgraded one company at a time, during a task."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from companies import FOUNDERS, Companies, Company
from earlier_release import is_in_history, unpack
from fabric_programs import needs_fabric
from machines import machines, why_not
from operators_page import example
from task_processes import finish
from waiting import wait_for

from fl_chaincode.release import rules_digest, version_of

HERE = Path(__file__).parent
RELEASE = "dd02d903"
_WHY_NOT = why_not() or ("" if is_in_history(RELEASE) else f"this checkout's history lacks {RELEASE}")
pytestmark = [
    *needs_fabric,
    pytest.mark.skipif(bool(_WHY_NOT), reason=f"several machines were not tried: {_WHY_NOT}"),
    pytest.mark.timeout(1800),
]
MSP_IDS = ["Org1MSP", "Org2MSP", "Org3MSP"]


@pytest.fixture
def companies(tmp_path: Path) -> Iterator[Companies]:
    """Each company has the release in its folder `lib`, which comes before the present code, and its own web server."""
    described = re.sub(r"( +)chaincode: (.*):7052\n", r"\g<0>\1blobs: http://\2:8080\n", example())
    with ExitStack() as stack:
        made = Companies()
        for name, machine in zip(
            FOUNDERS, stack.enter_context(machines(tmp_path, [f"node.{n}.example" for n in FOUNDERS])), strict=True
        ):
            lib = unpack(RELEASE, machine.folder / "lib")
            made[name] = company = Company(
                name, machine, variables={"PYTHONPATH": str(lib), "HOME": str(machine.folder)}
            )
            company.agree(described)
            stack.callback(company.shell, "fabric-fl network down", check=False)
            stack.callback(company.end_jobs)
        made.carry_out("Founding by exchange")
        for company in made.values():
            stack.enter_context(company.serving())
        yield made


def install_present_release(company: Company, task: str) -> None:
    """Replace the installed code, as `pip install` does, and start the company's job with it."""
    company.end_jobs()
    shutil.rmtree(company.machine.folder / "lib")
    company.takes_part(task, 1)


def test_no_two_sets_of_rules_ever_endorse_under_one_definition(companies: Companies) -> None:
    org1, org2, org3 = companies.values()
    companies.create("long", FOUNDERS, rounds=5000, horizon_rounds=5000, min_updates=2, patience_s=15)
    for company in companies.values():
        company.takes_part("long", 1)
    witness = org2.machine.start(
        "python", str(HERE / "rules_witness.py"), ".network/org2", **org2.environment | {"PYTHONPATH": ""}
    )

    def await_models(more: int) -> None:
        wanted = org2.query("models:Latest", "long")["j"] + more
        wait_for(lambda: org2.query("models:Latest", "long")["j"] >= wanted, 240)

    try:
        await_models(1)
        install_present_release(org1, "long")
        said = org1.shell("fabric-fl network upgrade")
        assert "Upgrading the contract from 0.3.0 or earlier to" in said.stderr
        assert "is approved by org1, and needs 1 more of org2 and org3" in said.stdout
        await_models(2)
        org3.shell("fabric-fl network up")  # The earlier release does not complete another's upgrade.
        org1.shell("fabric-fl network restart fl-org1")  # The present code must not answer under the old definition.
        wait_for(lambda: "of an earlier release" in org1.shell("fabric-fl network logs fl-org1").stdout, 60)
        assert "is approved by org1" in org1.shell("fabric-fl network upgrade").stdout

        install_present_release(org2, "long")
        said = org2.shell("fabric-fl network up")
        assert "Upgrading the contract from 0.3.0 or earlier to" in said.stderr
        assert "org3 has yet to upgrade the contract" in said.stderr
        await_models(1)
        org3.shell("fabric-fl network down; timeout 30 fabric-fl network up || true")
        org3.end_jobs()
        org3.takes_part("long", 1)  # still the earlier release
        await_models(3)

        install_present_release(org3, "long")
        assert "approved by org1, org2 and org3" in org3.shell("fabric-fl network upgrade").stdout
        wait_for(lambda: org2.query("models:Latest", "long")["included"] == MSP_IDS, 240)
        org1.shell("fabric-fl network up; fabric-fl task cancel long --profile .network/org1")
        assert len(finish([company.jobs[-1] for company in companies.values()], 170)) == 1
    finally:
        witness.kill()
        answers = [json.loads(line) for line in witness.communicate()[0].splitlines()]

    versions = ("1.0", version_of(rules_digest()))
    assert sorted(answer[:2] for answer in answers) == sorted(
        [f"peer0-{n}", each] for n in FOUNDERS for each in versions
    )
    assert len({(version, rules) for _, version, rules in answers}) == len({rules for *_, rules in answers}) == 2
    org1.shell("fabric-fl audit export long long.tar --profile .network/org1; fabric-fl audit verify long.tar")
    for company in companies.values():
        assert [process["name"] for process in company.status()["processes"]] == [
            f"{kind}-{company.name}" for kind in ("ca", "fl", "orderer0", "peer0")
        ], "the web server keeps its port, and the upgrade's process is gone"

    for company in companies.values():
        company.shell("fabric-fl store move --profile .network/$ORG")
    assert len(companies.train("closed", FOUNDERS)) == 1
    assert org1.lists() == {}, "the channel keeps its implicit policies"
    assert org1.shell("fabric-fl doctor").stdout.count("warning") == 0
