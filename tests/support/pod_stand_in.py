"""Run a pod's containers as plain processes, in place of a kubelet.

A folder stands for the pod's file system, and free ports of the loopback interface for its ports. This shows that
commands, paths, variables and probes fit together. It shows nothing of the image, the user or read-only mounts.
"""

import os
import re
import secrets
import signal
import socket
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

from guard import VARIABLE
from manifests import containers
from waiting import wait_for

from hlf.osutil.ports import free_ports


class Pod(ExitStack):
    """A pod, whose processes end with the context.

    Args:
        template: The pod's template.
        root: The folder that stands for `/`.
        sources: The content of each Secret and ConfigMap, by name and key.
    """

    def __init__(self, template, root, sources):
        super().__init__()
        self.root, self._spec, self.sources = root, template["spec"], sources
        self._containers, self._processes = containers(template), {}
        ports = [port for each in self._containers.values() for port in each.get("ports", ())]
        self._free = dict(zip((port["containerPort"] for port in ports), free_ports(len(ports)), strict=True))
        self.ports = {port["name"]: self._free[port["containerPort"]] for port in ports}
        self._mounts = {
            mount["name"]: root / mount["mountPath"][1:]
            for each in self._containers.values()
            for mount in each["volumeMounts"]
        }
        for folder in self._mounts.values():
            folder.mkdir(parents=True, exist_ok=True)
        for name, content in sources.items():
            self.update(name, content)

    def update(self, name, content):
        """Change a Secret or a ConfigMap as the kubelet does, by replacing the link `..data` above its files."""
        for volume in self._spec["volumes"]:
            source = volume.get("secret") or volume.get("configMap") or {}
            if source.get("secretName", source.get("name")) != name:
                continue
            folder, version = self._mounts[volume["name"]], f"..{secrets.token_hex(4)}"
            for item in source.get("items") or [{"key": key, "path": key} for key in content]:
                file = folder / version / item["path"]
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(content[item["key"]])
                top = Path(item["path"]).parts[0]
                with suppress(FileExistsError):
                    (folder / top).symlink_to(f"..data/{top}")
            (folder / "..new").symlink_to(version)
            (folder / "..new").replace(folder / "..data")

    def initialise(self):
        """Run the init containers."""
        for container in self._spec.get("initContainers", ()):
            self.execute(container["name"], *container["command"])

    def execute(self, name, *command):
        """Run a command as `kubectl exec` does, and return its output."""
        done = subprocess.run(**self._call(name, command), capture_output=True, text=True, check=False, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start(self, name):
        container = self._containers[name]
        with (self.root / f"{name}.log").open("ab") as log:
            call = self._call(name, [*container["command"], *container.get("args", ())])
            self._processes[name] = subprocess.Popen(**call, stdout=log, stderr=log, start_new_session=True)
        self.callback(self._kill, self._processes[name])

    def stop(self, name):
        """Send SIGTERM, and return the exit status, which must come within the pod's grace period."""
        self._processes[name].terminate()
        return self._processes[name].wait(self._spec.get("terminationGracePeriodSeconds", 30))

    def log(self, name):
        return (self.root / f"{name}.log").read_text()

    def passes(self, name, kind):
        """Return whether a running container passes its probe of this kind, such as `readinessProbe`."""
        assert self._processes[name].poll() is None, self.log(name)
        probe = self._containers[name][kind]
        with suppress(OSError):
            if "httpGet" in probe:
                return 200 <= self.get(**probe["httpGet"]) < 400
            socket.create_connection(("127.0.0.1", self.ports[probe["tcpSocket"]["port"]]), 5).close()
            return True
        return False

    def get(self, path, port, scheme, **headers):
        """Return the status of a request like the kubelet's, which names the pod and checks no certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connect = partial(HTTPSConnection, context=context) if scheme == "HTTPS" else HTTPConnection
        with closing(connect("127.0.0.1", self.ports[port], timeout=5)) as connection:
            connection.request("GET", path, headers={"Host": "192.0.2.1", **headers})
            with connection.getresponse() as response:
                return response.status

    def wait_until_ready(self, name):
        for kind in ("startupProbe", "readinessProbe", "livenessProbe"):
            if kind in self._containers[name]:
                wait_for(lambda kind=kind: self.passes(name, kind), 120)

    def _call(self, name, command):
        """Return the arguments of `subprocess`. Only paths in this container's mounts lead into the pod's folder."""
        container = self._containers[name]
        mounted = "|".join(mount["mountPath"] for mount in container["volumeMounts"])

        def local(text):
            text = re.sub(rf"(?<![^\s=])({mounted})\b", lambda match: f"{self.root}{match[1]}", text)
            return re.sub(r"0\.0\.0\.0:(\d+)", lambda match: f"127.0.0.1:{self._free[int(match[1])]}", text)

        def value(variable):
            reference = variable.get("valueFrom", {}).get("secretKeyRef")
            return self.sources[reference["name"]][reference["key"]] if reference else local(variable["value"])

        # The guard of the tests finds processes by its variable.
        environment = {VARIABLE: os.environ.get(VARIABLE, ""), "HOME": str(self.root / "tmp")}
        environment |= {"PATH": f"{Path(sys.executable).parent}:{os.defpath}", "PYTHONUNBUFFERED": "1"}
        environment |= {variable["name"]: value(variable) for variable in container.get("env", ())}
        return {"args": [*map(local, command)], "env": environment, "cwd": self.root, "stdin": subprocess.DEVNULL}

    @staticmethod
    def _kill(process):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
