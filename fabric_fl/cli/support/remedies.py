"""Add suggested `fabric-fl` commands to the advice in errors that the Fabric library `hlf` raises."""

from __future__ import annotations

from fabric_fl.errors import FabricFLError

_ANSWERS = "`fabric-fl doctor` shows what does not answer."
_COMMANDS = {
    "FL-CA-UNAVAILABLE": "`fabric-fl network renew` renews the certificate of a CA that fabric-fl started.",
    "FL-GATEWAY": _ANSWERS,
    "FL-GATEWAY-COMMIT": "If it happens again, `fabric-fl doctor` shows who does not endorse.",
    "FL-GATEWAY-ENDORSE": _ANSWERS,
    "FL-GATEWAY-EVALUATE": _ANSWERS,
    "FL-GATEWAY-TLS": (
        "`fabric-fl doctor` shows certificates that expire, and `fabric-fl network renew` renews those of servers "
        "that fabric-fl started."
    ),
    "FL-IDENTITY-EXPIRED": "`fabric-fl enroll ENROLLMENT_ID` gets a new certificate.",
    "FL-IDENTITY-REFUSED": "`fabric-fl docs companies` says how an organisation is admitted.",
    "FL-PROFILE": "`fabric-fl network up` creates the folders of a local network, and repairs their files.",
}


def remedy(error: FabricFLError) -> str:
    """Return what a person can do about an error, with the commands that help."""
    return f"{error.remedy} {_COMMANDS.get(error.code, '')}".rstrip()
