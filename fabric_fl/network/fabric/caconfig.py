"""Generate the configuration file of a Fabric CA, and decide how long certificates last."""

from __future__ import annotations

import datetime
import os
from typing import TYPE_CHECKING

import yaml

from fabric_fl.network.errors import NetworkError

if TYPE_CHECKING:
    from fabric_fl.network.fabric.topology import Authority

REGISTRAR = "registrar"
TLS_CERTIFICATE = "tls-cert.pem"
"""The CA's own TLS certificate. If the file is missing, the CA issues a new one when it starts."""
CERTIFICATE_HOURS = 8760  # a year, Fabric CA's own default
LIFETIME_VARIABLE = "FABRIC_FL_CERTIFICATE_MINUTES"
_FEWEST_MINUTES = 3  # Fabric CA rounds to minutes, and a renewal restarts every node.
_MONTH = datetime.timedelta(days=30)


def certificate_lifetime() -> datetime.timedelta:
    """Return how long new certificates last: a year, unless FABRIC_FL_CERTIFICATE_MINUTES shortens that.

    Raises:
        NetworkError: The variable is not a number of minutes in the allowed range.
    """
    minutes, most = os.environ.get(LIFETIME_VARIABLE), 60 * CERTIFICATE_HOURS
    if not minutes:
        return datetime.timedelta(minutes=most)
    if not (minutes.isdecimal() and _FEWEST_MINUTES <= int(minutes) <= most):
        raise NetworkError(
            f"{LIFETIME_VARIABLE} is {minutes!r}, which is not a whole number from {_FEWEST_MINUTES} to {most}",
            remedy="Correct it, or unset it for certificates that last a year.",
        )
    return datetime.timedelta(minutes=int(minutes))


def renewal_period() -> datetime.timedelta:
    """Return how long before its end a certificate is renewed: a month, or a third of a shorter lifetime."""
    return min(_MONTH, certificate_lifetime() / 3)


def warning_period() -> datetime.timedelta:
    """Return how long before its end a certificate counts as a problem: a month, or a sixth of a shorter lifetime."""
    return min(_MONTH, certificate_lifetime() / 6)


def render(authority: Authority, secret: str) -> str:
    """Return the configuration of an organisation's CA.

    Args:
        authority: The CA.
        secret: Enrolment secret of its registrar, the bootstrap identity.
    """
    validity = {"expiry": f"{certificate_lifetime() // datetime.timedelta(minutes=1)}m"}
    if os.environ.get(LIFETIME_VARIABLE):
        # A CA counts its own TLS certificate's lifetime from the backdated start, by default five minutes ago.
        validity["backdate"] = "1m"
    return yaml.safe_dump(
        {
            "port": authority.listen.port,
            "address": authority.listen.host,
            # No certificate file is set, so the CA issues its own, for the hosts in the `csr` section.
            "tls": {"enabled": True},
            "ca": {"name": authority.name},
            "registry": {
                "maxenrollments": -1,
                "identities": [
                    {
                        "name": REGISTRAR,
                        "pass": secret,
                        "type": "client",
                        "affiliation": "",
                        "attrs": {
                            "hf.Registrar.Roles": "*",
                            "hf.Registrar.DelegateRoles": "*",
                            "hf.Registrar.Attributes": "*",
                            "hf.Revoker": True,
                            "hf.GenCRL": True,
                            "hf.AffiliationMgr": True,
                        },
                    }
                ],
            },
            "affiliations": {},
            "db": {"type": "sqlite3", "datasource": "fabric-ca-server.db"},
            "signing": {
                "default": {"usage": ["digital signature"], **validity},
                "profiles": {
                    "tls": {
                        "usage": ["signing", "key encipherment", "server auth", "client auth", "key agreement"],
                        **validity,
                    },
                },
            },
            "csr": {
                "cn": authority.name,
                "names": [{"O": authority.organisation}],
                "hosts": list(authority.hosts),
                "ca": {"expiry": "131400h", "pathlength": 0},
            },
            # Repeated wrong secrets lock an identity, which stops guessing.
            "cfg": {"identities": {"passwordattempts": 10}},
            "operations": {"listenAddress": str(authority.operations)},
        },
        sort_keys=False,
    )
