"""Enrol a device: register it, and write the credentials file that is copied to the machine."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlsplit

from fabric_fl.devices.certificate import ensure_certificate
from fabric_fl.devices.errors import DeviceError
from fabric_fl.devices.registry import Register
from hlf.osutil.json_files import write_json


def add_device(folder: Path, name: str, url: str, file: Path) -> None:
    """Register a device, and write its credentials file. Anyone who has the file can act as that device.

    Args:
        folder: The organisation's folder for devices.
        name: The device's name.
        url: The URL at which the device reaches the service, such as https://plant.example:8443.
        file: The credentials file to write.

    Raises:
        DeviceError: The name or URL is not valid, a device of that name is already registered, or a file cannot be
            written.
    """
    host = _parse_https_host(url)
    with Register(folder) as register:
        secret = register.add(name)
        try:
            fields = {"name": name, "secret": secret, "url": url.rstrip("/"), "root": ensure_certificate(folder, host)}
            write_json(file, fields, durable=True, indent=1)
        except OSError as error:
            register.remove(name)  # The device's secret was not saved.
            raise DeviceError(
                f"{error.filename or file} cannot be written: {error.strerror}", code="FL-DEVICE-OUT"
            ) from error


def _parse_https_host(url: str) -> str:
    try:
        parts = urlsplit(url)
        surplus = (parts.path.strip("/"), parts.query, parts.fragment, parts.username)
        if parts.scheme == "https" and parts.hostname and parts.port != 0 and not any(surplus):
            return parts.hostname
    except ValueError:  # a port that is not a number, brackets without an address
        pass
    raise DeviceError(f"{url!r} is not an address that starts with https://", code="FL-DEVICE-URL")
