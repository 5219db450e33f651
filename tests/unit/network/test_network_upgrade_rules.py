"""Which rules each of three machines approves and serves, and the copies from which they run."""

import os
import subprocess
import time

import pytest
from other_rules import install_other_rules
from peer_program import Peers

from fabric_fl.network import Consortium, UpgradeError
from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.deployment import Deployment
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.package import package, release_of
from fabric_fl.network.fabric.rules import Rules, Served, delete_unused_copies, load_served, save_served
from fabric_fl.network.fabric.topology import Topology, local_ports
from fabric_fl.network.fabric.upgrade import deploy_contract

CONSORTIUM = Consortium.default(3)
TOPOLOGY = Topology.of(CONSORTIUM, {name: 20_000 + index for index, name in enumerate(local_ports(CONSORTIUM))})


class Companies:
    """Three machines on one channel, which was founded with release 1.0.0."""

    def __init__(self, folder, monkeypatch):
        self.peers, self.said = Peers(), []
        self._folder, self._monkeypatch = folder, monkeypatch
        self.run("1.0.0", "org1", "org2")
        self.run("1.0.0", "org3")

    def run(self, number, *names, remark="rules", is_requested=None):
        """Run `up` with a release installed; return the releases of the current rules and of the upgrade."""
        install_other_rules(self._monkeypatch, self._folder, number, remark)
        homes = [Home.at(self._folder / name) for name in names]
        deployment = Deployment(self.peers, "fl", TOPOLOGY, homes[0], time.monotonic() + 5, str, TOPOLOGY.part(names))
        before, installed = load_served(homes[0], "fl"), Rules.installed("fl")
        served = deploy_contract(
            deployment,
            before,
            installed,
            lambda kept: save_served(homes[0], kept),
            self.said.append,
            is_requested=is_requested,
        )
        for home in homes:
            save_served(home, served)
        return tuple(rules and rules.package.version.partition("+")[0] for rules in (served.current, served.upgrade))

    @property
    def committed(self):
        return self.peers.committed, self.peers.version.partition("+")[0]


@pytest.fixture
def companies(tmp_path, monkeypatch):
    return Companies(tmp_path, monkeypatch)


def test_a_company_that_has_not_upgraded_does_not_complete_anothers_upgrade(companies):
    assert companies.run("1.1.0", "org1") == ("1.0.0", "1.1.0")
    before = list(companies.peers.did)

    assert companies.run("1.0.0", "org2") == ("1.0.0", None)

    assert (companies.peers.did, companies.committed) == (before, (1, "1.0.0"))


def test_the_company_that_completes_the_majority_commits_and_a_late_one_approves_only_what_it_has(companies):
    companies.run("1.1.0", "org1")
    assert companies.run("1.1.0", "org2") == ("1.1.0", None)
    assert companies.committed == (2, "1.1.0")
    assert [sentence.split(" (")[0] for sentence in companies.said] == ["Upgrading the contract from 1.0.0"] * 2

    assert companies.run("1.0.0", "org3") == (None, None)
    assert ("Org3MSP", 2) not in companies.peers.approved
    assert companies.run("1.1.0", "org3") == companies.run("1.1.0", "org1") == ("1.1.0", None)
    assert companies.committed == (2, "1.1.0")


def test_approvals_of_different_code_do_not_add_up(companies):
    companies.run("1.1.0", "org1")

    assert companies.run("1.1.0", "org2", remark="changed by hand") == ("1.0.0", "1.1.0")
    assert companies.committed == (1, "1.0.0")

    companies.run("1.1.0", "org3")
    assert companies.run("1.1.0", "org2", remark="changed by hand") == (None, None)
    assert companies.run("1.1.0", "org2") == ("1.1.0", None)
    assert companies.committed == (2, "1.1.0")


def test_other_rules_of_the_same_release_are_approved_only_on_request(companies):
    assert companies.run("1.0.0", "org1", remark="changed") == ("1.0.0", None)
    assert companies.run("1.0.0", "org1", remark="changed", is_requested=True) == ("1.0.0", "1.0.0")
    assert companies.run("1.0.0", "org1") == ("1.0.0", "1.0.0"), "the approval stays, and so does its process"


def test_an_earlier_release_leaves_the_contract_as_it_is(companies):
    assert companies.run("0.9.0", "org1") == ("1.0.0", None)
    with pytest.raises(
        UpgradeError, match=r"the channel runs the contract 1\.0\.0 .* the installed one is earlier: 0\.9\.0"
    ):
        companies.run("0.9.0", "org1", is_requested=True)
    assert companies.committed == (1, "1.0.0")


def test_an_approver_that_is_down_delays_the_commit_only_until_a_majority_answers(companies):
    companies.run("1.1.0", "org1")
    companies.peers.down = {"localhost:7051"}

    assert companies.run("1.1.0", "org2") == ("1.0.0", "1.1.0")
    assert companies.run("1.1.0", "org3") == ("1.1.0", None)
    assert companies.peers.endorsed == ["localhost:7061", "localhost:7071"]


def test_rules_are_served_before_they_are_approved(companies, tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(companies.peers, "approveformyorg", interrupt)
    with pytest.raises(KeyboardInterrupt):
        companies.run("1.1.0", "org1")

    assert load_served(Home.at(tmp_path / "org1"), "fl").upgrade == Rules.installed("fl")


def test_a_commit_by_another_machine_during_up_does_not_bring_the_earlier_rules_back(companies, monkeypatch):
    companies.run("1.1.0", "org1")
    peers, listed = companies.peers, companies.peers.queryinstalled

    def commit_meanwhile(msp_id, flags):
        peers.committed, peers.version = 2, peers.versions["Org1MSP", 2]
        return listed(msp_id, flags)

    monkeypatch.setattr(peers, "queryinstalled", commit_meanwhile)

    assert companies.run("1.1.0", "org1") == ("1.1.0", None)
    assert ("Org1MSP", 3) not in peers.approved


def test_other_commands_than_up_and_upgrade_approve_no_later_release(companies):
    assert companies.run("1.1.0", "org1", is_requested=False) == ("1.0.0", None)


def test_releases_are_compared_as_numbers_and_an_unnamed_one_is_the_earliest():
    assert release_of("1.0") < release_of(f"0.9.0+{'a' * 32}") < release_of(f"0.10.0+{'0' * 32}")


def test_a_definition_of_0_3_0_is_served_only_by_those_that_approved_it(tmp_path):
    peers, home, old = Peers(committed=1), Home.at(tmp_path), package("fl")
    peers.approved["Org1MSP", 1] = old.id
    FabricLayout.of(home).root.mkdir()

    def current(name):
        deployment = Deployment(peers, "fl", TOPOLOGY, home, time.monotonic() + 5, str, TOPOLOGY.part([name]))
        return deploy_contract(deployment, Served(Rules(old)), Rules.installed("fl"), str, str).current

    assert current("org1") == Rules(old)
    peers.approved.pop(("Org1MSP", 2))
    assert current("org3") is None
    assert ("Org3MSP", 1) not in peers.approved


def test_a_copy_serves_its_own_rules_whatever_is_installed(tmp_path, monkeypatch):
    home = Home.at(tmp_path / "home")
    install_other_rules(monkeypatch, tmp_path, "1.0.0")
    copied = load_served(home, "fl").current
    monkeypatch.undo()

    def start(rules):
        settings = {"CHAINCODE_ID": rules.package.id, "FL_CONSORTIUM": "A", "CHAINCODE_SERVER_ADDRESS": "192.0.2.1:1"}
        return subprocess.run(
            copied.command, cwd=home.root, env=os.environ | settings, capture_output=True, text=True, check=False
        ).stderr

    assert load_served(home, "fl") == Served(copied)
    assert "cannot listen on" in start(copied), "it has accepted its ID"
    assert f"but these are {copied.package.version}" in start(Rules.installed("fl"))

    save_served(home, Served(Rules.installed("fl")))
    delete_unused_copies(home, load_served(home, "fl"))
    assert not (home.root / copied.command[1]).exists()


def test_a_copy_of_the_rules_is_compiled_and_only_its_owner_can_enter_its_folders(tmp_path):
    home = Home.at(tmp_path)
    before = os.umask(0o022)
    try:
        load_served(home, "fl")
    finally:
        os.umask(before)

    paths = list(FabricLayout.of(home).contracts.rglob("*"))
    endings = [path.suffix for path in paths]
    assert endings.count(".pyc") == endings.count(".py") > 0
    assert {path.stat().st_mode & 0o777 for path in paths if path.is_dir()} == {0o700}
