"""Today's jobs finish a task that a release has blocked: its validators were restarted after they had attested."""

from __future__ import annotations

import json
from pathlib import Path

from leave_blocked import BLOCKED_IN, ROUNDS, TASK, run_jobs
from released_own_code import restarted

import fabric_fl as fl
from fabric_fl import audit

VERSION = Path(__file__).with_name("94fbfe3d")
MEMBERS = ("Org1MSP", "Org2MSP", "Org3MSP")
LIMIT_S = 90


def test_a_blocked_task_commits_the_attested_model_and_ends_with_no_token_locked(tmp_path):
    stored = json.loads((VERSION / "blocked.json").read_text())

    with restarted(VERSION, tmp_path / "home", "blocked.tar.xz") as home, fl.connect(home / "org1") as north:
        ledger = north.ledger
        assert ledger.status(TASK).round.status == "sealed"
        assert sum(map(ledger.balance, MEMBERS)) < ledger.supply()

        returned = run_jobs(home, LIMIT_S)

        status = ledger.status(TASK)
        assert status.state == "finished", f"round {status.round.number} is still {status.round.status}"
        models = ledger.models(TASK)
        locked = ledger.supply() - sum(map(ledger.balance, MEMBERS))
        north.export_audit(TASK, tmp_path / "export.tar")

    digests = [model.digest for model in models]
    assert digests[: BLOCKED_IN + 1] == [*stored["committed"], stored["attested"]]
    assert models[BLOCKED_IN].included == MEMBERS[:2]
    assert returned == [digests[ROUNDS]] * len(MEMBERS)
    assert not status.unsettled
    assert locked == 0
    verified = audit.verify(tmp_path / "export.tar")
    assert verified.findings == ()
    assert [round_.recomputed for round_ in verified.rounds] == digests[1:]
