"""Define how each local organisation's processes of the contract are started.

"Rules" are one version of the contract's source code. `Served` names the committed version (`current`) and any approved
`upgrade`. Each has a process, so that the peers can switch as soon as the upgrade is committed.
"""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.network.consortium import Address, Organisation
from fabric_fl.network.fabric import connections
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.rules import Rules, Served
from fabric_fl.network.fabric.topology import Topology, assign_ports
from fabric_fl.network.plan import NetworkPlan
from fabric_fl.network.program import Program
from hlf.osutil.http_client import is_loopback


@dataclass(frozen=True)
class ContractProcess:
    """A process that serves one version of the contract to one organisation's peers.

    Attributes:
        name: Its name in `status`, `logs` and `restart`.
        field: What its address is called in messages.
    """

    name: str
    organisation: str
    rules: Rules
    address: Address
    field: str

    def program(self, plan: NetworkPlan) -> Program:
        """Return the command and the environment that start the process."""
        return Program(
            name=self.name,
            command=self.rules.command,
            environment={
                "CHAINCODE_ID": self.rules.package.id,
                "CHAINCODE_SERVER_ADDRESS": str(self.address),
                "FL_CONSORTIUM": ",".join(plan.consortium.msp_ids),
                **connections.process_environment(self.organisation),
            },
            listens={self.field: self.address},
        )


def contract_processes(plan: NetworkPlan, layout: FabricLayout, served: Served) -> list[ContractProcess]:
    """Return the processes of the local organisations, except for those whose operator starts them separately."""
    chaincode = plan.consortium.chaincode
    elsewhere = {external.organisation for external in plan.chaincodes if external.name == chaincode}
    processes = []
    for organisation in plan.organisations:
        name, owner = f"{chaincode}-{organisation.name}", organisation.name
        if served.current is not None and owner not in elsewhere:
            # A contract of fabric-fl 0.3.0 or earlier (no `has_copy`) keeps its address: a change would restart it.
            address = loopback_address(organisation) if served.current.has_copy else organisation.chaincode
            processes.append(ContractProcess(name, owner, served.current, address, f"{owner}.chaincode"))
        if served.upgrade is not None and owner not in elsewhere:
            upgrade = f"{name}.upgrade"
            address = Address("localhost", assign_ports(layout, plan.consortium, upgrade)[upgrade])
            processes.append(ContractProcess(upgrade, owner, served.upgrade, address, upgrade))
    return processes


def write_connections(plan: NetworkPlan, topology: Topology, layout: FabricLayout, served: Served) -> None:
    """Tell the local peers where their chaincode processes listen, and with which keys they reach them."""
    for organisation in plan.organisations:
        connections.write_trusted(plan.consortium.chaincode, organisation.name, loopback_address(organisation), layout)
    for external in plan.chaincodes:
        connections.write_external(external.name, external.organisation, external.address, layout)
    for process in contract_processes(plan, layout, served):
        for peer in topology.peers_of(process.organisation):
            connections.redirect(peer, process.rules.package, process.address, layout)


def loopback_address(organisation: Organisation) -> Address:
    """Return where an organisation's contract listens. Only its peers call it, and they run on the same machine."""
    address = organisation.chaincode
    return address if is_loopback(address.host) else Address("localhost", address.port)
