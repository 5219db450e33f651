"""Find certificates that have expired or will expire soon."""

from __future__ import annotations

import datetime
from pathlib import Path

from cryptography import x509

from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.fabric.caconfig import warning_period
from fabric_fl.network.plan import load


def check_certificates(root: Path, now: datetime.datetime, renew: str = "`fabric-fl network renew`") -> list[Finding]:
    """Find certificates in use below `root` that have expired or expire soon, which is usually within 30 days.

    Args:
        root: The network's directory, or one organisation's folder.
        now: The current time, with a time zone.
        renew: The command that renews them.
    """
    return [
        Finding(
            f"the certificate {path.relative_to(root)} {'ended' if end <= now else 'ends'} on {end:%Y-%m-%d %H:%M} UTC",
            f"{renew} renews all that expire, and no task stops. "
            "If you enrolled a certificate yourself, enrol it again.",
        )
        for path, end in expiring(root, now + warning_period())
    ]


def expiring(root: Path, until: datetime.datetime) -> list[tuple[Path, datetime.datetime]]:
    """Return the file and the end of each certificate in use below `root` that is not valid beyond `until`."""
    folders = _folders_in_use(Home(root))
    files = {path for folder in folders for pattern in ("*.pem", "*.crt") for path in folder.rglob(pattern)}
    ends = ((path, each.not_valid_after_utc) for path in sorted(files) for each in _read_pem_certificates(path))
    return [(path, end) for path, end in ends if end <= until]


def _folders_in_use(home: Home) -> list[Path]:
    """Return the folders whose certificates this machine's nodes and clients present.

    A Fabric network also keeps the founding certificates of other members' orderers, and the folders of nodes that it
    no longer runs. Nothing here renews those, and their end does no harm.
    """
    if not home.record.exists() or (plan := load(home)).engine != "fabric" or plan.guests:
        return [home.root]
    from fabric_fl.network.fabric.engine import local_enrolments, local_topology
    from fabric_fl.network.fabric.layout import FabricLayout
    from fabric_fl.network.fabric.topology import load_topology

    layout = FabricLayout.of(home)
    topology = load_topology(plan.consortium, layout)
    folders = [home.organisation(member.name) for member in plan.members]
    for authority in local_topology(plan, topology).authorities:
        identities = local_enrolments(authority, plan, topology, home)
        folders += [
            layout.node(authority.name),
            *(path for each in identities for path in (each.msp, each.tls) if path),
        ]
    return folders


def _read_pem_certificates(path: Path) -> list[x509.Certificate]:
    try:
        content = path.read_bytes()
        return x509.load_pem_x509_certificates(content) if b"BEGIN CERTIFICATE" in content else []
    except (OSError, ValueError):
        return []  # deleted meanwhile, or not a certificate
