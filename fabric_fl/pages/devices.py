"""The page about the organisation's own machines: who calls, who is silent, who had a part in the last round."""

from __future__ import annotations

import time
from dataclasses import dataclass

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, Response
from starlette.routing import Route

from fabric_fl.devices.register import Device, ago
from fabric_fl.pages import reports
from fabric_fl.pages.organisation import Devices, Organisation
from fabric_fl.pages.service import Service
from fabric_fl.pages.site import Pages
from fl_device.errors import REMEDIES

_SHOWN = 500
"""Devices on the page; the command lists all."""


@dataclass(frozen=True)
class ShownDevice:
    """A device as the page shows it."""

    name: str
    state: str
    called: str
    examples: int
    share: float
    remedy: str


def device_route(service: Service, pages: Pages, organisation: Organisation) -> Route:
    """Return the page's address. It is made anew for each reader: the ledger does not tell when a device has called."""

    def page(request: Request) -> Response:
        devices = organisation.devices()
        with service.reading() as reading:
            names = reports.names(reading)
        return HTMLResponse(pages.render("devices.html", request, {"names": names, **_values(devices, time.time())}))

    async def endpoint(request: Request) -> Response:
        return await run_in_threadpool(page, request)

    return Route("/devices", endpoint)


def _values(registered: Devices, now: float) -> dict[str, object]:
    devices, last = [_shown(device, now) for device in registered.all], registered.last
    needy = sorted((device for device in devices if device.state != "ready"), key=lambda device: device.state)
    return {
        "devices": [*needy, *(device for device in devices if device.state == "ready")][:_SHOWN],
        "number": len(devices),
        "problems": [device for device in needy if device.state == "problem"],
        "silent": sum(device.state == "silent" for device in devices),
        "largest": max((device.share for device in devices), default=0),
        "last": last,
        "ended": ago(last.ended, now) if last else "",
    }


def _shown(device: Device, now: float) -> ShownDevice:
    state = "silent" if device.silent(now) else "problem" if device.problem else "ready"
    remedy = REMEDIES.get(device.problem or "", "")
    called = ago(device.seen, now)
    return ShownDevice(device.name, state, called, device.examples, device.share, f"{device.problem}: {remedy}")
