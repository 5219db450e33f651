"""What the tests in tests/containers need of a real Docker engine, and a checkout whose images they may remove."""

from __future__ import annotations

import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from pages import ROOT, Printed, activated

from fabric_fl.network.consortium import Versions
from fabric_fl.network.docker.client import Docker
from fabric_fl.network.engine import find_program
from fabric_fl.network.errors import DockerError

SAMPLES = Path(os.environ.get("FABRIC_SAMPLES", ""))
PROGRAMS = ("peer", "configtxgen", "configtxlator", "osnadmin", "fabric-ca-client")
"""The programs of Fabric's release that `network up` and fabric-samples run outside the containers."""
_TAGS = {"peer": Versions().version, "orderer": Versions().version, "ca": Versions().ca}
FABRIC_IMAGES = [f"hyperledger/fabric-{kind}:{tag}" for kind, tag in _TAGS.items()]
_PYTHON_IMAGES = ["python:3.11-slim", "python:3.15-slim"]
IMAGES = [*_PYTHON_IMAGES, *FABRIC_IMAGES, *(f"hyperledger/fabric-{kind}:latest" for kind in _TAGS), "busybox"]
_SILENT = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
_OF_SAMPLES = (
    "ps --all --filter label=service=hyperledger-fabric",
    "ps --all --filter label=com.docker.compose.project=compose",
    "ps --all --filter name=dev-peer --filter name=ccaas",
    "volume ls --filter name=example.com",
    "volume ls --filter label=com.docker.compose.project=compose",
    "images --filter reference=dev-peer*",
)
_LONG_AGO = 10**9


def docker(*arguments: str) -> str:
    """Run a command of Docker's client, and return its output."""
    done = subprocess.run(["docker", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def missing_for_docker(parts: Collection[str]) -> list[str]:
    """Return what these files of tests need, and this machine lacks. They download no image."""
    peer = find_program("peer", os.environ)
    needed = {
        "a user who is not root": os.getuid() != 0,
        "the environment that make creates for Python 3.11": Path(sys.prefix, "lib/python3.11").exists()
        and Path(sys.prefix, ".synced").exists(),
        "jq": shutil.which("jq"),
        "Fabric's release in FABRIC_BIN": all(find_program(name, os.environ) for name in PROGRAMS)
        and (peer.parents[1] / "config" / "core.yaml").exists(),
        "fabric-samples in FABRIC_SAMPLES": (SAMPLES / "test-network" / "network.sh").exists(),
    }
    try:
        engine = Docker.find()
        engine.require_supported()
    except DockerError as error:
        needed[f"a Docker engine ({error.message})"] = False
    else:
        needed["Docker's buildx plugin"] = not subprocess.call(["docker", "buildx", "version"], **_SILENT)
        needed |= {f"the image {image}": engine.has_image(image) for image in IMAGES}
        if "samples" in parts:
            needed["an engine without a test network, which `network.sh down` would remove"] = not has_test_network()
    return [name for name, is_there in needed.items() if not is_there]


def has_test_network() -> bool:
    """Return whether the engine has anything that fabric-samples' `network.sh down` removes."""
    return any(docker(*listing.split(), "--quiet") for listing in _OF_SAMPLES)


def engine_versions() -> dict[str, str]:
    """Return the versions of Docker's parts, and whether Fabric's images have come from a registry."""
    images = json.loads(docker("image", "inspect", *FABRIC_IMAGES))
    return {
        "Docker Engine": docker("version", "--format", "{{.Server.Version}}"),
        "Docker Compose": docker("compose", "version", "--short"),
        "Hyperledger Fabric": Versions().version,
        "Fabric CA": Versions().ca,
        "Fabric's images": "pulled" if all(image["RepoDigests"] for image in images) else "built locally",
    }


def containers_in(folder: Path) -> dict[str, dict]:
    """Return what Docker knows about each container of the network in a folder, by its name in `status`."""
    label = f"label=com.docker.compose.project.working_dir={folder / '.network'}"
    ids = docker("ps", "--all", "--quiet", "--filter", label).split()
    found = json.loads(docker("inspect", *ids)) if ids else []
    return {each["Config"]["Labels"]["com.docker.compose.service"]: each for each in found}


class Checkout:
    """A copy of the project's files, which runs with this environment's libraries, and on free ports.

    Each stage of its Dockerfiles gets a label, by which the tests find what they have built, and nothing else.
    """

    def __init__(self, folder: Path) -> None:
        self.folder, self.mark = folder / "fabric-fl", f"fabric-fl-test-{secrets.token_hex(6)}"
        listed = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!tests", ":!bench"]
        for name in subprocess.check_output(listed, cwd=ROOT, text=True).split("\0"):
            if (ROOT / name).is_file():
                (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.folder / name)
                os.utime(self.folder / name, (_LONG_AGO, _LONG_AGO))  # Otherwise make would install the copy.
        (self.folder / ".venv").symlink_to(sys.prefix)
        for name in ("chaincode/Dockerfile", "deploy/Dockerfile"):
            self.replace(name, r"(?m)^FROM .*", rf"\g<0>\nLABEL {self.mark}=1")
        self.replace("network/consortium.yaml", r"localhost:\d+", "localhost:0")
        source = os.pathsep.join(str(self.folder / part) for part in ("", "chaincode", "device"))
        self.variables = activated(
            PYTHONPATH=source, XDG_STATE_HOME=str(folder / "state"), FABRIC_RUNTIME="", VENV=".venv"
        )

    def replace(self, name: str, pattern: str, instead: str) -> None:
        """Replace what a regular expression matches in one of its files."""
        text, count = re.subn(pattern, instead, (self.folder / name).read_text())
        assert count, f"{name} has no {pattern}"
        (self.folder / name).write_text(text)

    def set_release(self, number: str) -> None:
        """Give the contract this release, and a source whose image does not exist yet."""
        self.replace("chaincode/fl_chaincode/release.py", r"(?m)^RELEASE = .*", f'RELEASE = "{number}"  # {self.mark}')

    def run(self, script: str, folder: Path | None = None, *, status: int | None = 0, **variables: str) -> Printed:
        """Run commands in bash, in the checkout or another folder, and require an exit status unless that is None."""
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        place = {"cwd": folder or self.folder, "env": self.variables | variables, "start_new_session": True}
        with subprocess.Popen(["bash", "-euc", script], **streams, **place) as bash:
            try:
                printed = Printed(*bash.communicate())
            except BaseException:  # An `up` that went on would start containers after the test has removed them.
                os.killpg(bash.pid, signal.SIGKILL)
                raise
        assert status in (None, bash.returncode), f"{script}\nended with {bash.returncode}:\n{printed}"
        return printed


@contextmanager
def checkout_in(folder: Path) -> Iterator[Checkout]:
    """Yield a checkout, and then remove the images that were built from it, with their containers."""
    checkout = Checkout(folder)
    try:
        yield checkout
    finally:
        if ids := docker("ps", "--all", "--quiet", "--filter", f"label={checkout.mark}").split():
            docker("rm", "--force", *ids)
        docker("image", "prune", "--all", "--force", "--filter", f"label={checkout.mark}")
