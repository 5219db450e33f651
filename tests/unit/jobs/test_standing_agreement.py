"""assignments.yaml, and the decision whether an organisation has agreed to a task."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from approvals import STATEMENT
from specifications import specification

from fabric_fl.jobs.approval_policy import ApprovalPolicy
from fabric_fl.jobs.standing.agreement import Agreement, agreement_to
from fabric_fl.jobs.standing.assigned_job import command_of
from fabric_fl.jobs.standing.assignments import AssignmentsError, load_assignments
from fabric_fl.jobs.standing.participant import StandingParticipant
from fabric_fl.workspace.approval_text import ApprovalDigests
from fabric_fl.workspace.approvals import ON_PAPER, Approvals
from fabric_fl.workspace.folder import Workspace
from fl_chaincode.records import Task

MASKED = {"masking": {"groups": 1}, "min_updates": 3, "scoring": {"rule": "none", "cap_percent": 200}}
RULE = "{data: a.csv, creators: [Org1MSP], privacy: %s}"


def task(creator="Org1MSP", **changes):
    return Task.from_json({"purpose": None, "stop": None} | specification(**changes) | {"sponsor": creator})


def noisy(noise):
    """Two full-batch steps with this noise multiplier."""
    privacy = {"batches": 1, "clip": "1", "noise": noise}
    return task(purpose="care", privacy=privacy, scoring={"rule": "none", "cap_percent": 200})


def entries(folder, *lines):
    file = folder / "assignments.yaml"
    file.write_text("schema: 1\nassignments:\n" + "".join(f"  - {line}\n" for line in lines))
    return load_assignments(file)


def decide(folder, record, *lines, me="Org2MSP", is_required=False, has_declined=False):
    policy = ApprovalPolicy(folder, is_required)
    return agreement_to(record, me, entries(folder, *lines), policy, has_declined=has_declined)


def request(folder, record):
    approvals = Approvals(Workspace(folder))
    return approvals, approvals.create_request(record.id, STATEMENT, ApprovalDigests.of(record), "Max").digest


def approve(folder, record):
    approvals, digest = request(folder, record)
    approvals.approve(record.id, digest, "Ann", ON_PAPER)
    return approvals


def test_a_rule_agrees_only_to_its_creators_tasks_with_at_least_its_privacy(tmp_path):
    assert isinstance(decide(tmp_path, task(), RULE % "plain"), Agreement)
    assert isinstance(decide(tmp_path, task(**MASKED), RULE % "masked"), Agreement)
    assert "because it is not masked" in decide(tmp_path, task(), RULE % "masked")
    assert "entry 1 is for tasks of Org1MSP, not of Org3MSP" in decide(tmp_path, task("Org3MSP"), RULE % "plain")


def test_a_rule_with_noise_limits_what_all_rounds_of_a_task_spend(tmp_path):
    # Two Gaussian steps of noise s are one of s / sqrt(2). At delta 1e-5, s = 10 costs about 0.5, and s = 1 about 7.
    rule = RULE % "{epsilon: 1}"
    assert isinstance(decide(tmp_path, noisy("10"), rule), Agreement)
    assert "would spend more than epsilon 1" in decide(tmp_path, noisy("1"), rule)
    assert "would spend more than epsilon 1" in decide(tmp_path, replace(noisy("10"), rounds=200), rule)
    assert "it adds no noise" in decide(tmp_path, task(**MASKED), rule)
    assert "it is not masked" in decide(tmp_path, noisy("10"), RULE % "{epsilon: 1, masked: true}")


@pytest.mark.parametrize("entry", ["{purpose: care, data: a.csv}", "{creators: [Org1MSP], data: a.csv}"])
def test_neither_a_purpose_nor_a_creator_is_an_agreement(tmp_path, entry):
    assert "it has no approval, and entry 1 has no rule" in decide(tmp_path, task(purpose="care"), entry)


def test_an_approval_counts_for_that_very_task_and_the_job_must_check_its_data(tmp_path):
    approve(tmp_path, task())

    agreed = decide(tmp_path, task(), "{data: a.csv, holdout: 0.2}")
    assert command_of("t1", agreed)[-4:] == ("t1", "--approved-only", "--data=a.csv", "--holdout=0.2")
    assert "it has no approval" in decide(tmp_path, task(rounds=3), "{data: a.csv}")
    assert "nothing is assigned" in decide(tmp_path, task(), "{tasks: [other-*], data: a.csv}")


def test_a_decline_or_a_withdrawal_wins_over_a_rule(tmp_path):
    assert "has declined it" in decide(tmp_path, task(), RULE % "plain", has_declined=True)
    approvals = approve(tmp_path, task())
    assert "has declined it" in decide(tmp_path, task(), RULE % "plain", has_declined=True)
    approvals.withdraw("t1", "Ann", ON_PAPER, "a mistake")
    assert "Ann has taken back the approval of t1" in decide(tmp_path, task(), RULE % "plain")


def test_an_approver_can_reverse_a_decline(tmp_path):
    approvals, digest = request(tmp_path, task())
    approvals.decline("t1", digest, "Ann", ON_PAPER, "not yet")
    assert "Ann has refused" in decide(tmp_path, task(), RULE % "plain", has_declined=True)
    approve(tmp_path, task())
    assert isinstance(decide(tmp_path, task(), RULE % "plain", has_declined=True), Agreement)


def test_no_rule_replaces_an_approval_that_the_profile_requires(tmp_path):
    program = "{program: [python, train.py], creators: [Org1MSP], privacy: plain}"
    assert "requires an approval" in decide(tmp_path, task(), program, is_required=True)


def test_the_first_entry_for_a_task_decides(tmp_path):
    strict = "{tasks: [t*], data: secret.csv, creators: [Org1MSP], privacy: masked}"
    assert "rule of entry 1" in decide(tmp_path, task(), strict, RULE % "plain")
    assert decide(tmp_path, task(id="u1"), strict, RULE % "plain").assignment.files == (tmp_path / "a.csv",)


def test_an_entry_without_data_only_validates(tmp_path):
    entry, record = "{creators: [Org1MSP], privacy: plain}", task(validators=["Org1MSP", "Org2MSP", "Org4MSP"])
    assert "has no data to train on" in decide(tmp_path, record, entry, RULE % "plain")
    assert command_of("t1", decide(tmp_path, record, entry, me="Org4MSP"))[-2:] == ("t1", "--without-data")


def test_a_programs_command_has_no_text_of_the_ledger(tmp_path):
    record = task(model__kind="os", model__architecture='{"factory":"os:system","package":"$(id)"}')
    agreed = decide(tmp_path, record, "{program: [python, train.py, 3], creators: [Org1MSP], privacy: plain}")
    assert command_of("t1", agreed) == ("python", "train.py", "3")


@pytest.mark.parametrize(
    ("entry", "said"),
    [
        ("{purpose: care, privacy: plain}", "privacy: a rule must also name its `creators`"),
        ("{creators: ['*'], privacy: plain}", "expected an MSP ID"),
        ("{creators: [], privacy: plain}", "expected 1 to 1000 entries"),
        ("{creators: [A], privacy: none}", "expected plain, masked, or noise"),
        ("{creators: [A], privacy: {masked: true}}", "epsilon missing"),
        ("{creators: [A], privacy: {epsilon: 0}}", "expected 0 < epsilon"),
        ("{program: python train.py}", "program: expected a list"),
        ("{program: [a], data: b}", "a `program` reads its own data"),
        ("{holdout: 0.2}", "`data` is missing"),
        ("{creator: A}", "unknown field"),
    ],
)
def test_an_error_names_the_file_the_line_and_the_cause(tmp_path, entry, said):
    with pytest.raises(AssignmentsError, match=rf"assignments.yaml, line 4: .*{re.escape(said)}"):
        entries(tmp_path, "{data: a.csv}", entry)


def test_the_manuals_example_is_valid(tmp_path):
    page = (Path(__file__).parents[3] / "docs/operate/participant.md").read_text()
    (tmp_path / "a.yaml").write_text(page.partition("```yaml\n")[2].partition("```")[0])
    assert [bool(entry.privacy) for entry in load_assignments(tmp_path / "a.yaml")] == [True, True, False]


@pytest.mark.usefixtures("call")  # It writes the organisations' folders.
def test_a_name_among_the_creators_is_reported_and_never_resolved(tmp_path, clients, caplog):
    clients["Org1MSP"].register("North")
    folder = tmp_path / "org2"
    clients["Org1MSP"].create_task(specification())
    participant = StandingParticipant(folder)

    def reconcile():
        with participant.running():
            participant.reconcile(clients["Org2MSP"])

    entries(folder, "{data: a.csv, creators: [north, Org9MSP], privacy: plain}")
    reconcile()
    reconcile()

    (warning,) = (message for message in caplog.messages if "among its `creators`" in message)
    assert "entry 1 has north" in warning
    assert "At present Org1MSP has this name" in warning
    assert (participant.has_valid_assignments, participant.jobs) == (False, [])

    entries(folder, "{data: a.csv, creators: [Org3MSP, Org9MSP], privacy: plain}")
    reconcile()

    assert participant.has_valid_assignments
