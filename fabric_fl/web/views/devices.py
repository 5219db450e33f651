"""`/devices`: list the organisation's devices: their state, last contact and share of the last round's examples."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from fabric_fl.devices import LastRound
from fabric_fl.devices.registry import Device, ago
from fabric_fl.web.backend import Devices, Organisation
from fabric_fl.web.frame import Pages
from fabric_fl.web.rendering import Page
from fl_device.errors import REMEDIES

_SHOWN = 500
"""Devices on the page; the command lists all."""


@dataclass(frozen=True)
class ShownDevice:
    """One row in the list of the devices that train on the organisation's behalf.

    `called` is the time since the device's last contact, as text. `share` is its share of the last round's examples.
    """

    name: str
    state: str
    called: str
    examples: int
    share: float
    remedy: str


@dataclass(frozen=True, kw_only=True)
class DevicesPage(Page):
    """The page that lists the devices that train on the organisation's behalf, and their states."""

    template = "devices.html"

    devices: Sequence[ShownDevice]
    """Those that need attention first; at most 500."""
    number: int
    """How many are registered."""
    problems: Sequence[ShownDevice]
    """Those that have reported a problem."""
    silent: int
    """How many have stopped calling."""
    largest: float
    """The largest share that one device had in the last round."""
    last: LastRound | None
    """The last round in which they took part."""
    ended: str
    """How long ago that round ended."""


def device_route(pages: Pages, organisation: Organisation) -> Route:
    """Return the route /devices, which lists the organisation's training devices and their state.

    It is not cached, because a device's contact does not change the ledger.
    """

    def show(request: Request) -> Response:
        return pages.show(request, _devices_page(organisation.devices(), time.time()))

    return Route("/devices", show)


def _devices_page(registered: Devices, now: float) -> DevicesPage:
    """Build the page that lists the organisation's devices, beginning with those that have a problem or are silent."""
    devices, last = [_device_row(device, now) for device in registered.all], registered.last
    needy = sorted((device for device in devices if device.state != "ready"), key=lambda device: device.state)
    return DevicesPage(
        devices=[*needy, *(device for device in devices if device.state == "ready")][:_SHOWN],
        number=len(devices),
        problems=[device for device in needy if device.state == "problem"],
        silent=sum(device.state == "silent" for device in devices),
        largest=max((device.share for device in devices), default=0),
        last=last,
        ended=ago(last.ended, now) if last else "",
    )


def _device_row(device: Device, now: float) -> ShownDevice:
    state = "silent" if device.silent(now) else "problem" if device.problem else "ready"
    remedy = REMEDIES.get(device.problem or "", "")
    called = ago(device.seen, now)
    return ShownDevice(device.name, state, called, device.examples, device.share, f"{device.problem}: {remedy}")
