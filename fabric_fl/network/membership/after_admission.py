"""Make the organisations that `network up` has added members, with the keys that this machine holds."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from fabric_fl._util.command_text import command_line
from fabric_fl._util.text import listed
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.network.consortium import Organisation
from fabric_fl.network.directory import Home
from fabric_fl.network.plan import NetworkPlan
from fl_chaincode.records import ADD, ADMIT
from hlf.gateway import connect


def welcome(home: Home, plan: NetworkPlan, newcomers: Sequence[Organisation]) -> str:
    """Register each newcomer and vote to add it, unless the members have admitted it. Return what to tell the user."""
    with _ledger_of(home, plan, newcomers[0]) as ledger:
        admitted = {motion.subject for motion in ledger.motions() if motion.kind == ADMIT and motion.carried}
    sentences = [f"New on the channel: {listed([newcomer.name for newcomer in newcomers])}."]
    for newcomer in (each for each in newcomers if each.msp_id not in admitted):
        if _add(home, plan, newcomer):
            sentences.append(f"{newcomer.name} is a member.")
        else:
            vote = command_line("consortium", "vote", ADD, newcomer.msp_id)
            sentences.append(f"{newcomer.name} has no rights until a majority has run `{vote}`.")
    return " ".join(sentences)


def _add(home: Home, plan: NetworkPlan, newcomer: Organisation) -> bool:
    """Let this machine's members vote for a newcomer, and return whether they were a majority."""
    with _registered(home, plan, newcomer) as ledger:
        members = ledger.consortium().organisations
        request = ledger.request_for(ADD, newcomer.msp_id)
    for voter in (each for each in plan.organisations if each.msp_id in members):
        with suppress(LedgerRefused), _registered(home, plan, voter) as ledger:  # A suspended member cannot vote.
            if ledger.vote_on_motion(request, ADD, newcomer.msp_id).carried:
                return True
    return newcomer.msp_id in members


@contextmanager
def _registered(home: Home, plan: NetworkPlan, organisation: Organisation) -> Iterator[FLLedger]:
    """Yield an organisation's ledger. A vote needs a registration, so one that has none gets its folder's name."""
    with _ledger_of(home, plan, organisation) as ledger:
        if organisation.msp_id not in (each.msp_id for each in ledger.participants()):
            ledger.register(organisation.name)
        yield ledger


@contextmanager
def _ledger_of(home: Home, plan: NetworkPlan, organisation: Organisation) -> Iterator[FLLedger]:
    with connect(home.organisation(organisation.name)) as gateway:
        yield FLLedger.on(gateway.network(plan.consortium.channel), plan.consortium.chaincode)
