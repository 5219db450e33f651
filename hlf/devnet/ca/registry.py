"""The SQLite database of a certificate authority: identities, affiliations and issued certificates."""

from __future__ import annotations

import datetime
import hashlib
import hmac
import json
import secrets
import sqlite3
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from cryptography import x509

from hlf.certificates import certificate_pem
from hlf.devnet.ca.attributes import Attribute

REVOKED = -1
_SCHEMA = """
CREATE TABLE IF NOT EXISTS identities (
    id TEXT PRIMARY KEY, salt BLOB NOT NULL, secret BLOB NOT NULL, type TEXT NOT NULL, affiliation TEXT NOT NULL,
    attributes TEXT NOT NULL, max_enrollments INTEGER NOT NULL, state INTEGER NOT NULL DEFAULT 0,
    failures INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS affiliations (name TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS certificates (
    serial TEXT NOT NULL, aki TEXT NOT NULL, id TEXT NOT NULL, pem TEXT NOT NULL, expires REAL NOT NULL,
    revoked REAL, reason INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (serial, aki));
CREATE INDEX IF NOT EXISTS certificates_of ON certificates (id);
"""


@dataclass(frozen=True)
class RegisteredIdentity:
    """An identity that may enrol.

    Attributes:
        id: Its enrolment id, the common name of its certificates.
        type: client, peer, orderer, admin or any type that the registrar chose. It becomes the first OU.
        affiliation: Dotted path, empty for the root.
        attributes: The identity's attributes.
        max_enrollments: Number of times that the secret can be used; -1 for no limit.
        state: Number of enrolments so far, or `REVOKED`.
        failures: Number of wrong secrets since the last correct one.
    """

    id: str
    type: str
    affiliation: str
    attributes: tuple[Attribute, ...]
    max_enrollments: int
    state: int = 0
    failures: int = 0

    @property
    def values(self) -> dict[str, str]:
        """The values of the identity's attributes, by name."""
        return {attribute.name: attribute.value for attribute in self.attributes}


@dataclass(frozen=True)
class IssuedCertificate:
    """A certificate that was issued; serial number and key identifier are hex without leading zeros."""

    serial: str
    aki: str
    id: str
    pem: str
    expires: float
    revoked: float | None


class Registry:
    """The SQLite database in which a devnet CA records its identities, affiliations and issued certificates.

    With the path ``:memory:``, nothing is written to disk.
    """

    def __init__(self, path: str | Path) -> None:
        self._lock = threading.RLock()
        self._db = sqlite3.connect(path, check_same_thread=False, isolation_level=None)
        self._db.execute("PRAGMA journal_mode=WAL")
        self._db.executescript(_SCHEMA)

    def close(self) -> None:
        """Close the CA's SQLite database."""
        with self._lock:
            self._db.close()

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Run the context in one SQLite transaction, which an exception rolls back. Contexts may be nested."""
        with self._lock:
            if self._db.in_transaction:
                yield
                return
            self._db.execute("BEGIN IMMEDIATE")
            try:
                yield
            except BaseException:
                self._db.execute("ROLLBACK")
                raise
            self._db.execute("COMMIT")

    def identity(self, id_: str) -> RegisteredIdentity | None:
        """Return the registered identity with this enrolment ID, or None if there is none."""
        identities = self.identities("WHERE id = ?", [id_])
        return identities[0] if identities else None

    def identities(self, where: str = "", values: Sequence[Any] = ()) -> list[RegisteredIdentity]:
        """Return the registered identities in order of ID, optionally filtered by an SQL `WHERE` clause."""
        query = "SELECT id, type, affiliation, attributes, max_enrollments, state, failures FROM identities "
        rows = self._execute_sql(query + where + " ORDER BY id", values)
        return [
            RegisteredIdentity(
                row[0], row[1], row[2], tuple(Attribute(**each) for each in json.loads(row[3])), *row[4:]
            )
            for row in rows
        ]

    def identities_below(self, affiliation: str) -> list[RegisteredIdentity]:
        """Return the identities in an affiliation and its descendants. The empty affiliation gives all identities."""
        if not affiliation:
            return self.identities()
        return self.identities(
            "WHERE affiliation = ? OR substr(affiliation, 1, ?) = ?", _affiliation_query_parameters(affiliation)
        )

    def put_identity(self, identity: RegisteredIdentity, secret: str | None = None) -> None:
        """Insert or update an identity. Without `secret`, an existing secret is kept."""
        salt = secrets.token_bytes(16)
        values = {
            **asdict(identity),
            "attributes": json.dumps([asdict(each) for each in identity.attributes]),
            "salt": salt,
            "secret": b"" if secret is None else _scrypt_hash_secret(secret, salt),
        }
        kept = {"id"} if secret is not None else {"id", "salt", "secret"}
        changed = ", ".join(f"{column} = excluded.{column}" for column in values if column not in kept)
        columns, places = ", ".join(values), ", ".join(f":{column}" for column in values)
        query = f"INSERT INTO identities ({columns}) VALUES ({places}) ON CONFLICT (id) DO UPDATE SET {changed}"  # noqa: S608 -- columns are ours
        self._execute_sql(query, values)

    def set_state(self, id_: str, state: int) -> None:
        """Store how many times a registered identity has enrolled with the CA, or the value `REVOKED` to revoke it."""
        self._execute_sql("UPDATE identities SET state = ? WHERE id = ?", [state, id_])

    def remove_identity(self, id_: str) -> None:
        """Delete the identity with this enrolment ID from the CA's database. This does not revoke its certificates."""
        self._execute_sql("DELETE FROM identities WHERE id = ?", [id_])

    def secret_matches(self, id_: str, secret: str) -> bool:
        """Return whether a secret matches the salted hash that is stored for an identity."""
        rows = self._execute_sql("SELECT salt, secret FROM identities WHERE id = ?", [id_])
        if not rows or not rows[0][1]:
            return False
        salt, expected = rows[0]
        return hmac.compare_digest(expected, _scrypt_hash_secret(secret, salt))

    def affiliations(self, below: str = "") -> list[str]:
        """Return the sorted names of an affiliation and its descendants, or by default of all affiliations."""
        if not below:
            return [row[0] for row in self._execute_sql("SELECT name FROM affiliations ORDER BY name")]
        query = "SELECT name FROM affiliations WHERE name = ? OR substr(name, 1, ?) = ? ORDER BY name"
        return [row[0] for row in self._execute_sql(query, _affiliation_query_parameters(below))]

    def has_affiliation(self, name: str) -> bool:
        """Return whether the CA's database has an affiliation with this dotted name, such as `org1.lab`."""
        return bool(self._execute_sql("SELECT 1 FROM affiliations WHERE name = ?", [name]))

    def add_affiliations(self, names: Iterable[str]) -> None:
        """Add these affiliations, such as `org1.lab`, to the CA's database, skipping those that already exist."""
        with self.transaction():
            for name in names:
                self._db.execute("INSERT OR IGNORE INTO affiliations VALUES (?)", [name])

    def remove_affiliations(self, names: Iterable[str]) -> None:
        """Delete exactly these affiliations from the CA's database, without their descendants or identities."""
        with self.transaction():
            for name in names:
                self._db.execute("DELETE FROM affiliations WHERE name = ?", [name])

    def add_certificate(self, id_: str, certificate: x509.Certificate) -> None:
        """Record a certificate that was issued to an identity, unless it is already recorded."""
        values = (
            serial_hex(certificate.serial_number),
            authority_key_hex(certificate),
            id_,
            certificate_pem(certificate).decode(),
            certificate.not_valid_after_utc.timestamp(),
        )
        self._execute_sql(
            "INSERT OR IGNORE INTO certificates (serial, aki, id, pem, expires) VALUES (?, ?, ?, ?, ?)", values
        )

    def certificates(self, conditions: Sequence[tuple[str, object]] = ()) -> list[IssuedCertificate]:
        """Return the issued certificates that meet all (SQL condition, value) pairs, such as ``("revoked > ?", 0)``."""
        where = " AND ".join(condition for condition, _ in conditions) or "1"
        query = f"SELECT serial, aki, id, pem, expires, revoked FROM certificates WHERE {where} ORDER BY rowid"  # noqa: S608 -- conditions are ours, values are bound
        return [IssuedCertificate(*row) for row in self._execute_sql(query, [value for _, value in conditions])]

    def revoke(self, certificates: Iterable[IssuedCertificate], reason: int) -> None:
        """Mark certificates as revoked from now on, with a numeric reason code."""
        now = datetime.datetime.now(datetime.UTC).timestamp()
        with self.transaction():
            for certificate in certificates:
                self._db.execute(
                    "UPDATE certificates SET revoked = ?, reason = ? WHERE serial = ? AND aki = ?",
                    (now, reason, certificate.serial, certificate.aki),
                )

    def _execute_sql(self, query: str, values: Sequence[Any] | Mapping[str, Any] = ()) -> list[tuple[Any, ...]]:
        with self._lock:
            return self._db.execute(query, values).fetchall()


def serial_hex(serial: int) -> str:
    """Return a certificate's serial number in lower-case hex, without leading zeros."""
    return f"{serial:x}"


def authority_key_hex(certificate: x509.Certificate) -> str:
    """Return a certificate's authority key identifier, which names its issuer's key, in hex without leading zeros."""
    identifier = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    return (identifier or b"").hex().lstrip("0")


def _affiliation_query_parameters(affiliation: str) -> tuple[str, int, str]:
    """Return (name, prefix length, prefix), the SQL parameters that match an affiliation and its descendants."""
    prefix = affiliation + "."
    return affiliation, len(prefix), prefix


def _scrypt_hash_secret(secret: str, salt: bytes) -> bytes:
    return hashlib.scrypt(secret.encode(), salt=salt, n=2**13, r=8, p=1)
