"""Fabric identities: an MSP id and an X.509 certificate, with or without the private key."""

from __future__ import annotations

import datetime
import json
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.utils import CryptographyDeprecationWarning
from cryptography.x509.oid import NameOID, PublicKeyAlgorithmOID
from fabric_protos.msp import identities_pb2
from google.protobuf.message import DecodeError

from hlf import hsm, signing
from hlf.osutil.pip_hint import shell_command
from hlf.osutil.textfile import as_pem, read_pem

ATTRIBUTES_OID = x509.ObjectIdentifier("1.2.3.4.5.6.7.8.1")
"""The extension in which Fabric CA puts attributes: raw JSON, not wrapped in DER."""

CERTIFICATE_ERRORS = (
    ValueError,
    TypeError,
    UnsupportedAlgorithm,
    x509.DuplicateExtension,
    x509.InvalidVersion,
    x509.UnsupportedGeneralNameType,
    CryptographyDeprecationWarning,  # raised if warnings are configured as errors
)
"""Everything that `cryptography` raises for a malformed certificate. These exceptions have no common base class."""

NODE_OUS = ("client", "peer", "admin", "orderer")

_KEY_KINDS = {
    PublicKeyAlgorithmOID.EC_PUBLIC_KEY: "ECDSA",
    PublicKeyAlgorithmOID.ED25519: "Ed25519",
    PublicKeyAlgorithmOID.RSAES_PKCS1_v1_5: "RSA",
}
_CACHE_SIZE, _MAX_CACHED_BYTES = 1024, 8192


class InvalidIdentity(ValueError):  # noqa: N818 -- Fabric's own words for it
    """An identity that cannot be read, or that its MSP does not accept."""


class UnusableKey(InvalidIdentity):
    """An MSP folder's key cannot sign. `remedy` says what to do."""

    def __init__(self, message: str, remedy: str = "") -> None:
        super().__init__(message)
        self.remedy = remedy
        self.add_note(remedy)


@dataclass(frozen=True)
class Identity:
    """An MSP id and a certificate, in the exact bytes that identify a transaction's creator or endorser."""

    msp_id: str
    certificate_pem: bytes = field(repr=False)

    @classmethod
    def deserialize(cls, data: bytes) -> Identity:
        """Parse a ``SerializedIdentity``. The certificate is parsed, but not validated against an MSP.

        Raises:
            InvalidIdentity: The bytes are not an identity, or do not hold a certificate.
        """
        return _deserialize_cached(data) if len(data) <= _MAX_CACHED_BYTES else _deserialize(data)

    def serialize(self) -> bytes:
        """Return the MSP ID and certificate as the bytes of a `SerializedIdentity` protobuf message."""
        return self._serialized

    @cached_property
    def _serialized(self) -> bytes:
        message = identities_pb2.SerializedIdentity(mspid=self.msp_id, id_bytes=self.certificate_pem)
        serialized: bytes = message.SerializeToString()
        return serialized

    @cached_property
    def certificate(self) -> x509.Certificate:
        """The parsed certificate.

        Raises:
            InvalidIdentity: The identity does not hold a certificate in PEM.
        """
        try:
            certificate = x509.load_pem_x509_certificate(self.certificate_pem)
            # Force lazy parsing now, so that a malformed certificate cannot raise at some later use.
            _ = certificate.subject, certificate.issuer, certificate.extensions
            if certificate.serial_number < 0:
                raise ValueError("negative serial number")  # as Go's parser does
        except CERTIFICATE_ERRORS as error:
            raise InvalidIdentity(f"the identity of {self.msp_id!r} holds no certificate in PEM: {error}") from error
        return certificate

    @cached_property
    def public_key(self) -> signing.PublicKey:
        """The public key in the identity's certificate.

        Raises:
            InvalidIdentity: The key is unreadable, or neither ECDSA nor Ed25519.
        """
        try:
            key = self.certificate.public_key()
        except CERTIFICATE_ERRORS as error:
            raise InvalidIdentity("the certificate holds a public key that cannot be read") from error
        if not isinstance(key, signing.PublicKey):
            raise InvalidIdentity("the certificate's public key is not ECDSA, and not Ed25519 either")
        return key

    @property
    def ecdsa_key(self) -> ec.EllipticCurvePublicKey:
        """The certificate's public key, which must be ECDSA if this program is to sign with the identity.

        Raises:
            InvalidIdentity: The key is not an ECDSA key.
        """
        if not isinstance(self.public_key, ec.EllipticCurvePublicKey):
            raise InvalidIdentity("the certificate's public key is not ECDSA, the only kind that signs here")
        return self.public_key

    def verify(self, message: bytes, signature: bytes) -> bool:
        """Return whether this identity signed ``message``. ECDSA signatures with a high S value are rejected."""
        return signing.verify(self.public_key, message, signature)

    @property
    def common_name(self) -> str:
        """The common name (CN) in the certificate's subject, or "" if it has none."""
        names = self.certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        return str(names[0].value) if names else ""

    @cached_property
    def organizational_units(self) -> tuple[str, ...]:
        """The organisational units (OUs) in the certificate's subject."""
        names = self.certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATIONAL_UNIT_NAME)
        return tuple(str(name.value) for name in names)

    @cached_property
    def role(self) -> str | None:
        """The identity's NodeOU (client, peer, admin or orderer), or None if it has none or several."""
        roles = [unit for unit in self.organizational_units if unit in NODE_OUS]
        return roles[0] if len(roles) == 1 else None

    @cached_property
    def attributes(self) -> dict[str, str]:
        """The attributes that a Fabric CA wrote into the certificate, by name. Empty if there are none.

        Raises:
            InvalidIdentity: The certificate's attribute extension is malformed.
        """
        try:
            extension = self.certificate.extensions.get_extension_for_oid(ATTRIBUTES_OID).value
            assert isinstance(extension, x509.UnrecognizedExtension)
            attributes = json.loads(extension.value)["attrs"]
        except x509.ExtensionNotFound:
            return {}
        except (ValueError, KeyError, TypeError) as error:
            raise InvalidIdentity("the certificate's attribute extension is malformed") from error
        if not isinstance(attributes, dict) or not all(isinstance(value, str) for value in attributes.values()):
            raise InvalidIdentity("the certificate's attribute extension is malformed")
        return attributes


def _deserialize(data: bytes) -> Identity:
    """Parse a `SerializedIdentity` message into an `Identity`, and check that its certificate is readable."""
    message = identities_pb2.SerializedIdentity()
    try:
        message.ParseFromString(data)
    except DecodeError as error:
        raise InvalidIdentity("could not deserialize a SerializedIdentity") from error
    identity = Identity(message.mspid, message.id_bytes)
    _ = identity.certificate
    return identity


# Cached, because a few identities sign nearly everything on a channel.
_deserialize_cached = lru_cache(_CACHE_SIZE)(_deserialize)


@dataclass(frozen=True)
class SigningIdentity:
    """A Fabric identity (MSP ID and certificate) with its private key, so that it can sign. `repr` omits the key."""

    identity: Identity
    private_key: ec.EllipticCurvePrivateKey = field(repr=False, compare=False)

    @classmethod
    def from_msp_dir(
        cls, path: str | Path, msp_id: str, *, environ: Mapping[str, str] | None = None
    ) -> SigningIdentity:
        """Load an identity from an MSP folder: a certificate in `signcerts` and its private key in `keystore`.

        If `keystore` lacks the key, it is looked for in the HSM that CORE_PEER_BCCSP_PKCS11_LIBRARY, _LABEL and _PIN
        name, in `environ` or by default in the process's environment.

        Raises:
            InvalidIdentity: The directory lacks a certificate or its key.
            HSMError: The HSM cannot be used, or lacks the key.
        """
        directory = Path(path)
        if not (directory / "signcerts").is_dir() and (directory / "msp" / "signcerts").is_dir():
            directory /= "msp"  # a user's folder, as cryptogen and fabric-ca-client make it
        keys = list(_ecdsa_private_keys_in_folder(directory / "keystore"))
        certified = list(_identities_in_folder(directory / "signcerts", msp_id))
        if not certified:
            raise InvalidIdentity(f"{directory / 'signcerts'} holds no certificate")
        identities = [each for each in certified if _key_kind(each) == "ECDSA"]
        if not identities:
            raise UnusableKey(
                f"the certificate in {directory / 'signcerts'} has an {_key_kind(certified[0])} key, and only ECDSA "
                "keys can sign here",
                "Enrol the identity again with an ECDSA key on P-256 or P-384, as `fabric-ca-client` does by default.",
            )
        for identity in identities:
            for key in keys:
                if key.public_key() == identity.public_key:
                    return cls(identity, key)
        environ = os.environ if environ is None else environ
        if environ.get(hsm.LIBRARY):
            return cls(identities[0], hsm.TokenKey(identities[0].ecdsa_key, environ, directory))
        raise _missing_key_error(directory / "keystore", identities[0])

    @classmethod
    def from_wallet(cls, path: str | Path, label: str = "") -> SigningIdentity:
        """Read an identity from a file system wallet of Fabric's official SDKs.

        Args:
            path: The wallet's folder, or the file of one identity, such as ``wallet/appUser.id``.
            label: The identity's name in the wallet. It may be omitted if the wallet has only one identity.

        Raises:
            InvalidIdentity: The identity is missing or malformed, or its key is in an HSM. No message quotes the key.
        """
        file = _wallet_file(Path(path), label)
        try:
            entry = json.loads(file.read_bytes())
            if "enrollment" in entry:  # SDK 1.x stores the key in a separate file
                enrollment = entry["enrollment"]
                key = file.with_name(f"{enrollment['signingIdentity']}-priv")
                return cls.from_pem(entry["mspid"], str(enrollment["identity"]["certificate"]).encode(), key)
            credentials = entry["credentials"]
            if entry.get("type") != "HSM-X.509":
                certificate, secret = (str(credentials[name]).encode() for name in ("certificate", "privateKey"))
                return cls.from_pem(entry["mspId"], certificate, secret)
        except InvalidIdentity:
            raise
        except OSError as error:
            raise InvalidIdentity(f"{file}: {error.strerror}") from error
        except (ValueError, KeyError, TypeError):
            raise InvalidIdentity(f"{file} is not an identity of a wallet") from None  # the cause could quote the key
        raise InvalidIdentity(f"{file}: its key is in a device: pass the Identity, and `sign` for the device")

    @classmethod
    def from_pem(
        cls,
        msp_id: str,
        certificate: str | bytes | Path,
        key: str | bytes | Path,
        password: bytes | None = None,
    ) -> SigningIdentity:
        """Read a certificate and its private key, each given as a file or as PEM itself.

        Args:
            msp_id: The organisation's MSP id.
            certificate: The certificate: the path of its file, or its text or bytes.
            key: The key, PKCS#8 or SEC 1: the path of its file, or its text or bytes.
            password: The key's password, if it is encrypted.

        Raises:
            InvalidIdentity: The certificate or the key cannot be read, or the key is not the certificate's. The error
                message quotes neither.
        """
        identity = Identity(msp_id, _load_pem(certificate, "certificate"))
        public_key = identity.ecdsa_key
        content = _load_pem(key, "key")
        try:
            private = serialization.load_pem_private_key(content, password)
        except (ValueError, TypeError, UnsupportedAlgorithm) as error:
            # The library's message does not include the key, so it is safe to quote.
            raise InvalidIdentity(
                f"no identity: {_describe_source(key, 'key')} is not a private key in PEM: {error}"
            ) from error
        if not isinstance(private, ec.EllipticCurvePrivateKey) or private.public_key() != public_key:
            owner = _describe_source(certificate, "certificate")
            raise InvalidIdentity(f"{_describe_source(key, 'key')} does not belong to the certificate in {owner}")
        return cls(identity, private)

    @property
    def msp_id(self) -> str:
        """The MSP ID of the identity's organisation, such as `Org1MSP`."""
        return self.identity.msp_id

    def serialize(self) -> bytes:
        """Return the MSP ID and certificate as `SerializedIdentity` protobuf bytes, without the private key."""
        return self.identity.serialize()

    def sign(self, message: bytes) -> bytes:
        """Return the low-S ECDSA signature of the message's SHA-256 hash, in DER."""
        return signing.sign(self.private_key, message)

    def sign_digest(self, digest: bytes) -> bytes:
        """Return the low-S ECDSA signature of a precomputed SHA-256 digest, in DER."""
        return signing.sign_digest(self.private_key, digest)


def _identities_in_folder(directory: Path, msp_id: str) -> Iterator[Identity]:
    """Yield an identity for each certificate file in a folder, by file name, with expired certificates last."""
    certificates = []
    for file in _sorted_files_in_folder(directory):
        identity = Identity(msp_id, read_pem(file))
        try:
            end = identity.certificate.not_valid_after_utc
        except InvalidIdentity:
            continue  # another program's file
        certificates.append((end <= datetime.datetime.now(datetime.UTC), identity))
    yield from (identity for _, identity in sorted(certificates, key=lambda pair: pair[0]))


def _key_kind(identity: Identity) -> str:
    return _KEY_KINDS.get(identity.certificate.public_key_algorithm_oid, "unsupported")


def _missing_key_error(keystore: Path, identity: Identity) -> UnusableKey:
    in_hsm = f"For a key in an HSM, set {hsm.LIBRARY}, _LABEL and _PIN."
    for file in _sorted_files_in_folder(keystore):
        if b"ENCRYPTED" in read_pem(file):
            command = shell_command(["openssl", "pkey", "-in", str(file), "-out", str(keystore / "decrypted_sk")])
            return UnusableKey(
                f"the key {file} is encrypted, and a passphrase cannot be given for it",
                f"Decrypt it with `{command}`, or move it into an HSM. {in_hsm}",
            )
    return UnusableKey(
        f"{keystore} holds no key for the certificate of {identity.common_name!r}",
        f"Enrol the identity again, or put its key there. {in_hsm}",
    )


def _ecdsa_private_keys_in_folder(directory: Path) -> Iterator[ec.EllipticCurvePrivateKey]:
    for file in _sorted_files_in_folder(directory):
        try:
            key = serialization.load_pem_private_key(read_pem(file), None)
        except (ValueError, TypeError, UnsupportedAlgorithm):
            continue  # another program's file; a key that fits may follow
        if isinstance(key, ec.EllipticCurvePrivateKey):
            yield key


def _sorted_files_in_folder(directory: Path) -> list[Path]:
    return sorted(path for path in directory.glob("*") if path.is_file())


def _wallet_file(path: Path, label: str) -> Path:
    """Return the path of an identity's file in a Fabric wallet: `label.id`, or `label/label` for version 1 SDKs."""
    if not path.is_dir():
        return path
    known = {file.stem: file for file in path.glob("*.id")}
    known |= {entry.name: entry / entry.name for entry in path.iterdir() if (entry / entry.name).is_file()}
    if label in known:
        return known[label]
    if len(known) == 1 and not label:
        return next(iter(known.values()))
    problem = f"no identity {label!r}" if label else "no single identity"
    raise InvalidIdentity(f"{path} holds {problem}; there are: {', '.join(sorted(known)) or 'none'}")


def _load_pem(source: str | bytes | Path, argument: str) -> bytes:
    """Return PEM bytes from PEM text, PEM bytes or a file path.

    Neither the error nor its causes quote `source`, which may be a private key that was mistaken for a path.
    """
    if isinstance(source, bytes):
        return as_pem(source)
    if isinstance(source, str) and "-----BEGIN" in source:
        return source.encode()
    reason = "no path"
    try:
        return read_pem(Path(source))
    except OSError as error:
        reason = error.strerror or reason
    except ValueError:
        pass  # a zero byte, which no path has
    raise InvalidIdentity(f"no identity: what was given as `{argument}` is neither PEM nor a readable file ({reason})")


def _describe_source(source: str | bytes | Path, argument: str) -> str:
    """Describe a key or certificate argument for an error message, by path or name but never by content."""
    if not isinstance(source, bytes) and "-----BEGIN" not in str(source):
        return str(source)  # it was read, so it is a path
    return f"what was given as `{argument}`"
