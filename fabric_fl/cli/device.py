"""`fabric-fl device`: register, list and remove the devices that train as one organisation."""

from __future__ import annotations

import time
from dataclasses import asdict
from pathlib import Path

import click

from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.session import with_profile


@click.group(cls=CommandGroup)
def device() -> None:
    """Train on many devices as one organisation."""


@device.command()
@click.argument("name")
@click.option("--url", required=True, help="How the machine reaches you, such as https://plant.example:8443.")
@click.option("--out", "file", required=True, type=click.Path(path_type=Path), help="The file to copy to the machine.")
@with_profile
@with_output
def add(name: str, url: str, file: Path, profile: Path, out: Output) -> None:
    """Register the machine NAME, and write the file with which it takes part."""
    from fabric_fl.devices.enrolment import add_device

    add_device(_device_registry_folder(profile), name, url, file)
    out.text(
        f"Copy {file} to {name}, and delete it here. There, start: fl-device {file.name} DATA",
        {"name": name, "url": url, "file": str(file)},
    )


@device.command(name="list")
@with_profile
@with_output
def list_(profile: Path, out: Output) -> None:
    """List the machines, with their last contact, number of examples and share of the last round."""
    from fabric_fl.devices.registry import Register, ago

    with Register(_device_registry_folder(profile)) as register:
        devices = register.devices()
    now = time.time()
    rows = [
        (
            machine.name,
            ago(machine.seen, now),
            machine.examples or None,
            f"{machine.share:.1%}" if machine.share else None,
            machine.problem,
        )
        for machine in devices
    ]
    out.table(
        ("NAME", "CALLED", "EXAMPLES", "OF LAST ROUND", "PROBLEM"), rows, [asdict(machine) for machine in devices]
    )


@device.command()
@click.argument("name")
@with_profile
@with_output
def remove(name: str, profile: Path, out: Output) -> None:
    """Remove the machine NAME. Its next request is rejected."""
    from fabric_fl.devices.registry import Register

    with Register(_device_registry_folder(profile)) as register:
        register.remove(name)
    out.text(f"{name} does not take part any more.", {"name": name})


def _device_registry_folder(profile: Path) -> Path:
    from hlf.profile import ConnectionProfile

    return ConnectionProfile.load(profile).participant.devices
