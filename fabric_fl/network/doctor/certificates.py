"""Find certificates that have expired or will expire soon."""

from __future__ import annotations

import datetime
from pathlib import Path

from cryptography import x509

from fabric_fl.network.doctor.finding import Finding

_SOON = datetime.timedelta(days=30)


def check_certificates(root: Path, now: datetime.datetime, renew: str = "`fabric-fl network renew`") -> list[Finding]:
    """Find certificates below `root` that have expired or expire within 30 days.

    Args:
        root: The network's directory, or one organisation's folder.
        now: The current time, with a time zone.
        renew: The command that renews them.
    """
    findings = []
    for path in sorted([*root.rglob("*.pem"), *root.rglob("*.crt")]):
        for certificate in _read_pem_certificates(path):
            end = certificate.not_valid_after_utc
            if end > now + _SOON:
                continue
            tense = "ended" if end <= now else "ends"
            name = path.relative_to(root)
            findings.append(
                Finding(
                    f"the certificate {name} {tense} on {end:%Y-%m-%d %H:%M} UTC",
                    f"{renew} renews all that expire, and no task stops. "
                    "If you enrolled a certificate yourself, enrol it again.",
                )
            )
    return findings


def _read_pem_certificates(path: Path) -> list[x509.Certificate]:
    try:
        content = path.read_bytes()
        return x509.load_pem_x509_certificates(content) if b"BEGIN CERTIFICATE" in content else []
    except (OSError, ValueError):
        return []  # deleted meanwhile, or not a certificate
