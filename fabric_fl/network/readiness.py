"""Readiness check: a network is ready when all organisations endorse a transaction through each local gateway."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from fabric_fl.errors import FabricFLError
from fabric_fl.network.consortium import Consortium, Guest, Organisation
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NotReadyError
from fabric_fl.network.plan import NetworkPlan

READY_SECONDS = 60.0
_PROBE_SECONDS = 5.0
_AT_ONCE = 8  # More proposals that all members must endorse would make each other miss their time limit.
_PAUSE_SECONDS = 0.1
_OTHER_MEMBERS = ("FL-CONFLICT", "FL-CONSORTIUM-OUTSIDE")


def endorse_with_all(
    home: Home, consortium: Consortium, organisation: Organisation, without: Collection[str] = ()
) -> str:
    """Test whether all members endorse a proposal sent through one organisation's gateway; return "" or the error text.

    The proposal is never submitted, so the ledger does not change. It calls `consortium:Init`, or `consortium:Read` if
    the contract rejects `Init` because the ledger and the channel list different members. The organisations whose MSP
    IDs are in `without` are not asked to endorse.
    """
    from hlf.gateway import EndorseError, connect

    endorsers = [msp_id for msp_id in consortium.msp_ids if msp_id not in without]
    try:
        with connect(home.organisation(organisation.name)) as gateway:
            contract = gateway.network(consortium.channel).contract(consortium.chaincode)
            try:
                contract.new_proposal("consortium:Init", endorsing_organizations=endorsers).endorse(
                    timeout=_PROBE_SECONDS
                )
            except EndorseError as error:
                if not any(code in str(error) for code in _OTHER_MEMBERS):
                    raise
                contract.new_proposal("consortium:Read", endorsing_organizations=endorsers).endorse(
                    timeout=_PROBE_SECONDS
                )
    except (FabricFLError, OSError) as error:
        return str(error)
    return ""


def endorse_for_guest(home: Home, consortium: Consortium, guest: Guest) -> str:
    """Test whether enough members endorse a guest's proposal through its operator; return "" or the error text."""
    from hlf.gateway import connect

    try:
        with connect(home.organisation(guest.name)) as gateway:
            contract = gateway.network(consortium.channel).contract(consortium.chaincode)
            contract.new_proposal("consortium:Read").endorse(timeout=_PROBE_SECONDS)
    except (FabricFLError, OSError) as error:
        return str(error)
    return ""


def probe(home: Home, plan: NetworkPlan) -> dict[str, str]:
    """Test endorsement through each local organisation's gateway; return its error, or "", by organisation."""
    if plan.guests:
        return {guest.name: endorse_for_guest(home, plan.consortium, guest) for guest in plan.guests}
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        answers = pool.map(
            lambda organisation: endorse_with_all(home, plan.consortium, organisation), plan.organisations
        )
        return {organisation.name: answer for organisation, answer in zip(plan.organisations, answers, strict=True)}


def committed_definition(home: Home, plan: NetworkPlan) -> tuple[int, dict[str, bool]]:
    """Return the chaincode definition's sequence number and its approvals; (0, {}) if no gateway answers."""
    from fabric_protos.peer.lifecycle import lifecycle_pb2

    from hlf.gateway import connect

    consortium = plan.consortium
    arguments = lifecycle_pb2.QueryChaincodeDefinitionArgs(name=consortium.chaincode).SerializeToString()
    for organisation in plan.organisations:
        try:
            with connect(home.organisation(organisation.name)) as gateway:
                contract = gateway.network(consortium.channel).contract("_lifecycle")
                answer = contract.evaluate_locally("QueryChaincodeDefinition", arguments)
        except (FabricFLError, OSError):
            continue
        definition = lifecycle_pb2.QueryChaincodeDefinitionResult.FromString(answer)
        return definition.sequence, dict(definition.approvals)
    return 0, {}


def _cannot_endorse(home: Home, plan: NetworkPlan) -> tuple[list[Organisation], list[str]]:
    """Return the members that have not approved the committed chaincode definition, and the MSP IDs of former ones.

    For the first definition, those on other machines are not returned: they are still starting, and must be awaited.
    """
    sequence, approvals = committed_definition(home, plan) if plan.here else (0, {})
    late = [each for each in plan.consortium.organisations if approvals.get(each.msp_id) is False]
    gone = [msp_id for msp_id in plan.consortium.msp_ids if approvals and msp_id not in approvals]
    return [each for each in late if sequence > 1 or each in plan.organisations], gone


def wait_until_ready(
    home: Home,
    plan: NetworkPlan,
    timeout_s: float,
    startup_error: Callable[[], str],
    notify: Callable[[str], None] = lambda _: None,
    *,
    without: Collection[str] = (),
) -> None:
    """Wait until the channel's members endorse a test proposal through each gateway on this machine.

    Members that have left, or have not yet approved the upgraded chaincode, are not asked to endorse.

    Args:
        home: The network's directory.
        plan: The network's settings, with all ports assigned.
        timeout_s: How long to wait, in seconds.
        startup_error: Function that returns an error message if one of the network's processes cannot start, and
            otherwise "". A message ends the wait.
        notify: Receives a message for each organisation that has yet to upgrade.
        without: MSP IDs of further members that are not asked to endorse.

    Raises:
        NotReadyError: A process cannot start, or endorsement through some gateway did not succeed in time. The message
            gives the reason.
    """
    deadline = time.monotonic() + timeout_s
    dead = ""
    late: list[Organisation] = []

    def problem_of(organisation: Organisation) -> str:
        late[:], gone = _cannot_endorse(home, plan)  # Another machine may commit an upgrade meanwhile.
        omitted = {*without, *gone, *(each.msp_id for each in late)}
        if plan.engine == "devnet" and organisation not in plan.organisations[:_AT_ONCE]:
            # One process serves all gateways, and the first ones already ask every member.
            omitted |= set(plan.consortium.msp_ids) - {organisation.msp_id}
        is_anyone_left = not omitted.issuperset(plan.consortium.msp_ids)
        return endorse_with_all(home, plan.consortium, organisation, omitted) if is_anyone_left else ""

    def wait(organisation: Organisation) -> str:
        """Retry a test proposal through one organisation's gateway; return "" once endorsed, or the last error."""
        nonlocal dead
        while problem := problem_of(organisation):
            dead = dead or startup_error()
            if dead or time.monotonic() > deadline:
                return f"{organisation.name}: {problem}"
            time.sleep(_PAUSE_SECONDS)
        return ""

    with ThreadPoolExecutor(_AT_ONCE) as pool:
        problems = [problem for problem in pool.map(wait, plan.organisations) if problem]
    if dead:
        raise NotReadyError(dead, remedy=f"Its full output is in {home.logs}.")
    if problems:
        raise NotReadyError(
            f"after {timeout_s:.0f} s not every gateway endorses. {'. '.join(problems)}",
            remedy=f"{home.command('network', 'logs')} shows the processes' messages. Run `up` again to wait longer.",
        )
    for organisation in (each for each in late if each not in plan.organisations):
        notify(
            f"{organisation.name} has yet to upgrade the contract. Its peers do not endorse until it has installed "
            "the channel's release of fabric-fl and run `fabric-fl network upgrade`."
        )


def wait_for_own_peers(home: Home, plan: NetworkPlan, startup_error: Callable[[], str]) -> None:
    """Wait as `wait_until_ready` does, but only for the members on this machine."""
    others = [each.msp_id for each in plan.consortium.organisations if each not in plan.organisations]
    wait_until_ready(home, plan, READY_SECONDS, startup_error, without=others)


def init_consortium(home: Home, plan: NetworkPlan) -> None:
    """Submit `consortium:Init` unless the ledger has a consortium. All endorsers must list the same members."""
    from hlf.gateway import CommitError, EndorseError, EvaluateError, connect

    deadline = time.monotonic() + _PROBE_SECONDS
    for organisation in plan.organisations[:1]:
        with connect(home.organisation(organisation.name)) as gateway:
            contract = gateway.network(plan.consortium.channel).contract(plan.consortium.chaincode)
            while True:
                with suppress(EvaluateError):  # If the read fails, `Init` creates the record or reports why.
                    contract.evaluate("consortium:Read")  # Any peer may answer: local ones may lack the contract.
                    return
                try:
                    contract.submit("consortium:Init")
                except (CommitError, EndorseError):  # Another machine may be writing it at the same moment.
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(_PAUSE_SECONDS)
                else:
                    return
