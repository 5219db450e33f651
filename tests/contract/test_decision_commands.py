"""Every open vote is shown with a command that the command line accepts unchanged."""

import shlex

import click
import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, TASK
from market_scenario import Market
from mirrored import RecordedLedger, copy

from fabric_fl.cli import main
from fabric_fl.web import queries
from fl_chaincode.caller import Caller


class RecordedMarket(Market):
    """An ordered job and taken tokens, and a ledger whose blocks are kept."""

    LEDGER = RecordedLedger


@pytest.fixture
def market():
    return RecordedMarket(4)


def asked(market: RecordedMarket, path, who: str) -> list[tuple[str, str]]:
    """Return what people of an organisation may vote on, and the commands."""
    with copy(market.ledger, path / "copy.sqlite").reading() as reading:
        duties = queries.duties(reading, Caller(who))
    return [(choice.what, choice.command) for choice in duties if choice.who == "person"]


def taken(command: str) -> dict:
    """Return what the command line makes of a command, without carrying it out."""
    name, *words = shlex.split(f"{command} --profile org1")
    context, resolved = click.Context(main, info_name=name), main
    while isinstance(resolved, click.Group):
        name, resolved, words = resolved.resolve_command(context, words)
    return resolved.make_context(name, words, context).params


def test_each_open_vote_is_shown_with_a_command_that_parses(market, tmp_path):
    market.call(ORG1, "consortium:Vote", {"request_id": "out", "kind": "suspend", "subject": ORG4})
    market.call(ORG1, "consortium:Vote", {"request_id": "in", "kind": "admit", "subject": "StLukasMSP"})
    market.call(ORG1, "consortium:Vote", {"request_id": "away", "kind": "dismiss", "subject": ORG4})
    market.call(ORG1, "tokens:Issue", {"request_id": "more", "to": ORG2, "amount": 7})
    market.ordered(request_id="o", quantity=1)
    market.call(ORG1, "orders:Vote", ORG1, "o", "refund")
    market.create()
    market.call(ORG1, "validators:Vote", TASK, {"term": 0, "validators": [ORG1, ORG2], "q": 2})
    market.call(ORG2, "tasks:Cancel", TASK)

    commands = dict(asked(market, tmp_path, ORG3))

    assert set(commands) == {
        f"vote to suspend {ORG4}",
        "vote to admit StLukasMSP",
        f"vote to dismiss {ORG4}",
        f"agree to 7 new tokens for {ORG2}",
        f"vote to refund o of {ORG1}",
        f"vote for {ORG1}, {ORG2} as validators, with a quorum of 2",
        "agree that the task ends",
    }
    taken_ = {what: taken(command) for what, command in commands.items()}
    assert (
        taken_[f"vote to suspend {ORG4}"].items() >= {"kind": "suspend", "subject": ORG4, "request_id": "out"}.items()
    )
    assert taken_["vote to admit StLukasMSP"]["who"] == "StLukasMSP"
    assert taken_[f"vote to dismiss {ORG4}"]["who"] == ORG4
    assert taken_[f"agree to 7 new tokens for {ORG2}"]["amount"] == 7


def test_the_creator_is_shown_a_command_to_start_without_absent_trainers(market, tmp_path):
    market.create(start="joined")
    for who in (ORG1, ORG3):
        market.call(who, "tasks:Join", TASK)

    ((what, command),) = asked(market, tmp_path, ORG1)

    assert what == f"wait for {ORG2}, or start without them"
    assert taken(command)["task"] == TASK
