"""Data classes for consortium.yaml: organisations, addresses and channel settings, which configure every engine."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Self, TypeVar

from hlf.osutil.ports import free_ports

ORDERER_MSP_ID = "OrdererMSP"
ORDERER_PORT = 7050
INVITATION_DAYS = 14
"""How long an invitation is valid by default."""
GUEST_QUOTA_GB = 50
CHAINCODE_NAME = r"[A-Za-z0-9]+([-_][A-Za-z0-9]+)*"
_LABEL = r"[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
HOST_AND_PORT = rf"(?=[^:]{{1,253}}:){_LABEL}(\.{_LABEL})*:(0|[1-9][0-9]{{0,4}})"


def address_rule(text: str) -> str:
    """Explain why an address is invalid if its host has an underscore or is IPv6; otherwise return ""."""
    host = text.rpartition(":")[0]
    if "_" in host:
        return (
            "a host name has no underscore, and certificates are made for host names: write a name with a hyphen; in "
            "Docker Compose give the container one with `hostname:` or a network's `aliases:`"
        )
    if text.count(":") > 1:
        return "an IPv6 address is not allowed here: write a host name that leads to it"
    return ""


@dataclass(frozen=True)
class Address:
    """The host and TCP port of a server."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse "host:port". Raises `ValueError` if the port is not a number."""
        host, _, port = text.rpartition(":")
        return cls(host, int(port))

    @property
    def is_valid(self) -> bool:
        """Whether it has a well-formed host name and a port from 1 to 65535, so that other machines can use it."""
        return re.fullmatch(HOST_AND_PORT, str(self)) is not None and 0 < self.port < 2**16


@dataclass(frozen=True)
class Organisation:
    """A member: its peers (the first is its gateway), its CA and its chaincode process.

    Attributes:
        orderers: Orderers that it runs; empty if a separate organisation runs all orderers.
        blobs: URL from which other members read its blobs; None if they share a file system, or `up` chooses one.
    """

    name: str
    msp_id: str
    peers: tuple[Address, ...]
    ca: Address
    chaincode: Address
    orderers: tuple[Address, ...] = ()
    blobs: str | None = None


@dataclass(frozen=True)
class Guest:
    """A member that runs only its jobs, and opens no port.

    Attributes:
        operator: Name of the organisation whose peers it uses.
        blobs: URL at which it publishes: a bucket, or its folder in its operator's store.
        quota_gb: The space that it may use in its operator's store, in gigabytes.
    """

    name: str
    msp_id: str
    operator: str
    blobs: str
    quota_gb: int = GUEST_QUOTA_GB


_Member = TypeVar("_Member", Organisation, Guest)


@dataclass(frozen=True)
class Batch:
    """The size and time limits at which the orderer cuts a block.

    With a `timeout_ms` of 0, devnet (the built-in stand-in for Fabric) cuts a block as soon as it has committed the
    previous ones. Fabric's orderer cannot do that, and gets a timeout of 10 ms instead.
    """

    max_messages: int = 500
    max_bytes: int = 99 * 1024 * 1024
    preferred_bytes: int = 2 * 1024 * 1024
    timeout_ms: int = 0


@dataclass(frozen=True)
class Versions:
    """The versions of Fabric and Fabric CA, which decide Docker's images and the channel's capabilities."""

    version: str = "3.1.5"
    ca: str = "1.5.21"

    @property
    def minor(self) -> tuple[int, int]:
        """Fabric's major and minor version."""
        major, minor, _ = map(int, self.version.split("."))
        return major, minor


@dataclass(frozen=True)
class Consortium:
    """A channel's members and settings.

    `organisations` are the members that run peers. `orderers` is empty if these run the orderers themselves.
    """

    organisations: tuple[Organisation, ...]
    orderers: tuple[Address, ...]
    channel: str = "fl"
    chaincode: str = "fl"
    endorsement: str = "majority"
    batch: Batch = field(default_factory=Batch)
    fabric: Versions | None = None  # None: the version of the installed programs
    guests: tuple[Guest, ...] = ()

    @classmethod
    def default(cls, organisations: int = 3) -> Self:
        """Return the default consortium: Org1MSP, Org2MSP, … on localhost, with peers at ports 7051, 7061, etc."""
        return cls(
            organisations=tuple(
                Organisation(
                    name=f"org{number}",
                    msp_id=f"Org{number}MSP",
                    peers=(Address("localhost", 7041 + 10 * number),),
                    ca=Address("localhost", 7044 + 10 * number),
                    chaincode=Address("localhost", 7042 + 10 * number),
                )
                for number in range(1, organisations + 1)
            ),
            orderers=(Address("localhost", ORDERER_PORT),),
        )

    @property
    def msp_ids(self) -> tuple[str, ...]:
        """The MSP IDs of the members that run peers."""
        return tuple(organisation.msp_id for organisation in self.organisations)

    @property
    def members(self) -> tuple[Organisation | Guest, ...]:
        """The organisations that run peers, and then the guests."""
        return (*self.organisations, *self.guests)

    def operator_of(self, guest: Guest) -> Organisation:
        """Return the organisation whose peers a guest uses."""
        return next(organisation for organisation in self.organisations if organisation.name == guest.operator)

    def with_member(self, member: Organisation | Guest) -> Self:
        """Return a copy with a member added, or in place of the one that has its name."""

        def placed(members: tuple[_Member, ...], new: _Member) -> tuple[_Member, ...]:
            return tuple(({each.name: each for each in members} | {new.name: new}).values())

        if isinstance(member, Guest):
            return dataclasses.replace(self, guests=placed(self.guests, member))
        return dataclasses.replace(self, organisations=placed(self.organisations, member))

    @property
    def ordering(self) -> tuple[Address, ...]:
        """The addresses of all orderers, including those that members run."""
        return self.orderers + tuple(
            address for organisation in self.organisations for address in organisation.orderers
        )

    def addresses(self) -> dict[str, Address]:
        """Return the address of every peer, orderer, CA and chaincode process, keyed by its configuration field."""
        listed = {f"orderers[{index}]": address for index, address in enumerate(self.orderers)}
        for organisation in self.organisations:
            listed |= {
                f"{organisation.name}.peers[{index}]": address for index, address in enumerate(organisation.peers)
            }
            listed |= {
                f"{organisation.name}.orderers[{index}]": address for index, address in enumerate(organisation.orderers)
            }
            listed |= {
                f"{organisation.name}.ca": organisation.ca,
                f"{organisation.name}.chaincode": organisation.chaincode,
            }
        return listed

    @property
    def has_customary_ports(self) -> bool:
        """Whether every node has one of the default localhost addresses, such as localhost:7051 for the first peer."""
        return set(self.addresses().values()) <= set(self.default(len(self.organisations)).addresses().values())

    def on_free_ports(self) -> Self:
        """Return a copy of the consortium's settings in which every address has a newly chosen, unused TCP port."""
        return self._with_free_ports(lambda _: True)

    def resolved(self) -> Self:
        """Return the same consortium with a free port wherever port 0 was asked for."""
        return self._with_free_ports(lambda address: address.port == 0)

    def where_free(self, is_free: Callable[[str, int], bool]) -> Self:
        """Return the same consortium with a free port in place of each port that is in use."""
        return self._with_free_ports(lambda address: not is_free(address.host, address.port))

    def _with_free_ports(self, wanted: Callable[[Address], bool]) -> Self:
        """Return a copy of the consortium in which each address that `wanted` selects has a free port."""
        ports = iter(free_ports(sum(map(wanted, self.addresses().values()))))

        def place(address: Address) -> Address:
            """Return the address with the next free port if it was selected for a new port, and otherwise unchanged."""
            return Address(address.host, next(ports)) if wanted(address) else address

        return dataclasses.replace(
            self,
            orderers=tuple(map(place, self.orderers)),
            organisations=tuple(
                dataclasses.replace(
                    organisation,
                    peers=tuple(map(place, organisation.peers)),
                    ca=place(organisation.ca),
                    chaincode=place(organisation.chaincode),
                    orderers=tuple(map(place, organisation.orderers)),
                )
                for organisation in self.organisations
            ),
        )

    def to_json(self) -> dict[str, Any]:
        """Return the consortium's settings as a dictionary that can be stored as JSON."""
        record = dataclasses.asdict(self)
        if not self.guests:  # Omit the key, so that the record's digest matches that of releases without guests.
            del record["guests"]
        return record

    @classmethod
    def from_json(cls, record: dict[str, Any]) -> Self:
        """Build a consortium from the dictionary that `to_json` returns."""
        return cls(
            **{
                **record,
                "orderers": tuple(Address(**address) for address in record["orderers"]),
                "batch": Batch(**record["batch"]),
                "guests": tuple(Guest(**guest) for guest in record.get("guests", ())),
                # Earlier releases did not write this field.
                "fabric": Versions(**fabric) if (fabric := record.get("fabric")) else None,
                "organisations": tuple(
                    Organisation(
                        name=organisation["name"],
                        msp_id=organisation["msp_id"],
                        peers=tuple(Address(**peer) for peer in organisation["peers"]),
                        ca=Address(**organisation["ca"]),
                        chaincode=Address(**organisation["chaincode"]),
                        # Earlier releases did not write these two fields.
                        orderers=tuple(Address(**each) for each in organisation.get("orderers", ())),
                        blobs=organisation.get("blobs"),
                    )
                    for organisation in record["organisations"]
                ),
            }
        )
