"""Connect long-running processes to the ledger, and notice that their certificate was renewed."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from fabric_fl.ledger import FLLedger
from hlf.gateway import connect
from hlf.profile import ConnectionProfile


@contextmanager
def open_ledger(profile: ConnectionProfile, patience: float) -> Iterator[FLLedger]:
    """Yield the ledger as the profile's organisation. Its calls wait for `patience` seconds during an outage."""
    settings = profile.participant
    with connect(profile) as gateway:
        yield FLLedger.on(gateway.network(settings.channel), settings.chaincode, patience=patience)


def certificate_of(profile: ConnectionProfile) -> bytes:
    """Return the certificate, in PEM, with which a profile signs."""
    return profile.identity.identity.certificate_pem


def is_renewed(profile: ConnectionProfile) -> bool:
    """Return whether the profile's folder now has another certificate than the one that was loaded."""
    return certificate_of(ConnectionProfile.load(profile.file)) != certificate_of(profile)
