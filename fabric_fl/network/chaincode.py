"""Define how each local organisation's chaincode server process is started."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping

from fabric_fl.network.plan import Plan
from fabric_fl.network.program import Program


def chaincode_programs(
    plan: Plan, registered_as: str, tls: Callable[[str], Mapping[str, str]] = lambda _: {}
) -> list[Program]:
    """Return the chaincode process of each local organisation, unless it is run externally.

    Args:
        plan: The network.
        registered_as: The id with which the processes register at the peers.
        tls: Returns the TLS settings of an organisation's process.
    """
    consortium = plan.consortium
    elsewhere = {external.organisation for external in plan.chaincodes if external.name == consortium.chaincode}
    return [
        Program(
            name=f"{consortium.chaincode}-{organisation.name}",
            command=(sys.executable, "-m", "fl_chaincode"),
            environment={
                "CHAINCODE_ID": registered_as,
                "CHAINCODE_SERVER_ADDRESS": str(organisation.chaincode),
                "FL_CONSORTIUM": ",".join(consortium.msp_ids),
                **tls(organisation.name),
            },
            listens={f"{organisation.name}.chaincode": organisation.chaincode},
        )
        for organisation in plan.organisations
        if organisation.name not in elsewhere
    ]
