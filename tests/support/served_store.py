"""`fabric-fl store serve` for org2 of a devnet, in its own process. org3 may upload as a guest."""

from __future__ import annotations

import http.client
import http.server
import json
import os
import socket
import ssl
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from waiting import wait_for

from fabric_fl.blobs import BlobStore
from hlf.osutil.ports import free_ports
from hlf.profile import ConnectionProfile

MB = 2**20
QUOTA = 40 * MB
SHARE = "/Org2MSP/guests/Org3MSP"


class Served:
    def __init__(self, network, folder, library=None):
        self.network, self.log, (self.port,) = network, folder / "store.log", free_ports(1)
        self.url = f"https://localhost:{self.port}"
        self.blobs = Path(self.settings("org2").store)
        self.blobs.mkdir(exist_ok=True)
        (folder / "guests.json").write_text(json.dumps({"Org3MSP": QUOTA}))
        tls = next(network.organization("org2").parent.rglob("organizations/org2/tls"))
        options = ["--listen", f"127.0.0.1:{self.port}", "--guests", folder / "guests.json"]
        options += ["--tls-cert", tls / "server.crt", "--tls-key", tls / "server.key"]
        command = [sys.executable, "-m", "fabric_fl.cli", "store", "serve", "--profile", network.organization("org2")]
        with self.log.open("w") as log:
            environment = os.environ | ({"PYTHONPATH": str(library)} if library else {})
            self.process = subprocess.Popen([*command, *options], stderr=log, cwd=library, env=environment)

    def is_listening(self):
        assert self.process.poll() is None, self.log.read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def settings(self, name, **changes):
        return replace(ConnectionProfile.load(self.network.organization(name)).participant, **changes)

    def add(self, content):
        return BlobStore(self.blobs).put(content).digest

    def ask(self, msp, method, path, body=None, **headers):
        folder = self.network.organization(msp) / "msp" if isinstance(msp, str) else msp
        return ask_store(self.port, folder, method, path, body, **headers)


def ask_store(port, folder, method, path, body=None, **headers):
    """Return the status and body that a plain HTTPS client gets, with the certificate in an MSP folder."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if folder is not None:
        context.load_cert_chain(next(folder.glob("signcerts/*")), next(folder.glob("keystore/*")))
    connection = http.client.HTTPSConnection("localhost", port, context=context, timeout=60)
    try:
        connection.request(method, path, body, {name.replace("_", "-"): text for name, text in headers.items()})
        with connection.getresponse() as response:
            return response.status, response.read()
    finally:
        connection.close()


@contextmanager
def serving(network, folder, library=None):
    """Yield the server once it listens. Its log goes to `folder`, and the packages in `library` replace ours."""
    started = Served(network, folder, library)
    try:
        wait_for(started.is_listening, 60)
        yield started
    finally:
        started.process.terminate()
        started.process.wait()
