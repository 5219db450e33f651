"""Run a pod's containers as plain processes, in place of a kubelet.

For `Pod`, a folder stands for the pod's file system, and free ports of the loopback interface for its ports. This shows
that commands, paths, variables and probes fit together. `PodInImage` also shows the image, the user and the mounts.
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
from images import Mount
from manifests import containers
from waiting import wait_for

from hlf.osutil.ports import free_ports


def secret_of(profile):
    """Return the Secret that kubernetes.md makes from an organisation's folder, without a guest's block."""
    files = {name: profile / name for name in ("connection.json", "participant.json")}
    files |= {"cert.pem": next(profile.glob("msp/signcerts/*")), "priv_sk": next(profile.glob("msp/keystore/*"))}
    return {key: file.read_text() for key, file in files.items()}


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
        for volume in {mount["name"] for each in self._containers.values() for mount in each["volumeMounts"]}:
            self.volume(volume).mkdir(parents=True, exist_ok=True)
        for name, content in sources.items():
            self.update(name, content)

    def volume(self, name):
        """Return the folder with a volume's files."""
        return self.root / "volumes" / name

    def update(self, name, content):
        """Change a Secret or a ConfigMap as the kubelet does, by replacing the link `..data` above its files."""
        for volume in self._spec["volumes"]:
            source = volume.get("secret") or volume.get("configMap") or {}
            if source.get("secretName", source.get("name")) != name:
                continue
            folder, version = self.volume(volume["name"]), f"..{secrets.token_hex(4)}"
            for item in source.get("items") or [{"key": key, "path": key} for key in content]:
                if item["key"] not in content and source.get("optional"):
                    continue
                file, data = folder / version / item["path"], content[item["key"]]
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(data.encode() if isinstance(data, str) else data)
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

    def _mounts(self, name):
        """Return a container's mounts. As the kubelet does, this follows a `subPath` that is a link in its volume."""
        mounts = []
        for mount in self._containers[name]["volumeMounts"]:
            source = (self.volume(mount["name"]) / mount.get("subPath", "")).resolve()
            assert source.is_relative_to(self.volume(mount["name"]).resolve())
            source.mkdir(exist_ok=True)
            mounts.append(Mount(source, mount["mountPath"], mount.get("readOnly", False)))
        return mounts

    def _variables(self, name):
        def value(variable):
            reference = variable.get("valueFrom", {}).get("secretKeyRef")
            return self.sources[reference["name"]][reference["key"]] if reference else variable["value"]

        # The guard of the tests finds processes by its variable.
        given = {variable["name"]: value(variable) for variable in self._containers[name].get("env", ())}
        return {VARIABLE: os.environ.get(VARIABLE, "")} | given

    def _call(self, name, command):
        """Return the arguments of `subprocess`. Only paths in the pod's mounts lead into its folder."""
        for source, target, _ in self._mounts(name):
            if not (link := self.root / target[1:]).exists():
                link.parent.mkdir(exist_ok=True)
                link.symlink_to(source)
        mounted = "|".join(mount["mountPath"] for each in self._containers.values() for mount in each["volumeMounts"])

        def local(text):
            text = re.sub(rf'(?<![^\s="])({mounted})\b', lambda match: f"{self.root}{match[1]}", text)
            return re.sub(r"0\.0\.0\.0:(\d+)", lambda match: f"127.0.0.1:{self._free[int(match[1])]}", text)

        environment = {"HOME": str(self.root / "tmp"), "PYTHONUNBUFFERED": "1"}
        environment["PATH"] = f"{Path(sys.executable).parent}:{os.defpath}"
        environment |= {variable: local(value) for variable, value in self._variables(name).items()}
        return {"args": [*map(local, command)], "env": environment, "cwd": self.root, "stdin": subprocess.DEVNULL}

    @staticmethod
    def _kill(process):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class PodInImage(Pod):
    """A pod whose containers run in their images, with their user and their mounts.

    Args:
        images: The images by their tags.
        machine: The test's machine whose network and host names the pod has.
    """

    def __init__(self, template, root, sources, images, machine):
        super().__init__(template, root, sources)
        self._images, self._in_network = images, machine.in_network
        self._names = Mount(machine.folder / "hosts", "/etc/hosts", is_read_only=True)
        for volume in (root / "volumes").iterdir():
            os.chown(volume, 0, self._spec["securityContext"]["fsGroup"])
            volume.chmod(0o2775)

    def get(self, path, port, scheme):
        return self.answer(path, port, scheme)[0]

    def answer(self, path, port="monitor", scheme="HTTP"):
        """Return the status and the text of an answer at one of the pod's ports; 0 if nothing listens."""
        (number,) = (number for number, free in self._free.items() if free == self.ports[port])
        ask = f"import urllib.request as r; print(r.urlopen('{scheme.lower()}://127.0.0.1:{number}{path}').read().decode())"
        done = subprocess.run(
            [*self._in_network, sys.executable, "-c", ask], env={}, capture_output=True, text=True, check=False
        )
        return 0 if done.returncode else 200, done.stdout

    def _call(self, name, command):
        user = "{runAsUser}:{runAsGroup}".format_map(self._spec["securityContext"])
        image = self._images[self._containers[name]["image"]]
        words = image.container(command, self._variables(name), [*self._mounts(name), self._names], user=user)
        return {"args": [*self._in_network, *words], "stdin": subprocess.DEVNULL}
