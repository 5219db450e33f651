"""Enrol a new identity with an organisation's certificate authority, through Fabric CA's REST API."""

from __future__ import annotations

import shutil
from pathlib import Path

from hlf.ca import CAClient
from hlf.mspdir import write_msp_dir
from hlf.profile import ConnectionProfile

ROLES = "admin,auditor,coordinator,trainer,validator"


def enrol(folder: Path) -> None:
    """Register and enrol an identity, and make it the one that the folder's profile connects with.

    Args:
        folder: the organisation's folder, with the profile that names its CA and its registrar.
    """
    profile = ConnectionProfile.load(folder)
    authority = profile.authority
    if authority.registrar is None:
        raise SystemExit(f"{profile.file} names no registrar for {authority.name}")
    client = CAClient(authority, profile.msp_id)
    registrar = client.enroll(*authority.registrar)
    secret = client.register(registrar, "auditor", attributes={"fl.roles": ROLES})
    identity = client.enroll("auditor", secret)
    shutil.rmtree(folder / "msp", ignore_errors=True)
    tls = [authority.tls_ca_certs] if authority.tls_ca_certs else []
    write_msp_dir(folder / "msp", ca_certs=[client.ca_certificates()], tls_ca_certs=tls, signer=identity)
