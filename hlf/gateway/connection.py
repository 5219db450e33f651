"""Connections to an organisation's own peers, from a profile or from the variables that the `peer` CLI reads."""

from __future__ import annotations

import datetime
import logging
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import lru_cache
from pathlib import Path

import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from hlf.gateway.failover import FailoverChannel
from hlf.gateway.forks import prepare_connection
from hlf.gateway.gateway import Gateway
from hlf.gateway.signable import Sign
from hlf.gateway.timeouts import Timeouts
from hlf.identity import Identity, InvalidIdentity, SigningIdentity, UnusableKey
from hlf.osutil.textfile import read_pem
from hlf.osutil.tunnel import grpc_options
from hlf.profile import ConnectionProfile, Endpoint, ProfileError

_log = logging.getLogger(__name__)

MAX_MESSAGE_BYTES = 100 * 1024 * 1024  # the limit of Fabric's own servers
_OPTIONS = (
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    # Peers cut off clients that ping more often than once a minute.
    ("grpc.keepalive_time_ms", 65_000),
    ("grpc.keepalive_timeout_ms", 20_000),
    # gRPC's own back-off grows to minutes: a peer that restarts in 3 s would be missed for longer than it was away.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    # Otherwise, gRPC channels with equal settings would share connections, and so each other's back-off.
    ("grpc.use_local_subchannel_pool", 1),
)
# Timeouts of one connection attempt, which gRPC calls min_reconnect_backoff_ms. A link with a 400 ms round trip needs
# two seconds. With several peers the timeout is shorter, so that failover is quick.
_ATTEMPT_MS, _FAILOVER_ATTEMPT_MS = 20_000, 4_000
_EXPIRY_WARNING = datetime.timedelta(days=30)
_TRUE = frozenset({"1", "t", "true"})  # as Go's strconv.ParseBool, which Fabric uses for its variables


@contextmanager
def connect(
    profile: ConnectionProfile | str | Path,
    *,
    identity: SigningIdentity | Identity | None = None,
    sign: Sign | None = None,
    timeouts: Timeouts | None = None,
) -> Iterator[Gateway]:
    """Open a gateway for an organisation, as a context manager that closes its connections on exit.

    If the profile lists several of the organisation's peers, calls fail over to the next one when a peer is
    unavailable.

    Args:
        profile: An organisation's folder such as `.network/org1`, a profile's file, or a loaded profile.
        identity: The identity that signs requests. By default, the client identity in the profile's folder.
        sign: Signs SHA-256 digests for an identity without its private key.
        timeouts: The timeouts for queries, endorsement, submission, commit status and resuming event streams.

    Raises:
        ProfileError: A file is missing or malformed.
    """
    if not isinstance(profile, ConnectionProfile):
        profile = ConnectionProfile.load(profile)
    _ = profile.peer  # raises the fitting error if the profile has no peer
    with _open_gateway(profile.peers, identity or profile.identity, sign, timeouts) as gateway:
        yield gateway


@contextmanager
def connect_from_environment(
    environ: Mapping[str, str] = os.environ, *, sign: Sign | None = None, timeouts: Timeouts | None = None
) -> Iterator[Gateway]:
    """Open a gateway as the `peer` CLI would connect: CORE_PEER_ADDRESS, _LOCALMSPID, _MSPCONFIGPATH and _TLS_*.

    If CORE_PEER_TLS_CLIENTCERT_FILE and _CLIENTKEY_FILE are set, that certificate is used for mutual TLS, unless
    CORE_PEER_TLS_CLIENTAUTHREQUIRED is false.

    Raises:
        ProfileError: A variable is missing, or names a file that cannot be read.
    """
    try:
        identity = SigningIdentity.from_msp_dir(
            _require_env_variable(environ, "CORE_PEER_MSPCONFIGPATH"),
            _require_env_variable(environ, "CORE_PEER_LOCALMSPID"),
            environ=environ,
        )
        roots = client = None
        if _env_flag_is_true(environ, "CORE_PEER_TLS_ENABLED"):
            roots = _read_pem_named_by_variable(environ, "CORE_PEER_TLS_ROOTCERT_FILE")
            client = _client_certificate(environ)
    except (InvalidIdentity, OSError) as error:
        remedy = error.remedy if isinstance(error, UnusableKey) else None
        raise ProfileError(f"CORE_PEER_*: {error}", remedy=remedy) from error
    address = _require_env_variable(environ, "CORE_PEER_ADDRESS")
    endpoint = Endpoint(address, address, roots, environ.get("CORE_PEER_TLS_SERVERHOSTOVERRIDE") or None, client)
    with _open_gateway([endpoint], identity, sign, timeouts) as gateway:
        yield gateway


def open_channel(endpoint: Endpoint, *, attempt_ms: int = _ATTEMPT_MS) -> grpc.Channel:
    """Return a gRPC channel to a peer or an orderer, which the caller must close.

    Args:
        endpoint: The server's address and TLS settings.
        attempt_ms: Milliseconds that gRPC allows for one attempt to connect.
    """
    prepare_connection()
    route = grpc_options(endpoint.address, os.environ)
    options: list[tuple[str, int | str]] = [*_OPTIONS, ("grpc.min_reconnect_backoff_ms", attempt_ms), *route.items()]
    if endpoint.tls_ca_certs is None:
        return grpc.insecure_channel(endpoint.address, options)
    if endpoint.server_name:
        options.append(("grpc.ssl_target_name_override", endpoint.server_name))
    certificate, key = endpoint.client or (None, None)
    roots = endpoint.tls_ca_certs
    if route["grpc.enable_http_proxy"] and os.environ.get("SSL_CERT_FILE"):  # The proxy may inspect TLS.
        roots += b"\n" + _read_pem_named_by_variable(os.environ, "SSL_CERT_FILE")
    credentials = grpc.ssl_channel_credentials(roots, key, certificate)
    return grpc.secure_channel(endpoint.address, credentials, options)


def client_certificate_hash(endpoint: Endpoint) -> bytes:
    """Return the SHA-256 of the TLS client certificate, which binds a request for blocks to it; empty without one."""
    return x509.load_pem_x509_certificate(endpoint.client[0]).fingerprint(hashes.SHA256()) if endpoint.client else b""


@contextmanager
def _open_gateway(
    endpoints: Sequence[Endpoint],
    identity: SigningIdentity | Identity,
    sign: Sign | None,
    timeouts: Timeouts | None,
) -> Iterator[Gateway]:
    """Yield a `Gateway` connected to these peers, with failover if there are several, and close it afterwards."""
    with ExitStack() as stack:
        _warn_if_expiring(identity)
        attempt_ms = _ATTEMPT_MS if len(endpoints) == 1 else _FAILOVER_ATTEMPT_MS
        channels = [stack.enter_context(open_channel(endpoint, attempt_ms=attempt_ms)) for endpoint in endpoints]
        channel = channels[0] if len(channels) == 1 else FailoverChannel(channels)
        client_hash = client_certificate_hash(endpoints[0])
        yield stack.enter_context(
            Gateway(channel, identity, sign=sign, timeouts=timeouts, tls_client_certificate_hash=client_hash)
        )


def _warn_if_expiring(identity: SigningIdentity | Identity) -> None:
    certificate = (identity.identity if isinstance(identity, SigningIdentity) else identity).certificate
    left = certificate.not_valid_after_utc - datetime.datetime.now(datetime.UTC)
    if left < _EXPIRY_WARNING:
        _warn_once(certificate, identity.msp_id)


@lru_cache(maxsize=64)  # A service connects every few seconds, and would fill its log.
def _warn_once(certificate: x509.Certificate, msp_id: str) -> None:
    text = "the certificate of %s at %s ends on %s: enrol the identity again before that day"
    _log.warning(text, _certificate_subject(certificate), msp_id, certificate.not_valid_after_utc.date())


def _certificate_subject(certificate: x509.Certificate) -> str:
    """Return a certificate's subject name as RFC 4514 text, such as `CN=user1,OU=client`."""
    return certificate.subject.rfc4514_string()


def _client_certificate(environ: Mapping[str, str]) -> tuple[bytes, bytes] | None:
    """Return the client certificate and key for mutual TLS from the files that the `CORE_PEER_TLS_*` variables name.

    The result is None if these environment variables do not enable mutual TLS.
    """
    names = ("CORE_PEER_TLS_CLIENTCERT_FILE", "CORE_PEER_TLS_CLIENTKEY_FILE")
    required = environ.get("CORE_PEER_TLS_CLIENTAUTHREQUIRED")
    if not (
        _env_flag_is_true(environ, "CORE_PEER_TLS_CLIENTAUTHREQUIRED") if required else all(map(environ.get, names))
    ):
        return None
    certificate, key = (_read_pem_named_by_variable(environ, name) for name in names)
    return certificate, key


def _read_pem_named_by_variable(environ: Mapping[str, str], name: str) -> bytes:
    """Read the PEM file that an environment variable names. Errors never quote the value, which could be a key."""
    value = _require_env_variable(environ, name)
    try:
        return read_pem(Path(value))
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not a path"
        raise ProfileError(f"the environment variable {name} names no file that can be read: {reason}") from None


def _env_flag_is_true(environ: Mapping[str, str], name: str) -> bool:
    return environ.get(name, "").lower() in _TRUE


def _require_env_variable(environ: Mapping[str, str], name: str) -> str:
    value = environ.get(name)
    if not value:
        raise ProfileError(f"the environment variable {name} is not set", remedy="Source the organisation's env file.")
    return value
