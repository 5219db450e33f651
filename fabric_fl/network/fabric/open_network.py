"""Load the saved settings and node addresses of an existing Fabric network, and locate Fabric's programs."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.directory import Home
from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program
from fabric_fl.network.errors import EngineError
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.tools import Tools
from fabric_fl.network.fabric.topology import Topology, load_topology
from fabric_fl.network.plan import NetworkPlan, load


@dataclass(frozen=True)
class ExistingNetwork:
    """A Fabric network that was set up earlier: its directory, settings, file paths, nodes and command-line tools."""

    home: Home
    plan: NetworkPlan
    layout: FabricLayout
    topology: Topology
    tools: Tools


def open_network(home: str | Path, *needed: str) -> ExistingNetwork:
    """Load the plan and topology of the existing Fabric network in `home`, and locate Fabric's programs.

    Args:
        home: The network's directory.
        needed: Programs of Fabric's that the caller will run.

    Raises:
        NoNetworkError: There is no network in `home`.
        EngineError: Another engine runs it, or one of the programs is not found.
    """
    place = Home.at(home)
    plan = load(place)
    programs = {name: path for name in FABRIC_PROGRAMS if (path := find_program(name, os.environ, place))}
    if plan.engine != "fabric":
        raise EngineError(
            f"{place.root} is a network of {plan.engine}, which does not support this",
            remedy="`fabric-fl network up --engine fabric --home DIRECTORY` starts one of Hyperledger Fabric.",
        )
    if missing := [name for name in needed if name not in programs]:
        raise EngineError(
            f"{', '.join(missing)} not found on PATH or in FABRIC_BIN",
            remedy="Put the bin directory of Hyperledger Fabric on PATH or into FABRIC_BIN.",
        )
    layout = FabricLayout.of(place)
    return ExistingNetwork(place, plan, layout, load_topology(plan.consortium, layout), Tools(programs))
