"""Load an organisation's client configuration: its connection profile, its identities and participant.json.

`connection.json` is Fabric's common connection profile, which other SDKs also read and write. Unused fields are
therefore ignored, and an unreadable entry is an error only when it is needed. `participant.json` is this project's own
format, and is validated strictly.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import product
from pathlib import Path
from types import MappingProxyType
from typing import Any, TypeVar
from urllib.parse import urlsplit

from hlf.identity import InvalidIdentity, SigningIdentity, UnusableKey
from hlf.osutil.strictyaml import Field, load_json
from hlf.profilefile import ProfileError, Section

__all__ = ["Authority", "ConnectionProfile", "Endpoint", "ParticipantFile", "ProfileError"]

_Named = TypeVar("_Named")
_NO_IDENTITY = "FL-IDENTITY"
"""The certificate or the private key in the organisation's MSP folder is missing or cannot be used."""
_PROFILE_NAMES = ("connection.json", "connection.yaml", "connection.yml")
_OTHER_PROFILE_PATTERNS = ("connection-*", "connection_*", "*connection-profile*", "*_connection_for_*", "ccp*")
_SUFFIXES = (".json", ".yaml", ".yml")
_USERS = {"msp": "users/User*/msp", "admin/msp": "users/Admin*/msp"}  # as cryptogen lays out an organisation's folder

_log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Endpoint:
    """The address and TLS settings of a peer or an orderer, as read from a connection profile.

    Attributes:
        name: The name of the server's entry in the profile.
        address: ``host:port``.
        tls_ca_certs: Root certificates of the server's TLS certificate, in PEM. None for a connection without TLS.
        server_name: The host name that the server's certificate must have, if it differs from the host in `address`.
        client: The client's certificate and key in PEM, if the server requires mutual TLS.
    """

    name: str
    address: str
    tls_ca_certs: bytes | None = field(repr=False)
    server_name: str | None = None
    client: tuple[bytes, bytes] | None = field(default=None, repr=False)


@dataclass(frozen=True)
class Authority:
    """The settings for connecting to a Fabric CA, as read from a connection profile.

    Attributes:
        name: The name of the CA's entry in the profile.
        url: ``https://host:port``.
        ca_name: The CA's name in requests. Empty for the server's default CA.
        tls_ca_certs: Root certificates of the CA's TLS certificate, in PEM. None for ``http``.
        registrar: The registrar's enrolment id and secret, if the profile has them.
    """

    name: str
    url: str
    ca_name: str
    tls_ca_certs: bytes | None = field(repr=False)
    registrar: tuple[str, str] | None = field(default=None, repr=False)


@dataclass(frozen=True)
class ParticipantFile:
    """An organisation's settings from ``participant.json``. Paths are made absolute, and URLs are kept as written.

    Attributes:
        msp_id: The organisation's MSP id.
        channel: The channel to take part on.
        chaincode: The chaincode's name on that channel.
        private: The folder for the organisation's confidential working files. Others must not be able to read it.
        store: Location of the organisation's blob store, in which it publishes models and updates off the ledger.
        stores: Locations of the other organisations' blob stores, by MSP id.
        masked_only: Whether the organisation trains only in masked tasks (secure aggregation).
        score_exchange: Whether it trains in masked tasks that score each member.
        keep: How long stored models and updates are kept. With "horizon", those from before a task's last
            `horizon_rounds` models may be deleted. With "all", the default, they are kept for ever.
        store_options: Driver options for remote stores, such as credentials, by the MSP id of the store's owner.
        file: Path of the file that was read.
        least: The organisation joins no task whose schema sets a lower minimum than this for the number of
            records that a disclosed count may describe. None for the default of ten.
        alone: Maximum number of the organisation's patients whose combination of an analysis's variables is unique,
            and so could identify them. None for no limit.
        copies: Whether the private folder keeps copies of the data tables that running analyses and the newest
            analysis use.
        spent: The file that records the privacy budget spent. None for the default in the user's state folder.
        approval: Whether the organisation takes part in a task only after an approver has approved what is sent.
        free_after_days: Days after which `participant serve` frees an ended task's files. None for never.
        readers: MSP IDs of further organisations of the channel that may read the store and the web interface.
        upload_quota_gb: How much the organisation's jobs on other machines may keep in the store. With 0, none uploads.
    """

    msp_id: str
    channel: str
    chaincode: str
    private: Path
    store: str
    stores: Mapping[str, str]
    masked_only: bool = False
    keep: str = "all"
    store_options: Mapping[str, Mapping[str, Any]] = field(default_factory=dict, repr=False)
    file: Path | None = field(default=None, compare=False)
    least: int | None = None
    alone: int | None = None
    copies: bool = True
    spent: Path | None = None
    approval: bool = False
    free_after_days: int | None = None
    readers: tuple[str, ...] = ()
    upload_quota_gb: int = 0
    score_exchange: bool = True

    @property
    def others(self) -> dict[str, str]:
        """The locations of the other organisations' blob stores, by MSP ID."""
        return {msp_id: url for msp_id, url in self.stores.items() if msp_id != self.msp_id}

    def place_of(self, msp_id: str) -> str:
        """Return the URL or folder of an organisation's blob store, which keeps models and updates off the ledger."""
        return self.store if msp_id == self.msp_id else self.stores[msp_id]

    @property
    def devices(self) -> Path:
        """The path of the folder that lists the organisation's registered devices for cross-device training."""
        return self.private.parent / "devices"

    @classmethod
    def load(cls, path: str | Path) -> ParticipantFile:
        """Read and validate an organisation's `participant.json`.

        Raises:
            ProfileError: The file is missing, malformed, or of a schema that this version does not know.
        """
        file = Path(path)
        fields = load_json(file, ProfileError).mapping(
            ("schema", "msp_id", "channel", "chaincode", "private", "store", "stores"),
            (
                "masked_only",
                "score_exchange",
                "keep",
                "store_options",
                "least",
                "alone",
                "copies",
                "spent",
                "approval",
                "free_after_days",
                "readers",
                "upload_quota_gb",
            ),
        )
        schema = fields["schema"].integer(0, 2**53)
        if schema != 1:
            raise fields["schema"].error(f"version {schema} is not known; this version reads 1")
        text = {
            name: fields[name].string(".+", "a text") for name in ("msp_id", "channel", "chaincode", "private", "store")
        }
        stores = {name: field.string(".+", "a text") for name, field in fields["stores"].named(".+", "an MSP id")}
        readers = fields["readers"].sequence(0) if "readers" in fields else ()
        approval = fields["approval"].string("needed|always", "needed or always") if "approval" in fields else ""
        return cls(
            msp_id=text["msp_id"],
            channel=text["channel"],
            chaincode=text["chaincode"],
            private=_resolve_relative_to_file(file, text["private"]),
            store=_resolve_store_location(file, text["store"]),
            stores=MappingProxyType({name: _resolve_store_location(file, store) for name, store in stores.items()}),
            masked_only="masked_only" in fields and fields["masked_only"].boolean(),
            score_exchange="score_exchange" not in fields or fields["score_exchange"].boolean(),
            keep=fields["keep"].string("horizon|all", "horizon or all") if "keep" in fields else "all",
            store_options=_parse_store_options(fields["store_options"], text["msp_id"], stores)
            if "store_options" in fields
            else {},
            spent=_resolve_relative_to_file(file, fields["spent"].string(".+", "the path of a file"))
            if "spent" in fields
            else None,
            file=file,
            least=fields["least"].integer(1, 2**53) if "least" in fields else None,
            alone=fields["alone"].integer(0, 2**53) if "alone" in fields else None,
            copies="copies" not in fields or fields["copies"].boolean(),
            approval=bool(approval),
            free_after_days=fields["free_after_days"].integer(1, 36_500) if "free_after_days" in fields else None,
            readers=tuple(reader.string(r"[^\s,]+", "an MSP id") for reader in readers),
            upload_quota_gb=fields["upload_quota_gb"].integer(0, 10**6) if "upload_quota_gb" in fields else 0,
        )


@dataclass(frozen=True)
class ConnectionProfile:
    """A connection profile, as seen by the organisation that it is for.

    Attributes:
        file: Path of the profile.
        msp_id: The organisation's MSP id.
        msp_ids: Every organisation's MSP id that the profile names, sorted.
        peers: The organisation's own peers, in the profile's order; gateways for its clients.
        orderers: All orderers of the profile.
        channel_peers: All peers in the profile, of every organisation.
        authorities: The organisation's own CAs.
        unreadable: The error for each peer, orderer or CA that could not be read, by `SECTION.NAME`. The
            organisation's own peers and CAs are also listed under `own SECTION.NAME`.
        organisations: The peers of each organisation that the profile names, by MSP id.
    """

    file: Path
    msp_id: str
    msp_ids: tuple[str, ...]
    peers: tuple[Endpoint, ...]
    orderers: tuple[Endpoint, ...]
    authorities: tuple[Authority, ...]
    channel_peers: tuple[Endpoint, ...] = ()
    unreadable: Mapping[str, ProfileError] = field(default_factory=dict, repr=False, compare=False)
    organisations: Mapping[str, tuple[Endpoint, ...]] = field(default_factory=dict, repr=False)

    @classmethod
    def load(cls, path: str | Path) -> ConnectionProfile:
        """Read a Fabric connection profile, given its file or the organisation's folder that contains it.

        Args:
            path: ``.network/org1``, or a JSON or YAML file.

        Raises:
            ProfileError: The profile is missing or malformed, or does not say which organisation it is for.
        """
        root = Section.read(_find_profile(Path(path)))
        organizations = root.sections("organizations")
        own = _own_organisation(root, organizations)
        client = _client_certificate(root.optional_section("client"))
        unreadable: dict[str, ProfileError] = {}
        peers = _read_group(root, "peers", lambda name, endpoint: _parse_endpoint(name, endpoint, client), unreadable)
        orderers = _read_group(
            root, "orderers", lambda name, endpoint: _parse_endpoint(name, endpoint, client), unreadable
        )
        authorities = _read_group(root, "certificateAuthorities", _parse_certificate_authority, unreadable)
        named = own.texts("peers") or (tuple(peers) if len(organizations) == 1 else ())
        return cls(
            file=root.file,
            msp_id=own.text("mspid"),
            msp_ids=tuple(
                sorted(
                    organization.text("mspid") for organization in organizations.values() if organization.has("mspid")
                )
            ),
            peers=_own_entries(own, "peers", named, peers, unreadable),
            orderers=tuple(orderers.values()),
            authorities=_own_entries(
                own, "certificateAuthorities", own.texts("certificateAuthorities"), authorities, unreadable
            ),
            channel_peers=tuple(peers.values()),
            organisations=MappingProxyType(
                {
                    organization.text("mspid"): _known_peers(
                        peers, named if organization is own else _peer_names(organization)
                    )
                    for organization in organizations.values()
                    if organization.has("mspid")
                }
            ),
            unreadable=MappingProxyType(unreadable),
        )

    @property
    def folder(self) -> Path:
        """The folder that holds the profile and the organisation's other files."""
        return self.file.parent

    @property
    def peer(self) -> Endpoint:
        """The organisation's first peer. `hlf.gateway.connect` and `query_own_peers` go on to its other `peers`.

        Raises:
            ProfileError: The profile has no readable entry for a peer of the organisation.
        """
        if not self.peers:
            raise self._no_entry_error("peers", f"the organisation {self.msp_id} has no peer")
        return self.peers[0]

    @property
    def operator(self) -> str | None:
        """The MSP id of the organisation whose peers this one uses, because it runs none; otherwise None."""
        own = {peer.address for peer in self.peers}
        others = {msp_id: peers for msp_id, peers in self.organisations.items() if msp_id != self.msp_id}
        owners = (msp_id for msp_id, peers in others.items() if own & {peer.address for peer in peers})
        return None if self.authorities else next(owners, None)

    @property
    def authority(self) -> Authority:
        """The URL and TLS settings of the organisation's first certificate authority in the profile.

        Raises:
            ProfileError: The profile has no readable entry for a CA of the organisation.
        """
        if not self.authorities:
            raise self._no_entry_error(
                "certificateAuthorities", f"the organisation {self.msp_id} has no certificate authority"
            )
        return self.authorities[0]

    @cached_property
    def identity(self) -> SigningIdentity:
        """The signing identity of the organisation's client, loaded from the `msp` folder beside the profile.

        Raises:
            ProfileError: The folder lacks the client's certificate or private key.
        """
        return self._read_identity("msp")

    @cached_property
    def admin(self) -> SigningIdentity:
        """The signing identity of the organisation's administrator, loaded from `admin/msp` beside the profile.

        Raises:
            ProfileError: The folder lacks the administrator's certificate or private key.
        """
        return self._read_identity("admin/msp")

    @cached_property
    def participant(self) -> ParticipantFile:
        """The settings from ``participant.json`` beside the profile.

        Raises:
            ProfileError: The file is missing or malformed, or is another organisation's.
        """
        participant = ParticipantFile.load(self.folder / "participant.json")
        if participant.msp_id != self.msp_id:
            raise ProfileError(
                f"{self.folder / 'participant.json'} is of {participant.msp_id}, and {self.file.name} of {self.msp_id}"
            )
        return participant

    def identity_files(self) -> list[tuple[Path, Path]]:
        """Return each pair of a certificate file and a key file in the client's MSP folder, for TLS libraries.

        They cannot use a key in an HSM, so the pairs of a second identity in `reader/msp` follow.
        """
        return [
            pair
            for place in (self._msp_folder("msp"), self.folder / "reader/msp")
            for pair in product(sorted(place.glob("signcerts/*")), sorted(place.glob("keystore/*")))
        ]

    def _no_entry_error(self, group: str, otherwise: str) -> ProfileError:
        """Return the error to raise when the connection profile has no usable peer or CA for the client's organisation.

        Args:
            group: The profile's section, such as `peers`. If one of the organisation's entries in it could not be read,
                the first such error is returned.
            otherwise: The error message to use if no entry was unreadable.
        """
        for name, error in self.unreadable.items():
            if name.startswith(f"own {group}."):
                return error
        return ProfileError(f"{self.file}: {otherwise}")

    def _msp_folder(self, folder: str) -> Path:
        """Return an MSP folder beside the profile, or else its counterpart in cryptogen's `users` folder."""
        place = self.folder / folder
        return place if (place / "signcerts").is_dir() else next(iter(sorted(self.folder.glob(_USERS[folder]))), place)

    def _read_identity(self, folder: str) -> SigningIdentity:
        try:
            return SigningIdentity.from_msp_dir(self._msp_folder(folder), self.msp_id)
        except UnusableKey as error:
            raise ProfileError(str(error), code=_NO_IDENTITY, remedy=error.remedy) from None
        except (InvalidIdentity, OSError) as error:
            remedy = "Enrol the identity again, or get the folder from the operator of the organisation's peer."
            raise ProfileError(str(error), code=_NO_IDENTITY, remedy=remedy) from error


def _find_profile(path: Path) -> Path:
    """Return the path of the connection profile, given either the file itself or an organisation's folder."""
    if not path.suffix and not path.exists():
        raise ProfileError(
            f"there is no organisation folder {str(path)!r}", remedy="Pass an existing one, such as .network/org1."
        )
    if not path.is_dir():
        return path
    for name in _PROFILE_NAMES:
        if (path / name).is_file():
            return path / name
    files = {
        file
        for pattern in _OTHER_PROFILE_PATTERNS
        for file in path.glob(pattern)
        if file.suffix in _SUFFIXES and file.is_file()
    }
    # the same profile is often there in both forms
    single = {file.stem: file for file in sorted(files, key=lambda file: (file.stem, file.suffix), reverse=True)}
    if not single:
        raise ProfileError(f"{path} holds no {_PROFILE_NAMES[0]}")
    if len(single) > 1:
        listed = ", ".join(sorted(file.name for file in single.values()))
        raise ProfileError(
            f"{path} holds several connection profiles: {listed}", remedy="Name the file of one of them."
        )
    return next(iter(single.values()))


def _own_organisation(root: Section, organizations: Mapping[str, Section]) -> Section:
    """Return the connection profile's section for the client's own organisation.

    This is the one that `client.organization` names, or else the only organisation, or the only one with peers.
    """
    name = root.optional_section("client").optional_text("organization")
    if name is not None and name in organizations:
        return organizations[name]
    if name is not None:
        for key, organization in organizations.items():
            if name.casefold() in (key.casefold(), str(organization.values.get("mspid")).casefold()):
                return organization
    with_peers = [organization for organization in organizations.values() if organization.has("peers")]
    if len(organizations) == 1:
        return next(iter(organizations.values()))
    if name is None and len(with_peers) == 1:
        return with_peers[0]
    listed = ", ".join(organizations) or "nothing"
    if name is None:
        raise root.error(f"'client.organization' is missing, and 'organizations' describes {listed}")
    raise root.error(f"client.organization is {name!r}, which 'organizations' does not describe; it describes {listed}")


def _read_group(
    root: Section, group: str, read: Callable[[str, Section], _Named], unreadable: dict[str, ProfileError]
) -> dict[str, _Named]:
    """Parse each entry in one section of a connection profile, such as `peers`, and return the valid ones by name.

    `read` parses one entry. An invalid entry is skipped, and its error is stored in `unreadable`.
    """
    entries = {}
    for name, section in root.sections(group).items():
        try:
            entries[name] = read(name, section)
        except ProfileError as error:
            unreadable[f"{group}.{name}"] = error
    return entries


def _own_entries(
    own: Section, group: str, names: Sequence[str], known: Mapping[str, _Named], unreadable: dict[str, ProfileError]
) -> tuple[_Named, ...]:
    """Return the peers or CAs that a connection profile lists for the client's own organisation.

    Args:
        own: The profile's section for that organisation.
        group: The profile's section that describes the entries, such as `peers`.
        names: The names that the organisation's section lists.
        known: The entries of `group` that could be parsed, by name.
        unreadable: Errors by entry. A name that is not in `known` is skipped with a warning, and its error added here.
    """
    for name in names:
        if name not in known:
            error = unreadable.get(f"{group}.{name}")
            error = error or own.error(f"names {name!r}, which {group!r} does not describe")
            unreadable[f"own {group}.{name}"] = error
            _log.warning("continuing without: %s", error.message)
    return tuple(known[name] for name in names if name in known)


def _known_peers(peers: Mapping[str, Endpoint], names: Sequence[str]) -> tuple[Endpoint, ...]:
    """Return the endpoints of the named peers, skipping names that the connection profile does not describe."""
    return tuple(peers[name] for name in names if name in peers)


def _peer_names(organisation: Section) -> tuple[str, ...]:
    """Return the names of another organisation's peers. They are optional, so a malformed list counts as empty."""
    try:
        return organisation.texts("peers")
    except ProfileError:
        return ()


def _client_certificate(client: Section) -> tuple[bytes, bytes] | None:
    given = client.optional_section("tlsCerts").optional_section("client")
    certificate, key = (given.pem(name, kind) for name, kind in (("cert", "CERTIFICATE"), ("key", "PRIVATE KEY")))
    if (certificate is None) != (key is None):
        raise given.error("needs both 'cert' and 'key'")
    return None if certificate is None or key is None else (certificate, key)


def _parse_endpoint(name: str, section: Section, client: tuple[bytes, bytes] | None) -> Endpoint:
    """Parse a peer's or orderer's entry in a connection profile into its address and TLS settings."""
    url = section.text("url")
    scheme, separator, address = url.partition("://")
    certificates = section.certificates("tlsCACerts")
    if not separator:  # some tools leave the scheme out
        scheme, address = "grpc" if certificates is None else "grpcs", url
    parts = urlsplit(f"//{address}")
    try:
        complete = bool(parts.hostname and parts.port) and parts.path in ("", "/") and not parts.query
    except ValueError:
        complete = False
    if scheme.lower() not in ("grpc", "grpcs") or not complete:
        raise section.error(f"'url' should be grpcs://host:port, and is {url!r}")
    secure = scheme.lower() == "grpcs"
    if secure and certificates is None:
        raise section.error("'tlsCACerts' is missing, and 'url' says grpcs")
    options = section.optional_section("grpcOptions")
    override = options.optional_text("ssl-target-name-override") or options.optional_text("hostnameOverride")
    return Endpoint(name, parts.netloc, certificates if secure else None, override, client if secure else None)


def _parse_certificate_authority(name: str, section: Section) -> Authority:
    """Parse a CA's entry in a connection profile into its URL, CA name, TLS root certificates and registrar."""
    url = section.text("url").rstrip("/")
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.path:
        raise section.error(f"'url' should be https://host:port, and is {url!r}")
    certificates = section.certificates("tlsCACerts")
    if parts.scheme == "https" and certificates is None:
        raise section.error("'tlsCACerts' is missing, and 'url' says https")
    return Authority(
        name=name,
        url=url,
        ca_name=section.optional_text("caName") or "",
        tls_ca_certs=certificates if parts.scheme == "https" else None,
        registrar=_parse_registrar(section),
    )


def _parse_registrar(section: Section) -> tuple[str, str] | None:
    if not section.has("registrar"):
        return None
    value = section.values["registrar"]
    # Written as one object by some tools, as a list of them by others.
    entry = value[0] if isinstance(value, list) and value else value
    if not isinstance(entry, dict):
        raise section.error("'registrar' should be an object with enrollId and enrollSecret")
    registrar = Section(section.file, f"{section.place}.registrar", entry)
    return registrar.text("enrollId"), registrar.text("enrollSecret")


def _parse_store_options(options: Field, own: str, stores: Mapping[str, str]) -> Mapping[str, Mapping[str, Any]]:
    read = {}
    for msp_id, entry in options.named(".+", "an MSP id"):
        if msp_id not in {own, *stores}:
            raise entry.error(f"is not an organisation of this file; known are {', '.join(sorted({own, *stores}))}")
        read[msp_id] = {name: option.json() for name, option in entry.named(r"[A-Za-z_]\w*", "an option's name")}
    return MappingProxyType(read)


def _resolve_relative_to_file(file: Path, path: str) -> Path:
    return (file.parent / Path(path).expanduser()).resolve()


def _resolve_store_location(file: Path, location: str) -> str:
    """Return the location of a blob store, in which an organisation keeps models and updates off the ledger.

    A URL is returned unchanged. A folder is made absolute, relative to the folder of the settings file `file`.
    """
    return location if "://" in location else str(_resolve_relative_to_file(file, location))
