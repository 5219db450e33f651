"""Read the Prometheus metrics of a peer or orderer on this machine."""

from __future__ import annotations

import http.client
import re
import ssl
import urllib.request
from pathlib import Path

from fabric_fl.network.consortium import Address
from hlf.osutil import http_client

_SECONDS = 5.0


def channel_metrics(node: Path, operations: Address, channel: str) -> dict[str, float]:
    """Return a channel's metrics by name; none if the node does not answer.

    Args:
        node: The node's directory. Its own TLS certificate serves as the client's.
        operations: The address of its operations service.
        channel: The channel's name.
    """
    try:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False  # The certificate names the node's public host, and this service is on loopback.
        tls.load_verify_locations(node / "tls/ca.crt")
        tls.load_cert_chain(node / "tls/server.crt", node / "tls/server.key")
        with http_client.open_url(urllib.request.Request(f"https://{operations}/metrics"), _SECONDS, tls) as answer:
            text = answer.read().decode(errors="replace")
    except (OSError, http.client.HTTPException):
        return {}
    samples = re.findall(rf'^(\w+){{channel="{re.escape(channel)}"}} ([0-9][0-9.e+-]*)$', text, re.MULTILINE)
    return {name: float(value) for name, value in samples}
