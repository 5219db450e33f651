"""A device that can reach its organisation only through a company's proxy."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress

import numpy as np
import pytest
from plants import Plant

from fabric_fl.devices.enrolment import add_device
from fl_device.client import Device, Identity
from fl_device.data import OwnData


class Proxy:
    """Take CONNECT requests, and lead all of them to one address of this machine."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.leads_to = ("", 0)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://press:se%40cret@127.0.0.1:{self._listener.getsockname()[1]}"
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()

    def _serve(self) -> None:
        try:
            client, _ = self._listener.accept()
        except OSError:  # nobody came
            return
        with client, socket.create_connection(self.leads_to) as service:
            request = b""
            while not request.endswith(b"\r\n\r\n"):
                request += client.recv(1)
            self.asked.append(request.decode())
            client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            back = threading.Thread(target=self._copy, args=(service, client))
            back.start()
            self._copy(client, service)
            back.join()

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while content := source.recv(65536):
                target.sendall(content)
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)  # ends the waiting
        self._listener.close()
        self._thread.join()


@pytest.fixture
def proxy(plant: Plant) -> Iterator[Proxy]:
    proxy = Proxy()
    yield proxy
    proxy.close()


def test_device_connects_through_the_proxy_in_the_environment(
    plant: Plant, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = plant.folder / "far.json"
    add_device(plant.folder / "devices", "far", "https://plant.example:8443", file)
    np.savez(plant.folder / "far.npz", x=np.zeros((5, 3)), y=np.zeros(5))
    proxy.leads_to = plant.start().address
    monkeypatch.setenv("https_proxy", proxy.url)
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.delenv("NO_PROXY", raising=False)
    machine = Device(Identity.load(file), OwnData(plant.folder / "far.npz"))

    assert machine.step() >= 1  # nothing to do yet
    machine.disconnect()

    first, *headers = proxy.asked[0].split("\r\n")
    assert first.startswith("CONNECT plant.example:8443 HTTP/1.")
    assert "Proxy-Authorization: Basic cHJlc3M6c2VAY3JldA==" in headers  # press:se@cret
    assert plant._trainer._collector.register.ready() == {"far": 5}
