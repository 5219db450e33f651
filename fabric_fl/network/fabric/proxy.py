"""Pass the shell's HTTPS proxy to Fabric's nodes and tools, for the members that cannot be reached directly."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

from fabric_fl.network.consortium import Address
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import Topology
from hlf.mspdir import write_private
from hlf.osutil.json_files import json_object, read_json
from hlf.osutil.tunnel import (
    EXEMPTION_VARIABLES,
    PROXY_VARIABLES,
    Route,
    configured_proxy,
    is_directly_reachable,
    route_to,
)

_MAX_PROBES = 16


def write_proxy_settings(
    topology: Topology, own: Topology, layout: FabricLayout, environ: Mapping[str, str] = os.environ
) -> None:
    """Choose the route to each node on another machine, and record the choice.

    The shell's proxy variables are remembered, so that a later command without them keeps the network connected. An
    empty `https_proxy` removes them. proxy.json keeps them under `shell`, each address's proxy or "" under `routes`,
    and the resulting variables for Fabric's programs under `nodes`.
    """
    shell = {name: environ[name] for name in (*PROXY_VARIABLES, *EXEMPTION_VARIABLES) if name in environ}
    before = _read(layout)
    if not shell.keys() & set(PROXY_VARIABLES):
        shell = before.get("shell", {})
    if not shell and not layout.proxy.exists():
        return
    remote = [str(node.address) for node in (*topology.peers, *topology.orderers) if node not in own.nodes]
    proxy, direct = configured_proxy(shell), remote
    if proxy.startswith("http://"):  # Fabric's programs support no other kind.
        with ThreadPoolExecutor(_MAX_PROBES) as pool:
            routes = dict(zip(remote, pool.map(lambda address: _route(address, shell), remote), strict=True))
        direct = [address for address in remote if _is_direct(address, routes, before.get("routes", {}))]
    exempt = [*direct, *(str(address) for node in own.nodes for address in (node.address, node.local))]
    nodes = {"HTTPS_PROXY": proxy, "NO_PROXY": ",".join(dict.fromkeys(exempt))} if direct != remote else {}
    chosen = {address: "" if address in direct else proxy for address in remote}
    write_private(layout.proxy, json.dumps({"shell": shell, "routes": chosen, "nodes": nodes}, indent=2).encode())


def _route(address: str, shell: Mapping[str, str]) -> Route:
    """Return the route to a node. A direct one comes first, because a proxy that inspects TLS breaks mutual TLS."""
    return Route(None) if is_directly_reachable(address) else route_to(address, shell)


def _is_direct(address: str, routes: Mapping[str, Route], before: Mapping[str, str]) -> bool:
    """Return whether to reach a node directly, given the probed `routes` and each address's earlier proxy, `before`.

    A route is uncertain if the node did not answer. The node then keeps any earlier proxy. Otherwise it is reached
    directly if all nodes that answered are; if none did, its guessed route decides.
    """
    if routes[address].is_certain:
        return routes[address].proxy is None
    others = [route.proxy is None for route in routes.values() if route.is_certain]
    if others:
        return all(others) and not before.get(address)
    return not before.get(address) and routes[address].proxy is None


def can_reach(address: Address, layout: FabricLayout) -> bool:
    """Return whether a server accepts a connection from this machine, directly or through the remembered proxy."""
    if is_directly_reachable(str(address)):
        return True
    route = route_to(str(address), _read(layout).get("shell", {}))
    return route.proxy is not None and route.is_certain


def proxy_environment(layout: FabricLayout) -> dict[str, str]:
    """Return the proxy variables for Fabric's programs; none if they reach all members directly."""
    return _read(layout).get("nodes", {})


def _read(layout: FabricLayout) -> dict[str, dict[str, str]]:
    return read_json(layout.proxy, json_object, missing={})
