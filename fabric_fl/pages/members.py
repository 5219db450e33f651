"""`/members`: who takes part, whom to call, what is voted on, and how an organisation leaves."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from starlette.requests import Request
from starlette.routing import Route

from fabric_fl.commandline import command_line
from fabric_fl.explain.duties import Button, revoke, vote
from fabric_fl.explain.leaving import after_withdrawal
from fabric_fl.explain.motions import orderers_first, question, standing
from fabric_fl.ledger.mirror import Reading, mirrored_ledger
from fabric_fl.pages import reports
from fabric_fl.pages.decisions import OWN_STORE
from fabric_fl.pages.organisation import Organisation
from fabric_fl.pages.service import Service
from fabric_fl.pages.site import Pages
from fl_chaincode.records import ACTIVE, ADD, REINSTATE, REMOVE, SUSPEND, WITHDRAWN


def member_routes(service: Service, pages: Pages, organisation: Organisation) -> list[Route]:
    """Return the page of all members, also under its earlier address, and the one on which an organisation leaves."""
    me = service.caller.msp_id

    def members(reading: Reading, _: Request) -> dict[str, Any]:
        it = reports.members(reading)
        own = next((participant for participant in it.participants if participant.msp_id == me), None)
        return {
            "it": it,
            "own": own,
            "asks": organisation.members.unanswered() if organisation.members and organisation.signs else (),
            "votes": [_vote(motion, me, it.majority) for motion in it.motions],
            "may_vote": own is not None and own.member and own.status == ACTIVE,
            "pause": (Button("Stop for a while", "suspend", {}),),
            "resume": (Button("Go on", "reinstate", {}),),
        }

    def member(reading: Reading, request: Request) -> dict[str, Any]:
        it = reports.member(reading, request.path_params["msp_id"])
        return {"it": it, "proposals": [] if it.msp_id == me else list(_proposals(it))}

    def leave(reading: Reading, _: Request) -> dict[str, Any]:
        ledger = mirrored_ledger(reading, service.caller)
        told = [sentence for sentence, _ in after_withdrawal(ledger, me, OWN_STORE) if sentence]
        valid = [declaration for declaration in ledger.declarations(me) if not declaration.revoked]
        stays = organisation.members is not None and organisation.members.runs_orderers()
        return {
            "told": told,
            "declarations": valid,
            "own": reports.member(reading, me),
            "revoke": revoke,
            "orderers": orderers_first(me) if stays else None,
            "leaves": "participant withdraw" if organisation.members is None else "consortium leave",
        }

    return [
        pages.page("/members", "members.html", members),
        pages.page("/participants", "members.html", members),
        pages.page("/participants/{msp_id}", "participant.html", member),
        pages.page("/members/leave", "leave.html", leave),
    ]


def _vote(motion: dict[str, Any], me: str, majority: int) -> dict[str, Any]:
    """Return a motion as a question, with what answers it or takes the answer back."""
    kind, subject, request = motion["kind"], motion["subject"], motion["request_id"]
    against = motion.get("against", ())
    command, buttons = vote(kind, subject, request)
    if me in (*motion["votes"], *against):
        command = command_line("consortium", "retract", request)
        buttons = (Button("Take our vote back", "retract", {"request_id": request}),)
    return {
        "asked": question(kind, subject),
        "votes": motion["votes"],
        "against": against,
        "standing": standing(len(motion["votes"]), majority),
        "buttons": buttons,
        "command": command,
    }


def _proposals(member: reports.Member) -> Iterator[tuple[str, Button]]:
    """Yield what the others can be asked to vote on about an organisation, with the button that begins the vote."""
    if member.status == WITHDRAWN:
        return
    kinds = [REMOVE if member.member else ADD]
    if member.status == ACTIVE:
        kinds.append(SUSPEND)
    elif member.suspended_by == "consortium":
        kinds.append(REINSTATE)
    for kind in kinds:
        yield question(kind, member.msp_id), Button("Ask the others", "vote", {"kind": kind, "subject": member.msp_id})
