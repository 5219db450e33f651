"""When a job leaves a follow-up task that all trainers have joined."""

from types import SimpleNamespace

import pytest

from fabric_fl.jobs.workflow import JoinDeadline


@pytest.mark.parametrize(
    ("is_late", "submitted", "leaves"),
    [(True, ("Org1",), True), (True, ("Org1", "Org2"), False), (False, ("Org1",), False)],
)
def test_only_a_late_job_that_is_alone_leaves_the_first_round(is_late, submitted, leaves):
    first_round = {"head": SimpleNamespace(j=0), "round": SimpleNamespace(status="open")}
    status = SimpleNamespace(absent=(), submitted=submitted, **first_round)
    ledger = SimpleNamespace(outage_ended=0, status=lambda _: status)

    deadline = JoinDeadline(ledger, SimpleNamespace(id="t-curves", patience_s=0), is_late=is_late)

    assert deadline.is_set() == leaves
