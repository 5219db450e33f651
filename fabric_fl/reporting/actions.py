"""What a contract's action means to people, and what does it: a command, and the buttons of a page."""

from __future__ import annotations

import json
from collections.abc import Container, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from fabric_fl._command_text import command_line
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger.display_names import called, organisations
from fabric_fl.ledger.status import Action
from fabric_fl.tasks.taskgroup import BENEFIT, COUNTS, has_rounded_counts, question_name
from fl_chaincode.records import ADMIT, CANCEL, ON_THE_CHANNEL, Declaration

_PROCESS = {
    "tasks:Join": "join the task",
    "masks:Join": "join the task, with a key for the masks",
    "exchanges:Post": "continue computing with the others",
    "updates:Submit": "train, and commit to the update",
    "updates:Publish": "train, and send the update",
    "updates:Reveal": "publish the update",
    "attestations:Submit": "recompute the round, and attest the result",
    "scores:Open": "open the scores",
    "rounds:Seal": "close the round for updates",
    "rounds:Commit": "commit the round",
    "rounds:Abort": "end the round without a model",
    "rounds:Settle": "settle the round",
    "rounds:Vote": "vote to continue without waiting longer",
}
"""What the organisation's participant does by itself, as long as it runs."""
_JOINING = ("tasks:Join", "masks:Join")
PROGRAM = "python PROGRAM.py"
"""Takes part where no command can: the sponsor has chosen a kind of model that only people's own trainers know."""
TABLE, ARRAYS, LOG, NOTHING = "table", "arrays", "log", "nothing"
"""What else an organisation can bring to a task."""
_VOTE = "Others have begun this vote. To agree:"
_STARTS = "The task starts automatically when they have joined. To start it now, without them:"


@dataclass(frozen=True)
class Button:
    """What does on a page what a command does.

    Attributes:
        text: What stands on it.
        decision: The function of `fabric_fl.workspace.actions` that it calls, in which both meet.
        given: What the function is given, as text; several organisations stand with spaces between them.
        page: Where it is decided, if there is something to read before; "" where the button does it at once.
    """

    text: str
    decision: str
    given: Mapping[str, str]
    page: str = ""


@dataclass(frozen=True)
class Duty:
    """Something that an organisation is to do, or may decide.

    Attributes:
        what: In words.
        who: person: it is for somebody to decide; program: the organisation's participant does it by itself.
        when: now, or patience: once it has waited long enough for the others, or choice.
        command: What does it.
        about: What somebody who decides should know; "" where there is nothing to decide.
        buttons: What a person presses on a page, each for another answer; none where a program does it.
    """

    what: str
    who: str
    when: str
    command: str
    task: str | None
    round: int | None
    about: str = ""
    buttons: tuple[Button, ...] = ()


def duty_of(action: Action, task: Mapping[str, Any] | None = None, me: str | None = None) -> Duty:
    """Return in words what an organisation is to do, or may decide, in a task whose record is given.

    Args:
        action: What the ledger lists.
        task: Its record; None where its data do not matter.
        me: The organisation, for tasks in which not everybody has data.
    """
    if action.function in _PROCESS:
        command = command_line("participant", "run", action.task or "") if task is None else run_command(task, me)
        return Duty(_PROCESS[action.function], "program", action.when, command, action.task, action.round)
    what, command, buttons = _choice(action.function, action.task or "", {"kind": action.kind, **action.about})
    about = _STARTS if action.function == "tasks:Start" else _VOTE
    return Duty(what, "person", action.when, command, action.task, action.round, about, buttons)


def invited(
    actions: Iterable[Action], me: str, left: Container[str] = (), declined: Container[tuple[str, str]] = ()
) -> Iterator[Action]:
    """Yield the actions to which people are invited: nobody votes on itself, or waits for who does not come.

    Args:
        actions: Of the organisation, as the ledger lists them.
        me: The organisation.
        left: Who has left for good.
        declined: Tasks, each with who has said that it does not take part. It may still join.
    """
    for action in actions:
        task = action.task or ""
        if action.function in _JOINING and (task, me) in declined:
            continue
        if action.function == "consortium:Vote" and action.kind != CANCEL and action.about["subject"] == me:
            continue
        if action.function == "tasks:Start":
            absent = [who for who in action.about["absent"] if who not in left and (task, who) not in declined]
            if not absent:
                continue
            yield replace(action, about={**action.about, "absent": absent})
        else:
            yield action


def _choice(function: str, task: str, about: Mapping[str, Any]) -> tuple[str, str, tuple[Button, ...]]:
    """Return what there is to decide, in words, and the command and the buttons that do it."""
    if function == "validators:Vote":
        who, q = about["validators"], str(about["q"])
        agree = Button("Agree", "elect", {"task": task, "validators": " ".join(who), "q": q})
        wanted = "vote for " + organisations(who) + f" as validators, with a quorum of {q}"
        return wanted, command_line("task", "elect", task, *who, "--q", q), (agree,)
    if function == "tasks:Start":
        waits = "wait for " + organisations(about["absent"])
        return waits + ", or start without them", command_line("task", "start", task), (start_button(task),)
    if function == "tasks:Cancel":
        return "agree that the task ends", command_line("task", "cancel", task), (cancel_button(task, "Agree"),)
    if function == "consortium:Vote":
        kind, subject, request = about["kind"], about["subject"], about["request_id"]
        return f"vote to {kind} " + (subject if kind == CANCEL else called(subject)), *vote(kind, subject, request)
    if function == "tokens:Issue":
        to, amount, request = about["to"], str(about["amount"]), about["request_id"]
        command = command_line("tokens", "issue", to, amount, "--request-id", request)
        agree = Button("Agree", "issue", {"to": to, "amount": amount, "request_id": request})
        return f"agree to {amount} new tokens for " + called(to), command, (agree,)
    if function in ("orders:Vote", "offers:Vote"):
        orders = function == "orders:Vote"
        whose, kind = ("buyer", "order") if orders else ("seller", "offer")
        owner, deal, outcome = about[whose], about[kind], about["outcome"]
        command = command_line("orders" if orders else "market", "vote", owner, deal, outcome)
        agree = Button("Agree", f"vote_on_{kind}", {whose: owner, kind: deal, "outcome": outcome})
        return f"vote to {outcome} {deal} of " + called(owner), command, (agree,)
    return f"call {function}", command_line("participant", "todo"), ()  # of a newer contract


def vote(kind: str, subject: str, request: str) -> tuple[str, tuple[Button, ...]]:
    """Return the command and the buttons with which a member votes on a motion."""
    motion = {"kind": kind, "subject": subject, "request_id": request}
    refuse = Button("Refuse", "vote", {**motion, "against": "yes"})
    if kind in ON_THE_CHANNEL:
        if kind == ADMIT:
            asks = Button("Review the request", "admit", {}, f"/members/asks/{request}")
            return command_line("consortium", "agree", subject), (asks, refuse)
        return command_line("consortium", "dismiss", subject), (Button("Agree", "dismiss", {"who": subject}), refuse)
    buttons = Button("Agree", "vote", motion), refuse
    return command_line("consortium", "vote", kind, subject, "--request-id", request), buttons


def revoke(declaration: Declaration) -> tuple[str, tuple[Button, ...]]:
    """Return the command and the button with which an organisation revokes what it has declared."""
    purpose, number = declaration.purpose, str(declaration.number)
    button = Button("Revoke", "revoke", {"purpose": purpose, "number": number})
    return command_line("participant", "revoke", purpose, number), (button,)


def start_button(task: str) -> Button:
    """Return what starts a task without those who have not joined."""
    return Button("Start without them", "start", {"task": task})


def cancel_button(task: str, text: str = "End the task") -> Button:
    """Return what asks for a task's end."""
    return Button(text, "cancel", {"task": task})


def run_command(task: Mapping[str, Any], me: str | None = None) -> str:
    """Return the command by which an organisation takes part in a task, with what the task needs of it for data.

    Who counts for a task takes part in the task itself: its participant counts first, then trains.
    """
    kind = task["model"]["kind"]
    name = question_name(task["id"], kind, task.get("data"))
    brings = brought(task, me)
    if brings == PROGRAM:
        return PROGRAM
    given = {
        NOTHING: (),
        LOG: ("--log", "FILE.npz"),
        TABLE: ("--data", "FILE.csv", *(("--holdout", "0.2") if holds_out(task) else ())),
        ARRAYS: ("--data", "my-data.npz", "--holdout", "my-holdout.npz"),
    }
    return command_line("participant", "run", name, *given[brings])


def brought(task: Mapping[str, Any], me: str | None = None) -> str:
    """Return what an organisation brings to a task: a table, arrays, a log, nothing, or a program of its own."""
    if not kind_of(task["model"]["kind"]).trainers:
        return PROGRAM
    if task.get("crossing") and all(part["from"] != me for part in json.loads(task["data"])["parts"]):
        return NOTHING
    if learns_from_logs(task):
        return LOG
    return TABLE if task.get("data") else ARRAYS


def holds_out(task: Mapping[str, Any]) -> bool:
    """Return whether records of a table are kept for scoring: a study learns from all, also where it is counted for."""
    kind = task["model"]["kind"]
    return not has_rounded_counts(task["id"]) if kind == COUNTS else kind_of(kind).holds_out or kind == BENEFIT


def learns_from_logs(task: Mapping[str, Any]) -> bool:
    """Whether a task learns a rule from logs of what was done, and not from tables.

    `fabric_fl.data` knows more of a task's terms, but loads numpy, which would double the time of commands that ask the
    ledger alone.
    """
    terms = None
    with suppress(ValueError):  # a sponsor may have written something of its own there
        terms = json.loads(task.get("data") or "null")
    return isinstance(terms, dict) and "policy" in terms
