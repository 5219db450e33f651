"""Read the Prometheus metrics of a peer or orderer on this machine."""

from __future__ import annotations

import http.client
import re
import urllib.request

from fabric_fl.network.consortium import Address
from hlf.osutil import http_client

_SECONDS = 5.0


def channel_metrics(operations: Address, channel: str) -> dict[str, float]:
    """Return a channel's metrics, by name, from a node's operations address; none if the node does not answer."""
    try:
        with http_client.open_url(urllib.request.Request(f"http://{operations}/metrics"), _SECONDS) as answer:
            text = answer.read().decode(errors="replace")
    except (OSError, http.client.HTTPException):
        return {}
    samples = re.findall(rf'^(\w+){{channel="{re.escape(channel)}"}} ([0-9][0-9.e+-]*)$', text, re.MULTILINE)
    return {name: float(value) for name, value in samples}
