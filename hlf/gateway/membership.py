"""Detect that an organisation was removed from a channel, by asking the other organisations' peers.

A removed organisation's own peer receives no more blocks, not even the one that removes it, and keeps answering from
the blocks that it has.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from hlf.gateway.errors import GatewayError
from hlf.gateway.peer import query_first_peer
from hlf.profile import ConnectionProfile, Endpoint

_MAX_PARALLEL_QUERIES = 16


def is_dismissed(profile: ConnectionProfile, channel: str) -> bool:
    """Return whether the client's organisation has been removed from the channel, according to the other members.

    Each other organisation in the connection profile is asked for the channel's configuration. The result
    is True if more than half of them refuse because they do not recognise the client's organisation.
    """

    def refuses(peers: tuple[Endpoint, ...]) -> bool:
        try:
            query_first_peer(peers, profile.identity, channel, "cscc", "GetChannelConfig", channel)
        except GatewayError as error:
            return error.refuses_organisation
        return False

    others = [peers for msp_id, peers in profile.organisations.items() if peers and msp_id != profile.msp_id]
    with ThreadPoolExecutor(_MAX_PARALLEL_QUERIES) as pool:
        return 2 * sum(pool.map(refuses, others)) > len(others)
