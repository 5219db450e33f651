"""A network that an earlier release founded is upgraded during a task, whose jobs stay on that release."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from companies import FOUNDERS, Companies, Company, Folder
from earlier_release import is_in_history, unpack
from fabric_programs import needs_fabric
from task_processes import finish
from waiting import wait_for

from fabric_fl import audit
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.mirror import Mirror
from fabric_fl.network import Consortium, lifecycle
from fabric_fl.network.membership.consortium_writer import render_consortium
from fl_chaincode.records import ChangedProfile, Participant, Vote
from hlf.gateway import connect

WRITES = {"4c1614df": [(1 + 7, 2), (1 + 7 + 5, 2)], "84b5dc81": [(1 + 5, 1), (1 + 5, 1)]}
"""For the last releases of levels 0 and 1, how often a profile and a vote are written before and after the upgrade."""
pytestmark = pytest.mark.timeout(900)


@pytest.fixture(params=WRITES)
def release(request: pytest.FixtureRequest) -> str:
    if not is_in_history(request.param):
        pytest.skip(f"this checkout's history lacks {request.param}")
    return request.param


@pytest.fixture(params=["devnet", pytest.param("fabric", marks=needs_fabric)])
def engine(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def operator(release: str, engine: str, tmp_path: Path) -> Iterator[Company]:
    """The operator of a running network, which has the release in its folder `installed`."""
    variables = {"ENGINE": engine, "PYTHONPATH": str(unpack(release, tmp_path / "installed"))}
    operator = Company("org1", Folder(tmp_path), variables=variables)
    operator.agree(render_consortium(Consortium.default(3).on_free_ports()))
    try:
        operator.shell("fabric-fl network up")
        yield operator
    finally:
        lifecycle.down(tmp_path / ".network", wipe=True)


@pytest.fixture
def members(operator: Company, release: str, engine: str, tmp_path: Path) -> Iterator[Companies]:
    """The members, whose jobs and commands are those of the release."""
    variables = {"ENGINE": engine, "PYTHONPATH": str(unpack(release, tmp_path / "kept"))}
    made = Companies({name: Company(name, operator.machine, variables=variables) for name in FOUNDERS})
    with ExitStack() as stack:
        for member in made.values():
            stack.callback(member.end_jobs)
        yield made


def test_the_task_goes_on_its_export_verifies_and_the_release_cannot_return(
    release, operator, members, engine, tmp_path
):
    def await_models(more: int) -> None:
        wanted = ledger.latest_model("long").j + more
        wait_for(lambda: ledger.latest_model("long").j >= wanted, 240, 0.5)

    def make_calls_that_level_1_corrects(when: str) -> tuple[int, int]:
        """Change a profile seven times and repeat a vote; return how often their records were written so far."""
        for number in range(7):
            ledger.update_profile(description=f"{when} {number}")
        for _ in range(2):
            ledger.vote("long", 4000, "close", 0)
        keys = Participant.key_of("Org1MSP"), Vote.key_of("long", 4000, "close", 0, "Org1MSP")
        return tuple(len(list(ledger.history(key))) for key in keys)

    with ExitStack() as stack:
        gateways = [stack.enter_context(connect(tmp_path / ".network" / name)) for name in FOUNDERS]
        ledger, *_ = ledgers = [FLLedger.on(gateway.network("fl")) for gateway in gateways]
        for name, own in zip(FOUNDERS, ledgers, strict=True):
            own.register(f"{name.capitalize()}MSP")
        wait_for(lambda: len(ledger.participants()) == 3)
        members.create("long", FOUNDERS, rounds=5000, horizon_rounds=5000, patience_s=30, sending="sealed")
        jobs = [member.takes_part("long", 2) for member in members.values()]
        await_models(1)
        assert make_calls_that_level_1_corrects("before") == WRITES[release][0]

        shutil.rmtree(tmp_path / "installed")  # as `pip install` of the present release
        operator.shell("fabric-fl network upgrade" if engine == "fabric" else "fabric-fl network up")
        assert make_calls_that_level_1_corrects("after") == WRITES[release][1]
        await_models(2)

        assert ledger.latest_model("long").included == ("Org1MSP", "Org2MSP", "Org3MSP")
        with Mirror.of(tmp_path / ".network" / "org2").reading() as copy:  # The earlier job has kept it up to date.
            assert ChangedProfile.decode(copy.get(ChangedProfile.key_of("Org1MSP"))).description == "after 6"
        listed = members["org2"].shell("fabric-fl participant list --format json --profile .network/$ORG")
        assert "after 6" in listed.stdout

        back = members["org1"].shell(f"fabric-fl network {'upgrade' if engine == 'fabric' else 'up'}", check=False)
        assert back.returncode
        reason = "has schema 2" if (release, engine) == ("4c1614df", "devnet") else "the installed one is earlier"
        assert reason in " ".join(back.stderr.split())

        ledger.cancel_task("long")
        assert finish(jobs, 170) == {ledger.latest_model("long").digest}
        committed = [model.digest for model in ledger.models("long")][1:]

    operator.shell("fabric-fl audit export long long.tar --profile .network/org1")
    verification = audit.verify(tmp_path / "long.tar")
    assert verification.holds, verification.findings
    assert [round_.recomputed for round_ in verification.rounds] == committed
