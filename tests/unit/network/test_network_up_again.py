"""`network up` without options starts the network that exists, and no remedy proposes to delete a company's keys."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.network import Consortium, NetworkError, lifecycle
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkChangedError
from fabric_fl.network.fabric.package import package
from fabric_fl.network.participantfile import write_participant_files
from fabric_fl.network.plan import NetworkPlan, load, resolve_ports, save, save_without
from fl_chaincode.release import rules_digest

COMPANY = NetworkPlan("fabric", Consortium.default(3), here=("org2",))


class Settled(Exception):  # noqa: N818 -- not an error
    """`up` has accepted the plan, and would now start processes."""


class Engine:
    def __init__(self, environ):
        self.name, self.runtime = environ["ENGINE"], environ["FABRIC_RUNTIME"]

    def check(self, plan):
        pass

    def programs(self, plan, home):
        raise Settled(plan)


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    home = Home.at(".network")
    home.root.mkdir()
    return home


@pytest.mark.parametrize(
    "plan",
    [COMPANY, replace(COMPANY, runtime="docker"), NetworkPlan("devnet", Consortium.default(5), memory=True)],
    ids=["company", "docker", "five in memory"],
)
def test_up_without_options_repeats_the_last_up(home, monkeypatch, plan):
    save(home, plan, plan)
    monkeypatch.setattr(lifecycle, "choose_engine", lambda _, environ, __: (Engine(environ), ""))

    result = CliRunner().invoke(main, ["network", "up"], env={"ENGINE": None, "FABRIC_RUNTIME": None})

    assert isinstance(result.exception, Settled), result.output
    assert result.exception.args == (plan,)


@pytest.mark.parametrize("plan", [COMPANY, replace(COMPANY, here=()), NetworkPlan("devnet", Consortium.default(3))])
def test_deleting_is_only_mentioned_for_a_trial_on_devnet(home, plan):
    save(home, plan, plan)

    with pytest.raises(NetworkChangedError) as refused:
        resolve_ports(home, replace(plan, consortium=replace(plan.consortium, channel="other")))

    assert ("--wipe" in refused.value.remedy) == (plan.engine == "devnet")


def test_a_dismissed_member_stays_out_of_a_network_in_one_folder(home):
    requested = replace(COMPANY, here=())
    save(home, requested, requested)
    save_without(home, "Org1MSP")

    assert list(resolve_ports(home, requested).consortium.msp_ids) == ["Org2MSP", "Org3MSP"]


def test_a_damaged_record_is_no_reason_to_delete_the_keys(home):
    home.record.write_text("{")
    with pytest.raises(NetworkError) as refused:
        load(home)
    assert "--wipe" not in refused.value.remedy


def test_the_folder_for_blobs_exists_before_the_first_task(home):
    write_participant_files(home, COMPANY)
    assert (home.organisation("org2") / "blobs").is_dir()


def test_the_package_for_an_existing_channel_comes_with_a_builder_that_can_run(home):
    result = CliRunner().invoke(main, ["network", "package", "out"])

    expected, folder = package("fl", rules_digest()), home.root.parent / "out"
    assert result.stdout == f"{expected.id}\n"
    assert (folder / "fl.tgz").read_bytes() == expected.content
    assert [file.stat().st_mode & 0o100 for file in (folder / "ccaas_builder" / "bin").iterdir()] == [0o100] * 3
