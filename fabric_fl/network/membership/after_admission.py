"""Compose the message that is shown after organisations are added, with the commands that give them a vote."""

from __future__ import annotations

import json
import shlex
from collections.abc import Sequence

from fabric_fl.network.consortium import Organisation
from fabric_fl.network.directory import Home, shown
from fabric_fl.network.plan import Plan
from fl_chaincode.records import ADMIT


def welcome(home: Home, plan: Plan, newcomers: Sequence[Organisation]) -> str:
    """Return the message that lists the organisations just added to the channel, and how they become voting members.

    For each of them, the message has the commands with which it registers and a majority of the members votes for it.
    No commands are listed for an organisation that the members have already voted to admit.
    """
    from hlf.gateway import connect

    with connect(home.organisation(newcomers[0].name)) as gateway:
        contract = gateway.network(plan.consortium.channel).contract(plan.consortium.chaincode)
        members = json.loads(contract.evaluate_locally("consortium:Read"))["organisations"]
        motions = json.loads(contract.evaluate_locally("consortium:Motions"))
    admitted = {motion["subject"] for motion in motions if motion["kind"] == ADMIT and motion["carried"]}
    folders = {organisation.msp_id: home.organisation(organisation.name) for organisation in plan.organisations}

    def command(msp_id: str, *words: str) -> str:
        return f"  {shlex.join(('fabric-fl', *words, '--profile', shown(folders[msp_id])))}"

    lines = [
        f"New on the channel: {', '.join(newcomer.name for newcomer in newcomers)}. A newcomer can train, validate "
        "and vote once it has registered, and a majority has voted for it:"
    ]
    uninvited = [newcomer for newcomer in newcomers if newcomer.msp_id not in admitted]
    if not uninvited:
        return f"New on the channel: {', '.join(newcomer.name for newcomer in newcomers)}."
    for newcomer in uninvited:
        vote = ("consortium", "vote", "add", newcomer.msp_id, "--request-id", f"{newcomer.name}-joins")
        lines.append(command(newcomer.msp_id, "participant", "register", f"Company {newcomer.name}"))
        lines += [command(member, *vote) for member in members[: len(members) // 2 + 1]]
        members.append(newcomer.msp_id)  # the next one needs a majority that counts this one
    return "\n".join(lines)
