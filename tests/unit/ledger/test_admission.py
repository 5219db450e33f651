"""Who counts as a member, after each kind of change on the real contract's ledger."""

import pytest

from fabric_fl.ledger.admission import MEMBERSHIP_EVENTS, member_organisations
from fabric_fl.ledger.memory import MemoryLedger
from fl_chaincode.caller import Caller


@pytest.mark.timeout(60)  # It waits for each step's event.
@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("", "ABC"),
        ("X registers", "ABC"),
        ("X registers, add X", "ABCX"),
        ("propose X", "ABC"),
        ("admit X", "ABCX"),
        ("admit X, X joins", "ABCX"),
        ("admit X, X joins, remove X", "ABC"),
        ("admit X, X joins, remove X, add X", "ABCX"),
        ("admit X, dismiss X", "ABC"),
        ("host X, X joins", "ABCX"),
        ("host X, X joins, dismiss X", "ABC"),
        ("host X, X joins, X withdraws", "ABC"),
        ("host X, X joins, dismiss C", "ABX"),
        ("host X, dismiss X, host X, X joins", "ABCX"),
        ("remove C", "AB"),
        ("C withdraws", "AB"),
        ("C pauses", "ABC"),
        ("suspend C", "AB"),
        ("suspend C, reinstate C", "ABC"),
    ],
)
def test_members_after(steps, expected):
    """A, B and C found the consortium. `host` admits a guest of C, and `propose` is a single vote to admit."""
    ledger = MemoryLedger(["A", "B", "C"])
    ledger.client("A").init_consortium()
    for founder in "ABC":
        ledger.client(founder).register(founder)
    motion = None
    for number, step in enumerate(filter(None, steps.split(", "))):
        events = ledger.events()
        match step.split():
            case who, "registers":
                ledger.client(who).register(who)
            case who, "joins":
                ledger.client(who).register(who, admission=motion)
            case who, "withdraws":
                ledger.client(who).withdraw()
            case who, "pauses":
                ledger.client(who).suspend()
            case action, who:
                motion = f"motion-{number}"
                kind = "admit" if action in ("host", "propose") else action
                majority = ledger.client("A").consortium().majority
                for voter in "A" if action == "propose" else "ABC"[:majority]:
                    ledger.client(voter).vote_on_motion(motion, kind, who, operator="C" if action == "host" else None)
        assert next(iter(events)).event_name.startswith(MEMBERSHIP_EVENTS)

    assert member_organisations(lambda name: ledger.evaluate(Caller("A"), name)) == set(expected)
