"""The settings of `network up`, stored in network.json so that the next `up` starts the same network."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from operator import itemgetter
from typing import Any, Self

from fabric_fl.network.consortium import Address, Consortium, Guest, Organisation
from fabric_fl.network.directory import Home, shown
from fabric_fl.network.errors import NetworkChangedError, NetworkError, NoNetworkError
from hlf.osutil.atomic_write import READABLE
from hlf.osutil.json_files import read_json, write_json

_SCHEMA, _DEVNET_SCHEMA = 1, 2
"""The schemas of network.json, which have the same fields. The second is for a devnet that keeps its ledger.

Devnet runs the installed contract. Releases up to 0.4.0 do not check whether that is a downgrade, but reject schema 2.
"""


@dataclass(frozen=True)
class ExternalChaincode:
    """The address of an organisation's chaincode server that the operator starts separately from `network up`."""

    name: str
    organisation: str
    address: str


@dataclass(frozen=True)
class NetworkPlan:
    """A network's engine, consortium and options.

    Attributes:
        memory: Whether the ledger is kept only in memory.
        chaincodes: Chaincode processes that the network connects to but does not run.
        here: Names of the organisations that run on this machine; empty means all.
        runtime: native or docker.
        listen: For a port in consortium.yaml, the address on which its server listens instead, as behind NAT.
        former: Earlier addresses, oldest first, each with its field in consortium.yaml, such as "org1.blobs".
    """

    engine: str
    consortium: Consortium
    memory: bool = False
    chaincodes: tuple[ExternalChaincode, ...] = ()
    runtime: str = "native"
    here: tuple[str, ...] = ()
    listen: tuple[tuple[int, Address], ...] = ()
    former: tuple[tuple[str, str], ...] = ()

    @property
    def organisations(self) -> tuple[Organisation, ...]:
        """The member organisations whose nodes run on this machine."""
        return tuple(
            organisation
            for organisation in self.consortium.organisations
            if not self.here or organisation.name in self.here
        )

    @property
    def guests(self) -> tuple[Guest, ...]:
        """The guests, members that use another member's peers, whose jobs run on this machine."""
        return tuple(guest for guest in self.consortium.guests if guest.name in self.here)

    @property
    def members(self) -> tuple[Organisation | Guest, ...]:
        """The organisations and guests that have their profile on this machine."""
        return (*self.organisations, *self.guests)

    def former_of(self, field: str | None) -> tuple[str, ...]:
        """Return the earlier values of a field of consortium.yaml, oldest first."""
        return tuple(address for name, address in self.former if name == field)

    def to_json(self) -> dict[str, Any]:
        """Return the network's settings (engine, consortium and options) as a dictionary that can be stored as JSON."""
        record = dataclasses.asdict(self) | {"consortium": self.consortium.to_json()}
        return {name: value for name, value in record.items() if value or name not in ("listen", "former")}

    @classmethod
    def from_json(cls, record: dict[str, Any]) -> Self:
        """Build a network's settings (engine, consortium and options) from the dictionary that `to_json` returns."""
        return cls(
            engine=record["engine"],
            consortium=Consortium.from_json(record["consortium"]),
            memory=record["memory"],
            chaincodes=tuple(ExternalChaincode(**chaincode) for chaincode in record["chaincodes"]),
            here=tuple(record.get("here", ())),  # Earlier releases did not write this field or the next ones.
            runtime=record.get("runtime", "native"),
            listen=tuple((port, Address(**address)) for port, address in record.get("listen", ())),
            former=tuple((name, address) for name, address in record.get("former", ())),
        )


def resolve_ports(home: Home, requested: NetworkPlan) -> NetworkPlan:
    """Return the requested network settings with a number for every port, reusing the ports of earlier starts.

    If the network exists already, the request may change only what `_can_become` allows. Organisations that
    `save_without` has removed stay out.

    Raises:
        NetworkChangedError: `home` holds a network that cannot be changed into `requested`.
    """
    if not home.record.exists():
        return dataclasses.replace(requested, consortium=requested.consortium.resolved())
    known, plan = _read_stored_plans(home)
    if not _can_become(known, requested):
        difference = "; ".join(_differences(known, requested))
        raise NetworkChangedError(
            f"{shown(home.root)} holds another network: {difference}",
            remedy=_changed_network_remedy(home, known, requested),
        )
    decided = {organisation.name: organisation for organisation in plan.consortium.organisations}
    dismissed = {organisation.name for organisation in known.consortium.organisations} - decided.keys()
    consortium = dataclasses.replace(
        requested.consortium,
        orderers=requested.consortium.orderers if known.here else plan.consortium.orderers,
        fabric=requested.consortium.fabric or plan.consortium.fabric,
        organisations=tuple(
            _adopted(decided[organisation.name], organisation, can_move=bool(known.here))
            if organisation.name in decided
            else organisation
            for organisation in requested.consortium.organisations
            if organisation.name not in dismissed
        ),
    )
    before, now = _published(plan.consortium), _published(consortium := consortium.resolved())
    moved = [(field, address) for field, address in before.items() if now.get(field, address) != address]
    former = [each for each in dict.fromkeys((*plan.former, *moved)) if now.get(each[0], each[1]) != each[1]]
    return dataclasses.replace(requested, consortium=consortium, former=tuple(former))


def _published(consortium: Consortium) -> dict[str, str]:
    """Return all addresses of a consortium by their field. A store without an address has ""."""
    stores = {f"{member.name}.blobs": member.blobs or "" for member in consortium.members}
    return {field: str(address) for field, address in consortium.addresses().items()} | stores


def _can_become(known: NetworkPlan, requested: NetworkPlan) -> bool:
    """Return whether an existing network with the settings `known` can be changed to the `requested` settings.

    The allowed changes are another Fabric version, additional peers, other stores, other listening addresses, and these
    changes of membership. A network that spans several machines may change its hosts, its ports and its members'
    orderers, gain members, and lose those that run on other machines. Devnet, the built-in stand-in for Fabric, may
    gain members if it keeps its ledger on disk.
    """
    before = {organisation.name: organisation for organisation in known.consortium.organisations}
    now = {organisation.name: organisation for organisation in requested.consortium.organisations}
    can_add = known.here or (known.engine == "devnet" and not known.memory)  # a restart would lose an in-memory ledger
    added, removed = now.keys() - before.keys(), before.keys() - now.keys()
    if (added and not can_add) or (removed and not known.here) or removed & set(known.here):
        return False
    orderers, can_move = requested.consortium.orderers, bool(known.here)
    # Apply every allowed change to `known`, and drop new members from `requested`: the two must then be equal.
    grown = dataclasses.replace(
        known.consortium,
        fabric=requested.consortium.fabric,
        guests=requested.consortium.guests,
        orderers=orderers
        if can_move and len(orderers) == len(known.consortium.orderers)
        else known.consortium.orderers,
        organisations=tuple(_adopted(before[name], now[name], can_move=can_move) for name in before if name in now),
    )
    common = dataclasses.replace(
        requested.consortium, organisations=tuple(organisation for name, organisation in now.items() if name in before)
    )
    chaincodes = tuple(chaincode for chaincode in requested.chaincodes if chaincode.organisation in before)
    return dataclasses.replace(known, consortium=grown, listen=requested.listen) == dataclasses.replace(
        requested, consortium=common, chaincodes=chaincodes
    )


def _adopted(organisation: Organisation, wanted: Organisation, *, can_move: bool) -> Organisation:
    """Return an organisation with the changes of `wanted` that it can adopt: store, added peers, orderers and moves."""
    if can_move and len(wanted.peers) >= len(organisation.peers):
        return dataclasses.replace(wanted, msp_id=organisation.msp_id)
    peers = organisation.peers + wanted.peers[len(organisation.peers) :]
    return dataclasses.replace(organisation, peers=peers, blobs=wanted.blobs)


def save(home: Home, requested: NetworkPlan, plan: NetworkPlan) -> None:
    """Save a network's settings in network.json, unless the file has them already.

    `requested` has the settings as the operator gave them, and `plan` the same settings with all ports assigned.
    """
    schema = _DEVNET_SCHEMA if plan.engine == "devnet" and not plan.memory else _SCHEMA
    is_same = home.record.exists() and _read_stored_plans(home) == (requested, plan)
    if is_same and read_json(home.record, itemgetter("schema")) == schema:
        return
    record = {"schema": schema, "asked": requested.to_json(), "plan": plan.to_json()}
    write_json(home.record, record, mode=READABLE, indent=2, sort_keys=True)


def save_without(home: Home, msp_id: str) -> None:
    """Record that a network in one folder no longer runs a dismissed member.

    The requested settings keep it, so that the command or program which has started the network can start it again.
    """
    requested, plan = _read_stored_plans(home)
    remaining = tuple(each for each in plan.consortium.organisations if each.msp_id != msp_id)
    consortium = dataclasses.replace(plan.consortium, organisations=remaining)
    save(home, requested, dataclasses.replace(plan, consortium=consortium))


def load(home: Home) -> NetworkPlan:
    """Return the saved settings of the network in the directory `home`: engine, organisations, ports and options.

    Raises:
        NoNetworkError: There is no network in `home`.
    """
    if not home.record.exists():
        raise NoNetworkError(
            f"there is no network in {home.root}",
            remedy=f"Start one with {home.command('network', 'up')}, or pass its folder with --home.",
        )
    return _read_stored_plans(home)[1]


def load_requested(home: Home) -> NetworkPlan:
    """Return the network settings that the last `network up` requested, before free ports were assigned.

    Raises:
        NoNetworkError: There is no network in `home`.
    """
    load(home)
    return _read_stored_plans(home)[0]


def _read_stored_plans(home: Home) -> tuple[NetworkPlan, NetworkPlan]:
    """Read a network's settings from network.json: as the operator requested them, and with all ports assigned."""

    def parse(record: Any) -> tuple[NetworkPlan, NetworkPlan]:
        if record["schema"] not in (_SCHEMA, _DEVNET_SCHEMA):
            known = f"this version reads {_SCHEMA} and {_DEVNET_SCHEMA}"
            raise NetworkError(f"{home.record} has schema {record['schema']}; {known}", remedy="Upgrade fabric-fl.")
        return NetworkPlan.from_json(record["asked"]), NetworkPlan.from_json(record["plan"])

    remedy = "Restore this file from a backup. Keep the rest of the directory: it holds the keys and the ledger."
    return read_json(home.record, parse, error=NetworkError, remedy=remedy)


def _differences(known: NetworkPlan, requested: NetworkPlan) -> Iterator[str]:
    """Yield a phrase for each setting in which the existing network, `known`, differs from the `requested` one.

    The phrases, such as "org3 (Org3MSP) is new", go into an error message. Fabric's version is not compared.
    """
    before, now = known.consortium, requested.consortium
    members = {organisation.name: organisation for organisation in before.organisations}
    wanted = {organisation.name: organisation for organisation in now.organisations}
    for name, member in wanted.items():
        if name not in members:
            yield f"{name} ({member.msp_id}) is new"
    for name, member in members.items():
        if name not in wanted:
            yield f"{name} ({member.msp_id}) is missing"
        else:
            yield from _describe_changed_settings(
                f"{name}.", vars(member), vars(wanted[name]) | {"blobs": member.blobs}
            )
    yield from _describe_changed_settings(
        "",
        vars(before),
        vars(now) | {"organisations": before.organisations, "fabric": before.fabric, "guests": before.guests},
    )
    yield from _describe_changed_settings(
        "", vars(known), vars(requested) | {"consortium": before, "listen": known.listen}
    )


def _describe_changed_settings(of: str, before: Mapping[str, object], now: Mapping[str, object]) -> Iterator[str]:
    for name, value in before.items():
        if value != now[name]:
            yield f"{of}{name} was {_format_value(value)}, now {_format_value(now[name])}"


def _format_value(value: object) -> str:
    """Format a network setting's value for a message: a tuple or data class as a comma-separated list."""
    if isinstance(value, tuple):
        return ", ".join(map(str, value)) or "empty"
    if dataclasses.is_dataclass(value) and not isinstance(value, Address):
        return ", ".join(f"{name} {part}" for name, part in vars(value).items())
    return str(value)


def _changed_network_remedy(home: Home, known: NetworkPlan, requested: NetworkPlan) -> str:
    undo = "A network keeps the members and settings of its first `up`. Undo the change"
    if known.here:  # The directory holds a company's CA and keys, which the channel's other members rely on.
        return f"{undo}, then run {home.command('network', 'up')}."
    second = Home(home.root.with_name(f"{home.root.name}-2"))
    engine = () if requested.engine == known.engine else ("--engine", requested.engine)
    start = second.command("network", "up", *engine)
    if requested.runtime == "docker":
        start = start.replace("`", "`FABRIC_RUNTIME=docker ", 1)
    remedy = f"{undo}, or start a second network with {start}."
    if known.engine == "devnet":
        wipe = home.command("network", "down", "--wipe")
        remedy += f" If the old one was only a trial, {wipe} permanently deletes its ledger, keys and models."
    return remedy
