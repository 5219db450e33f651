"""Define how each local organisation's chaincode server process is started."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping

from fabric_fl.network.plan import Plan
from fabric_fl.network.program import Program


def chaincode_programs(
    plan: Plan, registered_as: str, tls: Callable[[str], Mapping[str, str]] = lambda _: {}
) -> list[Program]:
    """Return the command and environment that start the fabric-fl chaincode server of each local organisation.

    Organisations whose operator starts that server separately are omitted.

    Args:
        plan: The network's settings.
        registered_as: The chaincode package ID, which each server gets as CHAINCODE_ID.
        tls: Function that returns the TLS environment variables for an organisation's server, given its name.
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
