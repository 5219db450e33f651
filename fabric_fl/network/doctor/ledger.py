"""Health checks of a running network: block heights, Raft quorum, chaincode approvals, clocks and endorsement."""

from __future__ import annotations

import datetime
import email.utils
import http.client
import re
import ssl
import urllib.error
import urllib.request
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from fabric_protos.common import ledger_pb2

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.store_access import Location, StoreAccess
from fabric_fl.network.consortium import Organisation
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.doctor.stores import NO_BLOB
from fabric_fl.network.fabric.configupdate import guests_of
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.metrics import channel_metrics
from fabric_fl.network.fabric.topology import load_topology
from fabric_fl.network.plan import NetworkPlan
from fabric_fl.network.readiness import committed_definition
from hlf.gateway.announcements import NO_MAJORITY
from hlf.gateway.peer import channel_config, query_peer
from hlf.osutil import http_client
from hlf.profile import ConnectionProfile

_SKEW_SECONDS = 60.0  # Fabric rejects requests only at a skew of 15 minutes.
_MAX_LAG_BLOCKS = 10
_UNKNOWN_MEMBERS = re.compile(r"failed to find any endorsing peers for org\(s\): ([\w., -]+)")
_NEXT_BLOCK = "The next block corrects this, and a job or command that cannot write causes one automatically."


def check_heights(heights: Mapping[str, int]) -> list[Finding]:
    """Find peers that lag more than 10 blocks behind the longest chain, given the block heights by peer name."""
    top = max(heights.values(), default=0)
    return [
        Finding(
            f"the peer {name} is at height {height}, others are at {top}",
            "Wait a little; if it stays behind, its log says why it does not get blocks from the orderers.",
        )
        for name, height in heights.items()
        if top - height > _MAX_LAG_BLOCKS
    ]


def check_approvals(approvals: Mapping[str, bool], chaincode: str) -> list[Finding]:
    """Return a finding for each organisation that has not approved the committed chaincode definition."""
    return [
        Finding(
            f"{msp_id} has not approved the definition of the chaincode {chaincode}: its peers do not endorse",
            "Its administrator installs the channel's release of fabric-fl, and runs `fabric-fl network upgrade`.",
        )
        for msp_id, approved in approvals.items()
        if not approved
    ]


def check_endorsement(
    problems: Mapping[str, str],
    home: Home | None = None,
    others: Sequence[Organisation] = (),
    answering: Collection[str] = (),
    local: Sequence[Organisation] = (),
) -> list[Finding]:
    """Return a diagnostic finding, with advice, for each organisation whose gateway failed the endorsement test.

    In the test, all members are asked to endorse a proposal that is sent through that gateway.

    Args:
        problems: The test's error message for each organisation; "" if the test passed.
        home: The network's directory; .network by default.
        others: The organisations on other machines that have approved the chaincode. Any that an error message names
            get specific advice.
        answering: The names of the peers that respond to a direct request, which the advice takes into account.
        local: The organisations on this machine that have approved the chaincode.
    """
    place = home or Home.at(".network")
    status, up = place.command("network", "status"), place.command("network", "up")
    absent = [each for each in (*local, *others) if f"peer0-{each.name}" not in answering]
    running = [each for each in (*local, *others) if each not in absent]

    def finding(name: str, problem: str) -> Finding:
        named = [other for other in others if re.search(rf"\b{re.escape(other.msp_id)}\b", problem)]
        start = f"{status} shows which process is missing, {up} starts it."
        unknown = [each for each in running if each.msp_id in _unknown_members(problem) and each.name != name]
        if absent and unknown:
            remedies = (_remedy_for(each, answering) if each in others else start for each in absent)
            return Finding(
                f"the gateway of {name} does not know the running {_first_peers(unknown)}, probably because it was "
                f"restarted without {_first_peers(absent)}",
                " ".join((_NEXT_BLOCK, *dict.fromkeys(remedies))),
            )
        remedy = " ".join(_remedy_for(other, answering) for other in named) or start
        return Finding(f"through the gateway of {name} not every organisation endorses: {problem}", remedy)

    return [finding(name, problem) for name, problem in problems.items() if problem]


def with_restart_hint(remedy: str, problem: str) -> str:
    """Return the remedy for a failed endorsement, with a further cause if the gateway knows too few peers."""
    if NO_MAJORITY not in problem:
        return remedy
    cause = "If enough peers run, the one that you use was probably restarted while another member's was off."
    return f"{remedy} {cause} {_NEXT_BLOCK}"


def _unknown_members(problem: str) -> list[str]:
    """Return the MSP IDs of the members of which a gateway's error says that it knows no peer."""
    found = _UNKNOWN_MEMBERS.search(problem)
    return [word.strip(",.") for word in found[1].split()] if found else []


def _first_peers(organisations: Sequence[Organisation]) -> str:
    return ", ".join(f"peer0-{each.name}" for each in organisations)


def _remedy_for(other: Organisation, answering: Collection[str]) -> str:
    peer, doctor = f"peer0-{other.name}", f"ask {other.name} to run `fabric-fl doctor`"
    if peer not in answering:
        return f"{peer} does not answer: check the connection to {other.peers[0]}, and {doctor}."
    # Fabric's gossip ignores a peer whose start time is earlier than the one that it has seen before.
    return (
        f"{peer} answers, but does not endorse: {doctor}. If its clock was set back, "
        f"it must wait as long as the clock was ahead, and then restart {peer}."
    )


def check_raft_quorum(metrics: Mapping[str, Mapping[str, float]], home: Home) -> list[Finding]:
    """Find Raft orderers that have no leader or report inactive nodes, given their Prometheus metrics by name."""
    findings = []
    for name, values in metrics.items():
        active, size = (int(values.get(f"consensus_etcdraft_{what}", 0)) for what in ("active_nodes", "cluster_size"))
        if active < size:
            problem = (
                f"{name} reports that only {active} of {size} orderers are active"
                if active
                else f"{name} has no leader, so it accepts no transactions"
            )
            logs = home.command("network", "logs", name)
            remedy = f"{logs} shows which orderers it cannot reach. Check that they run, and the connections to them."
            findings.append(Finding(problem, remedy))
    return findings


def check_clocks(clocks: Mapping[str, datetime.datetime], now: datetime.datetime) -> list[Finding]:
    """Find servers whose clock differs from this machine's by more than a minute."""
    return [
        Finding(
            f"the clock of {name} is {abs((clock - now).total_seconds()):.0f} s apart from this machine's",
            "Synchronise both with NTP: Fabric rejects requests whose time is off by 15 minutes, and certificates "
            "that are not yet valid.",
        )
        for name, clock in clocks.items()
        if abs((clock - now).total_seconds()) > _SKEW_SECONDS
    ]


def heights(home: Home, plan: NetworkPlan) -> dict[str, int]:
    """Return the block height of every peer of the channel that responds, by name."""
    channel = plan.consortium.channel
    known: dict[str, int] = {}
    for organisation in plan.organisations:
        try:
            profile = ConnectionProfile.load(home.organisation(organisation.name))
            missing = [peer for peer in profile.channel_peers if peer.name not in known]
            identity = profile.identity
        except (FabricFLError, OSError):
            continue  # other checks find a missing profile, and a peer that does not answer
        for peer in missing:
            with suppress(FabricFLError, OSError):
                answer = query_peer(peer, identity, channel, "qscc", "GetChainInfo", channel)
                known[peer.name] = ledger_pb2.BlockchainInfo.FromString(answer).height
    return known


def approvals(home: Home, plan: NetworkPlan) -> dict[str, bool]:
    """Return, by MSP ID, whether each member with peers has approved the committed chaincode definition."""
    approved, guests = committed_definition(home, plan)[1], []
    if plan.here and not all(approved.values()):
        with suppress(FabricFLError):
            guests = guests_of(
                channel_config(ConnectionProfile.load(home.organisation(plan.organisations[0].name))).config
            )
    return {msp_id: has_approved for msp_id, has_approved in approved.items() if msp_id not in guests}


def orderers(home: Home, plan: NetworkPlan) -> dict[str, dict[str, float]]:
    """Return the metrics of each of Fabric's orderers on this machine."""
    topology = load_topology(plan.consortium, FabricLayout.of(home))
    own = topology.part(plan.here) if plan.here else topology
    folder_of, channel = FabricLayout.of(home).node, plan.consortium.channel
    return {each.name: channel_metrics(folder_of(each.name), each.operations, channel) for each in own.orderers}


def clocks(home: Home, plan: NetworkPlan) -> dict[str, datetime.datetime]:
    """Return the time that each server's clock shows, by server name, in order to detect clock skew.

    The servers are the Fabric CAs on this machine, and the web servers from which other members serve their blobs.
    Servers that do not answer are omitted.
    """
    servers: dict[str, tuple[str, ssl.SSLContext | None]] = {}
    access = None
    with suppress(FabricFLError, OSError, IndexError):  # Other checks find a missing profile.
        access = StoreAccess(ConnectionProfile.load(home.organisation(plan.members[0].name)).participant)
    for organisation in plan.consortium.organisations:
        if organisation in plan.organisations:
            with suppress(FabricFLError, OSError):
                authority = ConnectionProfile.load(home.organisation(organisation.name)).authority
                context = ssl.create_default_context(cadata=(authority.tls_ca_certs or b"").decode())
                servers[f"{organisation.name}'s CA"] = f"{authority.url}/cainfo", context
        else:
            store = (
                access.locate(organisation.msp_id, organisation.blobs)
                if access
                else Location(organisation.msp_id, organisation.blobs or "")
            )
            if store is not None and store.url.startswith(("http://", "https://")):
                url = f"{store.url.rstrip('/')}/{NO_BLOB}"
                servers[f"{organisation.name}'s blob server"] = url, access.tls(store) if access else None
    with ThreadPoolExecutor(max(1, len(servers))) as pool:
        leads = dict(zip(servers, pool.map(lambda server: _clock_offset(*server), servers.values()), strict=True))
    now = datetime.datetime.now(datetime.UTC)
    return {name: now + lead for name, lead in leads.items() if lead is not None}


def _clock_offset(url: str, context: ssl.SSLContext | None) -> datetime.timedelta | None:
    """Return how far a web server's clock is ahead of this machine's; None if the server does not report its time."""
    try:
        try:
            answer = http_client.open_url(urllib.request.Request(url), 5, context)  # noqa: S310 -- http or https
        except urllib.error.HTTPError as error:  # an error page has a date, too
            answer = error
        with answer:
            return email.utils.parsedate_to_datetime(answer.headers.get("Date")) - datetime.datetime.now(datetime.UTC)
    except (OSError, http.client.HTTPException, ValueError, TypeError):
        return None
