"""The audit follows the level of rules that endorsers sign: it accepts an upgrade, and no way back."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from click.testing import CliRunner
from devnet_tasks import Tasks, three_organisations

from fabric_fl.audit import export, verify
from fabric_fl.audit.chain import NewerRulesError
from fabric_fl.cli import main
from fl_chaincode.levels import NEWEST_LEVEL
from hlf.osutil.atomic_write import write_atomically


@dataclass(frozen=True)
class Endorsers:
    """A network whose endorsers all apply the level of rules that is in the file `level`."""

    tasks: Tasks
    level: Path

    def apply(self, level: int) -> None:
        write_atomically(self.level, str(level))

    def vote(self, level: int) -> None:
        """Cast the same vote as before, which only level 0 writes again."""
        self.apply(level)
        self.tasks.ledgers["Org1MSP"].vote("task-1", 1, "close", 0)

    def exported(self) -> Path:
        path = self.level.with_name("export.tar")
        with self.tasks.network.gateway("org1") as gateway:
            export(gateway.network("fl"), "fl", "task-1", path)
        return path


@pytest.fixture
def endorsers(tmp_path: Path) -> Iterator[Endorsers]:
    level = tmp_path / "level"
    level.write_text("0")
    program = Path(__file__).with_name("chaincode_of_level.py")
    with three_organisations(command=[sys.executable, str(program), str(level)]) as tasks:
        tasks.create("task-1")
        yield Endorsers(tasks, level)


def test_a_ledger_verifies_whose_first_call_under_the_new_level_writes_nothing(endorsers):
    for level in (0, 0, 1, 1):
        endorsers.vote(level)
    assert verify(endorsers.exported()).findings == ()


def test_a_ledger_verifies_whose_withdrawn_member_is_removed_after_the_upgrade(endorsers):
    first, _, third = endorsers.tasks.ledgers.values()
    endorsers.apply(1)
    third.withdraw()
    assert not first.vote_on_motion("out", "remove", "Org3MSP").carried
    endorsers.apply(2)
    assert first.vote_on_motion("out", "remove", "Org3MSP").carried
    assert verify(endorsers.exported()).findings == ()


def test_a_transaction_under_an_earlier_level_than_one_before_it_is_a_finding(endorsers):
    for level in (0, 1, 0):
        endorsers.vote(level)
    verification = verify(endorsers.exported())
    (finding,) = verification.findings
    assert finding.where == f"block {verification.blocks - 1}, transaction 0"
    assert finding.message.startswith("rounds:Vote wrote what the contract does not write there")


def test_an_unknown_level_asks_for_an_upgrade_and_blames_nobody(endorsers):
    endorsers.vote(NEWEST_LEVEL + 1)
    result = CliRunner().invoke(main, ["audit", "verify", str(endorsers.exported())])
    said = " ".join(result.output.split())
    assert result.exit_code == 4
    assert f"was endorsed under level {NEWEST_LEVEL + 1} of the contract's rules" in said
    assert "Upgrade fabric-fl" in said
    assert "DOES NOT HOLD" not in said


def test_an_unknown_level_hides_no_earlier_finding(endorsers):
    for level in (1, 0, NEWEST_LEVEL + 1):
        endorsers.vote(level)
    assert [finding.what for finding in verify(endorsers.exported()).findings] == ["contract"]


def test_an_unknown_level_does_not_hide_that_the_roots_are_not_the_trusted_ones(endorsers):
    endorsers.vote(NEWEST_LEVEL + 1)
    path = endorsers.exported()
    with pytest.raises(NewerRulesError):
        verify(path)
    assert {finding.what for finding in verify(path, roots=[]).findings} == {"certificate"}


def test_a_query_that_is_submitted_as_a_transaction_shows_no_level(endorsers):
    endorsers.apply(NEWEST_LEVEL + 1)
    with endorsers.tasks.network.gateway("org1") as gateway:
        gateway.network("fl").contract("fl").submit("tasks:List")
    endorsers.vote(0)
    assert verify(endorsers.exported()).findings == ()
