"""Training tasks that a released version left half done end as they would have, and its approvals still count."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import pytest
from leave_unfinished import APPROVED, HALF_DONE, STOPPED_IN, data_of, outcome, train

from fabric_fl.cli.support.session import open_session
from fabric_fl.tasks.taskgroup import Question
from fabric_fl.testing import Network
from fabric_fl.workspace.approval_requests import ApprovalCheck, RunInputs
from fabric_fl.workspace.folder import Workspace
from hlf.profile import ConnectionProfile

VERSION = Path(__file__).with_name("de7777f2")
EXPECTED = json.loads((VERSION / "unfinished.json").read_text())


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    home = tmp_path_factory.mktemp("released")
    with tarfile.open(VERSION / "unfinished.tar.xz") as archive:
        archive.extractall(home, filter="data")
    with Network(4, directory=home, command=None):
        yield home


@pytest.mark.parametrize("task", HALF_DONE)
def test_a_half_done_task_ends_with_the_same_models_and_payments(home, task):
    assert outcome(home, task)["digests"] == EXPECTED[task]["digests"][:STOPPED_IN]

    train(home, task)

    assert outcome(home, task) == EXPECTED[task]


@pytest.mark.parametrize("task", APPROVED)
def test_a_stored_approval_still_counts(home, task):
    profile, data = ConnectionProfile.load(home / "org1"), data_of(task)
    with open_session(profile.folder) as session:
        record = Question(session.ledger, task).current

    decision = ApprovalCheck(Workspace(profile.folder), RunInputs(profile.participant, data and home / data)).require(
        record
    )

    assert decision.who == "The approver"
