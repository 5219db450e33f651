"""`DeviceError`, raised if devices cannot be registered or served, and the advice for each of its error codes."""

from __future__ import annotations

from fabric_fl.errors import FabricFLError

_REMEDIES = {
    "FL-DEVICE-NAME": "Use 1 to 64 letters, digits, dots, hyphens and underscores, such as press-7.",
    "FL-DEVICE-EXISTS": "Choose another name; after a reinstallation, first run `fabric-fl device remove NAME`.",
    "FL-DEVICE-UNKNOWN": "`fabric-fl device list` shows the names.",
    "FL-DEVICE-URL": "Give the address that devices connect to, such as https://plant.example:8443.",
    "FL-DEVICE-LISTEN": "Name an address of this machine and a free port, such as 0.0.0.0:8443.",
    "FL-DEVICE-OUT": "Name a file in a folder that exists and is writable: --out FILE.",
    "FL-DEVICE-REGISTER": "Check that the folder can be written, and that its disk is not full.",
    "FL-DEVICE-NONE": "Add one, and copy its file to the machine: `fabric-fl device add NAME --url URL --out FILE`.",
}


class DeviceError(FabricFLError):
    """Devices cannot be registered, listed or served."""

    code = "FL-DEVICE-FAILED"

    def __init__(self, message: str, *, code: str, remedy: str | None = None) -> None:
        super().__init__(message, code=code, remedy=remedy or _REMEDIES.get(code))
