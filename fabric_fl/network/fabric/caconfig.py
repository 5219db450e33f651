"""Generate the configuration file of a Fabric CA, fabric-ca-server-config.yaml."""

from __future__ import annotations

import yaml

from fabric_fl.network.fabric.topology import Authority

REGISTRAR = "registrar"
TLS_CERTIFICATE = "tls-cert.pem"
"""The CA's own TLS certificate. If the file is missing, the CA issues a new one when it starts."""
CERTIFICATE_HOURS = 8760  # a year, Fabric CA's own default


def render(authority: Authority, secret: str) -> str:
    """Return the configuration of an organisation's CA.

    Args:
        authority: The CA.
        secret: Enrolment secret of its registrar, the bootstrap identity.
    """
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
                "default": {"usage": ["digital signature"], "expiry": f"{CERTIFICATE_HOURS}h"},
                "profiles": {
                    "tls": {
                        "usage": ["signing", "key encipherment", "server auth", "client auth", "key agreement"],
                        "expiry": f"{CERTIFICATE_HOURS}h",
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
