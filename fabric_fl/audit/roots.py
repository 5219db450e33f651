"""Read trusted root certificates, and compare them with those of a channel."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from fabric_fl.audit.finding import Finding
from fabric_fl.errors import FabricFLError
from hlf.osutil.textfile import read_pem


def read_roots(path: Path) -> list[x509.Certificate]:
    """Read the certificates of a PEM file, or of all files ``*.pem`` of a folder.

    Raises:
        FabricFLError: There is no certificate, or a file is not PEM (FL-AUDIT-ROOTS). Continuing would mean trusting
            the exporter.
    """
    try:
        files = sorted(path.glob("*.pem")) if path.is_dir() else [path]
        if not files:
            raise _unreadable_roots_error(f"the folder {path} has no file *.pem")
        return [certificate for file in files for certificate in _read_pem_certificates(file)]
    except OSError as error:
        raise _unreadable_roots_error(f"cannot read {error.filename or path}: {error.strerror}") from error


def root_certificates(roots: Mapping[str, Collection[x509.Certificate]]) -> dict[str, bytes]:
    """Return each organisation's root certificates in PEM, keyed by their file name in an audit export.

    They come from all configurations of the channel, because each block is checked against the one then in force.
    """
    return {
        f"certificates/{msp_id}.pem": b"".join(sorted(each.public_bytes(Encoding.PEM) for each in roots[msp_id]))
        for msp_id in sorted(roots)
    }


def fingerprint(certificate: x509.Certificate) -> str:
    """Return a certificate's SHA-256 fingerprint in hex, as ``openssl x509`` prints it but without colons."""
    return certificate.fingerprint(hashes.SHA256()).hex()


def compare_roots(
    roots: Mapping[str, Mapping[x509.Certificate, int]], trusted: Sequence[x509.Certificate]
) -> Iterator[Finding]:
    """Yield a finding for each difference between a channel's root certificates and those the auditor trusts.

    If a trusted certificate is missing from the channel, the channel lacks an organisation that the auditor believes to
    be in it.

    Args:
        roots: The channel's root certificates by MSP ID, each with the block that introduced it.
        trusted: Root certificates that the auditor trusts.
    """
    for msp_id in sorted(roots):
        for root, block in roots[msp_id].items():
            if root not in trusted:
                message = f"its root certificate {fingerprint(root)} is not among those that were given"
                yield Finding("certificate", msp_id, message, f"block {block}")
    known = {root for of_one in roots.values() for root in of_one}
    for root in dict.fromkeys(trusted):
        if root not in known:
            name = root.subject.rfc4514_string() or "without a name"
            yield Finding(
                "certificate", None, f"no organisation of the channel has the given {fingerprint(root)}", name
            )


def _read_pem_certificates(file: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(read_pem(file))
    except ValueError as error:
        raise _unreadable_roots_error(f"{file} holds no certificate in PEM") from error


def _unreadable_roots_error(message: str) -> FabricFLError:
    remedy = "Name a PEM file, or a folder of files *.pem, with the root certificates of the channel's organisations."
    return FabricFLError(message, code="FL-AUDIT-ROOTS", remedy=remedy)
