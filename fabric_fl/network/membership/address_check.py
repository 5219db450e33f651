"""What an organisation that nobody knows yet may choose: each member's programs will call its addresses."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

from fabric_fl.blobs.drivers import driver_of
from fabric_fl.network.consortium import Organisation
from fabric_fl.network.errors import InvitationError

Lookup = Callable[[str], Iterable[str]]
"""Returns the IP addresses of a host name; none where it is not known."""


@dataclass(frozen=True)
class Called:
    """An address that the members' programs will call.

    Attributes:
        what: What is there.
        address: As the newcomer has written it.
        inside: Whether it lies on the caller's own machine, or in its own network.
        is_unknown: Whether its host name leads nowhere today, so that it could lead inside tomorrow.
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


def called(newcomer: Organisation, lookup: Lookup = addresses_of) -> list[Called]:
    """Return every address of a newcomer's that others call.

    Raises:
        InvitationError: Its blobs lie where no newcomer may send others to.
    """
    listed = [_called("peer", str(peer), peer.host, lookup) for peer in newcomer.peers]
    return listed + list(_store(newcomer.blobs, lookup) if newcomer.blobs else ())


def refuse_inside(newcomer: Organisation, lookup: Lookup = addresses_of) -> None:
    """Refuse addresses of one's own machine and network, which a stranger could so reach through the members.

    Raises:
        InvitationError: It names them.
    """
    addresses = called(newcomer, lookup)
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
    """Return whether any of these members is already called at an address in one's own network."""
    return any(_called("peer", "", peer.host, lookup).inside for member in members for peer in member.peers)


def _store(url: str, lookup: Lookup) -> Iterator[Called]:
    parts = urlsplit(url)
    if "::" in url or not (parts.scheme in ("http", "https") or driver_of(url)):
        raise InvitationError(
            f"its blobs would be read from {url}", remedy="Ask for an address that begins with https://, or a bucket."
        )
    is_web = parts.scheme in ("http", "https")
    store = _called("blobs", url, parts.hostname or "", lookup) if is_web else Called("blobs", url, inside=False)
    if parts.scheme == "http" and not store.inside:
        raise InvitationError(
            f"its blobs would be read from {url}, where anyone on the way can change them",
            remedy="Ask for an address that begins with https://.",
        )
    yield store


def _called(what: str, address: str, host: str, lookup: Lookup) -> Called:
    numbers = [host] if _is_number(host) else list(lookup(host))
    is_local = host.lower() == "localhost"
    inside = is_local or any(not ipaddress.ip_address(each.split("%")[0]).is_global for each in numbers)
    return Called(what, address, inside, is_unknown=not numbers and not is_local)


def _is_number(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
