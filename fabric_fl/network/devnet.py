"""Configure and launch devnet, the single-process stand-in for Hyperledger Fabric, as a network's ledger.

That process also executes the contract.
"""

from __future__ import annotations

import hashlib
import json
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

from fabric_fl.network.consortium import ORDERER_MSP_ID
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import EngineError
from fabric_fl.network.fabric.package import VERSION, package, refuse_downgrade
from fabric_fl.network.plan import NetworkPlan
from fabric_fl.network.program import Program
from fabric_fl.network.runner import Runner
from fl_chaincode.release import rules_digest, version_in
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import read_json

DEVNET = "devnet"
_CONFIG = "devnet.json"
_STATE = "devnet"
_IN_PROCESS_ADDRESS = (
    "inside:fl_chaincode.server:FLChaincode"  # in place of an address: devnet executes the contract itself
)
_POLICIES_NAMING_MEMBERS = ("all", "any")  # devnet expands these to a policy that lists every member
_NONE: Mapping[str, Definition] = MappingProxyType({})
_ROLES = "trainer,validator,coordinator,auditor,admin"


class DevnetEngine:
    """The engine that runs a network on devnet, the embedded ledger that emulates Fabric in one process."""

    name = "devnet"
    runtime = "native"

    def check(self, plan: NetworkPlan) -> None:
        """Raise `EngineError` if the planned network needs something that devnet lacks, such as several orderers."""
        if plan.here:
            raise EngineError(
                "devnet is one process for all organisations", remedy="Leave --org out, or choose --engine fabric."
            )
        if len(plan.consortium.ordering) > 1:
            raise EngineError(f"devnet has one orderer, and {len(plan.consortium.ordering)} are listed")
        for organisation in plan.consortium.organisations:
            if len(organisation.peers) > 1:
                raise EngineError(
                    f"devnet has one peer per organisation, and {organisation.name} lists {len(organisation.peers)}"
                )

    def programs(self, plan: NetworkPlan, home: Home) -> list[Program]:
        """Write devnet.json and return the devnet process."""
        config, defined = home.root / _CONFIG, _previous_definitions(plan, home)
        text = (
            json.dumps(render(plan, home, _contract_definition(plan, defined), defined), indent=2, sort_keys=True)
            + "\n"
        )
        write_atomically(config, text, mode=PRIVATE)
        # devnet executes the contract itself, so nobody listens where Fabric's peers would reach it
        listens = {k: v for k, v in plan.consortium.addresses().items() if not k.endswith(".chaincode")}
        # Earlier versions wrote plain "inside", which means the same. Hash that form, so that an upgrade does not
        # restart a running devnet and lose its in-memory ledger.
        known = text.replace(_IN_PROCESS_ADDRESS, "inside")
        program = Program(
            name=DEVNET,
            command=(sys.executable, "-m", "fabric_fl.devnet", config.name),
            # a changed configuration changes this digest, which makes supervisord restart the program
            environment={"DEVNET_CONFIG": hashlib.sha256(known.encode()).hexdigest()},
            listens=listens,
        )
        return [program]

    def bring_up(
        self,
        plan: NetworkPlan,
        home: Home,
        wanted: Sequence[Program],
        supervisor: Runner,
        notify: Callable[[str], None],
        *,
        upgrade: bool | None = None,
    ) -> None:
        """Start the processes in `wanted`. Devnet needs no other set-up, and always runs the installed contract."""
        supervisor.run(wanted)


@dataclass(frozen=True)
class Definition:
    """A chaincode as devnet defines it.

    Attributes:
        id: Package ID, which identifies the version of the contract's source code; "" if unknown.
        sequence: Sequence number of the definition.
        policy_changed: Whether the members in its endorsement policy have changed, which needs a new sequence.
    """

    id: str
    sequence: int
    policy_changed: bool = False


def _contract_definition(plan: NetworkPlan, known: Mapping[str, Definition]) -> Definition:
    """Return the package ID and sequence number under which devnet, the stand-in for Fabric, runs the chaincode.

    `known` has the previous start's definitions. The sequence number goes up by one if the chaincode's source code or
    endorsement policy has changed since then. A network with an in-memory ledger keeps its old definition.

    Raises:
        UpgradeError: A later release has run on this ledger.
    """
    installed, defined = package(plan.consortium.chaincode, rules_digest()), known.get(plan.consortium.chaincode)
    wanted = installed.id
    if defined is None:
        return Definition(wanted, 1)
    if plan.memory:  # an upgrade would restart devnet and lose the ledger
        return defined
    refuse_downgrade(version_in(defined.id), installed.version)
    # The ID is empty if some chaincode processes are external, because their source code is unknown.
    return Definition(wanted, defined.sequence + (defined.policy_changed or defined.id not in ("", wanted)))


def _previous_definitions(plan: NetworkPlan, home: Home) -> dict[str, Definition]:
    """Return the chaincode definitions, by name, that devnet.json recorded when devnet last started; {} if none."""

    def parse(config: Any) -> dict[str, Definition]:
        members = tuple(organisation["msp_id"] for organisation in config["organisations"])
        changed = plan.consortium.endorsement in _POLICIES_NAMING_MEMBERS and members != plan.consortium.msp_ids
        return {
            chaincode["name"]: Definition(chaincode.get("id", ""), chaincode["sequence"], changed)
            for chaincode in config["chaincodes"]
        }

    if not (plan.memory or (home.root / _STATE).exists()):
        return {}
    return read_json(home.root / _CONFIG, parse, missing={})


def render(
    plan: NetworkPlan, home: Home, chaincode: Definition, known: Mapping[str, Definition] = _NONE
) -> dict[str, Any]:
    """Return the contents of devnet.json, the configuration of the single process that stands in for Fabric.

    Args:
        plan: The network's settings.
        home: The network's directory.
        chaincode: The package ID and sequence number of the fabric-fl chaincode.
        known: The chaincode definitions with which devnet last started, by chaincode name.
    """
    consortium = plan.consortium
    (orderer,) = consortium.ordering
    return {
        "schema": 1,
        "channel": consortium.channel,
        "output": str(home.root),
        "state": None if plan.memory else str(home.root / _STATE),
        "orderer": {"msp_id": ORDERER_MSP_ID, "host": orderer.host, "port": orderer.port},
        "organisations": [
            {
                "name": organisation.name,
                "msp_id": organisation.msp_id,
                "host": organisation.peers[0].host,
                "peer_port": organisation.peers[0].port,
                "ca_port": organisation.ca.port,
            }
            for organisation in consortium.organisations
        ],
        "client_attributes": {"fl.roles": _ROLES},
        "endorsement": consortium.endorsement,
        "batch": consortium.to_json()["batch"],
        "execution": "organisation",
        "chaincodes": _chaincode_configs(plan, chaincode, known),
    }


def _chaincode_configs(plan: NetworkPlan, own: Definition, known: Mapping[str, Definition]) -> list[dict[str, Any]]:
    """Return devnet's configuration of each chaincode: the fabric-fl contract, and any external ones."""
    consortium = plan.consortium
    addresses = {
        consortium.chaincode: {organisation.msp_id: _IN_PROCESS_ADDRESS for organisation in consortium.organisations}
    }
    msp_ids = {organisation.name: organisation.msp_id for organisation in consortium.organisations}
    for external in plan.chaincodes:
        addresses.setdefault(external.name, {})[msp_ids[external.organisation]] = external.address
    # the package ID is known only if none of the chaincode's processes is external
    foreign = {external.name for external in plan.chaincodes}
    others = {name: each.sequence + each.policy_changed for name, each in known.items()}
    return [
        {"name": name, "version": VERSION, "addresses": by_organisation}
        | {"sequence": own.sequence if name == consortium.chaincode else others.get(name, 1)}
        | ({} if name in foreign else {"id": own.id})
        for name, by_organisation in addresses.items()
    ]
