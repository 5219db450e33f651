"""Guard against server-side request forgery (SSRF): check the addresses that a newcomer asks members to call."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

from fabric_fl.blobs.drivers import driver_of
from fabric_fl.network.consortium import Guest, Organisation
from fabric_fl.network.errors import InvitationError

Lookup = Callable[[str], Iterable[str]]
"""Returns the IP addresses of a host name; none where it is not known."""


@dataclass(frozen=True)
class NewcomerAddress:
    """An address that the members' programs will call.

    Attributes:
        what: Kind of service: "peer" or "blobs".
        address: As the newcomer has written it.
        inside: Whether it is a loopback or private address.
        is_unknown: Whether its host name does not resolve, so that it could later resolve to a private address.
    """

    what: str
    address: str
    inside: bool
    is_unknown: bool = False


def addresses_of(host: str) -> list[str]:
    """Return the IP addresses of a host name, as this machine knows them."""
    try:
        return [str(address[0]) for *_, address in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    except (OSError, UnicodeError):
        return []


def newcomer_addresses(newcomer: Organisation | Guest, lookup: Lookup = addresses_of) -> list[NewcomerAddress]:
    """Return a joining organisation's peer and blob store addresses, each classified as private or public.

    Raises:
        InvitationError: Its blob URL has a scheme that is not allowed, or is plain HTTP on a public host.
    """
    peers = () if isinstance(newcomer, Guest) else newcomer.peers
    listed = [_classify_address("peer", str(peer), peer.host, lookup) for peer in peers]
    return listed + list(_blob_store_addresses(newcomer.blobs, lookup) if newcomer.blobs else ())


def reject_private_addresses(newcomer: Organisation | Guest, lookup: Lookup = addresses_of) -> None:
    """Reject a newcomer whose addresses are loopback, private or unresolvable.

    Raises:
        InvitationError: The newcomer has such addresses. The message lists them.
    """
    addresses = newcomer_addresses(newcomer, lookup)
    if inside := [f"{each.what} {each.address}" for each in addresses if each.inside]:
        raise InvitationError(
            f"{newcomer.name} names addresses in your own network: {', '.join(inside)}",
            remedy="Ask by phone whether these addresses are correct, for example because all members use one private "
            "network. If so, repeat the command with --inside.",
        )
    if unknown := [f"{each.what} {each.address}" for each in addresses if each.is_unknown]:
        raise InvitationError(
            f"{newcomer.name} names hosts that this computer cannot find, and that could later lead into your own "
            f"network: {', '.join(unknown)}",
            remedy="Ask the newcomer to publish these names first. Or repeat the command with --inside.",
        )


def is_private(members: Iterable[Organisation], lookup: Lookup = addresses_of) -> bool:
    """Return whether any of these organisations has a peer at a loopback or private IP address."""
    return any(_classify_address("peer", "", peer.host, lookup).inside for member in members for peer in member.peers)


def _blob_store_addresses(url: str, lookup: Lookup) -> Iterator[NewcomerAddress]:
    """Validate a newcomer's blob store URL, and return its addresses, classified as private or public."""
    parts = urlsplit(url)
    if "::" in url or not (parts.scheme in ("http", "https") or driver_of(url)):
        raise InvitationError(
            f"its blobs would be read from {url}", remedy="Ask for an address that begins with https://, or a bucket."
        )
    is_web = parts.scheme in ("http", "https")
    store = (
        _classify_address("blobs", url, parts.hostname or "", lookup)
        if is_web
        else NewcomerAddress("blobs", url, inside=False)
    )
    if parts.scheme == "http" and not store.inside:
        raise InvitationError(
            f"its blobs would be read from {url}, where anyone on the way can change them",
            remedy="Ask for an address that begins with https://.",
        )
    yield store


def _classify_address(what: str, address: str, host: str, lookup: Lookup) -> NewcomerAddress:
    """Resolve a host, and record whether it is loopback or private, or cannot be resolved."""
    ip_addresses = [host] if _is_ip_address(host) else list(lookup(host))
    is_local = host.lower() == "localhost"
    inside = is_local or any(not ipaddress.ip_address(each.split("%")[0]).is_global for each in ip_addresses)
    return NewcomerAddress(what, address, inside, is_unknown=not ip_addresses and not is_local)


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
