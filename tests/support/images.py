"""Carry out a Dockerfile's steps, and run commands in the result. This is no container engine, and needs root.

Debian stands in for every base image, with its own Python 3.11 or a newer one from conda-forge. An image is a stack of
folders with changes to it. A container has its own mounts, its user, no capabilities and a read-only file system, but
no separate list of processes.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from shlex import quote
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
KEPT_VARIABLE = "DEPLOYMENT_IMAGES"
"""Names a folder in which Debian and the images are kept between runs. Delete an image there to build it again."""
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SCRATCH = Path("/var/lib")
"""Where the tests keep their folders. In /tmp, the service may write anyway."""
SCRATCH_PREFIX = "fabric-fl-pytest-"
"""What is left there under such a name is deleted, so it must be one that no person would choose."""
SDK = "fabric-fl:sdk"
_PACKAGES = "ca-certificates,dbus,python-is-python3,python3-pip,python3-venv,sudo,systemd,systemd-sysv"
_TRUSTED = "/etc/ssl/certs/ca-certificates.crt"
_INSTALLERS = ("SSL_CERT_FILE", "PIP_CERT", "PIP_INDEX_URL", "UV_DEFAULT_INDEX", "https_proxy", "no_proxy")
_INSIDE = "/mnt/root"


class Mount(NamedTuple):
    """A file or folder of this machine, and its path in a container."""

    source: Path | str
    target: str
    is_read_only: bool = False


@dataclass
class Image:
    """An image's folders, the uppermost first, and its settings."""

    layers: list[str]
    environment: dict[str, str] = field(default_factory=lambda: {"PATH": PATH})
    user: str = "0:0"
    folder: str = "/"
    entrypoint: list[str] = field(default_factory=list)

    def container(
        self, command: Sequence[str], environment: Mapping[str, str], mounts: Iterable[Mount], *, user: str = ""
    ) -> list[str]:
        """Return the words that run a command in the image, whose entry point the caller adds."""
        user_id, group_id = (user or self.user).split(":")
        rights = [
            f"--reuid={user_id}",
            f"--regid={group_id}",
            "--clear-groups",
            "--bounding-set=-all",
            "--no-new-privs",
        ]
        steps = self._file_system(Path("/mnt"), mounts, self.folder)
        steps.append(f"mount -o remount,bind,ro {_INSIDE}")
        return _entering(steps, ["setpriv", *rights, *self._started(command, environment)])

    def run_step(self, script: str, arguments: Mapping[str, str]) -> None:
        """Run a Dockerfile's `RUN`, which changes the uppermost folder, and reaches this machine's package indexes."""
        mounts = [Mount(file, file, is_read_only=True) for file in ("/etc/hosts", "/etc/resolv.conf", _TRUSTED)]
        variables = {name: os.environ[name] for name in _INSTALLERS if name in os.environ} | dict(arguments)
        below = Image(self.layers[1:])
        steps = below._file_system(Path(self.layers[0]).parent, mounts, self.folder)
        command = self._started(["sh", "-c", script], {"HOME": "/root"} | variables)
        assert self.user in ("root", "0:0"), f"{self.user} could not write to the image"
        subprocess.run(_entering(steps, command), stdin=subprocess.DEVNULL, check=True)

    def _started(self, command: Sequence[str], environment: Mapping[str, str]) -> list[str]:
        variables = {"HOME": "/"} | self.environment | dict(environment)
        settings = (f"{name}={value}" for name, value in variables.items())
        return ["env", "-i", f"--chdir={self.folder}", *settings, *command]

    def _file_system(self, changes: Path, mounts: Iterable[Mount], folder: str) -> list[str]:
        """Return the shell commands that mount a container's files, with all that it changes in `changes`/files."""
        layers = f"lowerdir={':'.join(self.layers)},upperdir={changes}/files,workdir={changes}/work"
        steps = [
            "umask 022; mount -t tmpfs tmpfs /mnt",
            f"mkdir -p {_INSIDE} {changes}/files {changes}/work; mount -t overlay overlay -o {layers} {_INSIDE}",
            f"cd {_INSIDE}; mkdir -p .{quote(folder)}; mount -t proc proc proc; mount -t sysfs -o ro sysfs sys",
            "mount -t tmpfs -o mode=755 tmpfs dev; cp -a /dev/null /dev/zero /dev/random /dev/urandom /dev/fd dev",
            "mkdir dev/shm; mount -t tmpfs -o size=64m tmpfs dev/shm",  # Docker and Kubernetes give that much.
        ]
        for source, target, is_read_only in sorted(mounts, key=lambda mount: mount.target):
            inside = quote(f".{target}")
            steps.append(f"{'mkdir -p' if Path(source).is_dir() else 'touch'} {inside}")
            steps.append(f"mount -o bind{',ro' * is_read_only} {quote(str(source))} {inside}")
        return steps


def _entering(steps: Sequence[str], command: Sequence[str]) -> list[str]:
    script = "\n".join([f"PATH={PATH}", *steps, f'exec chroot {_INSIDE} "$@"'])
    return ["unshare", "--mount", "--ipc", "sh", "-euc", script, "sh", *command]


class Images:
    """The images in a folder, by their tags."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def __contains__(self, tag: str) -> bool:
        return (self._folder_of(tag) / "image.json").exists()

    def __getitem__(self, tag: str) -> Image:
        return Image(**json.loads((self._folder_of(tag) / "image.json").read_text()))

    def debian(self) -> Image:
        """Return the lowest layer of all images, after installing it if it is missing."""
        if "debian" not in self:
            files = self._new_layer("debian", "last")
            options = ["--variant=minbase", f"--include={_PACKAGES}"]
            # It mounts /proc and /sys, which would stay mounted on this machine if it were killed.
            command = ["unshare", "--mount", "debootstrap", *options, "bookworm", files]
            subprocess.run(command, env=os.environ | {"PATH": PATH}, check=True)
            (files / "usr/lib/python3.11/EXTERNALLY-MANAGED").unlink()  # python:3.11-slim has no such file.
            (files / "etc/hosts").write_text("127.0.0.1 localhost\n")
            (files / "etc/resolv.conf").write_text("")
            self._save("debian", Image([str(files)]))
        return self["debian"]

    def python(self, tag: str) -> Image:
        """Return the stand-in for a base image such as python:3.15-slim, after installing it if it is missing."""
        version = tag.removeprefix("python:").removesuffix("-slim")
        debian = self.debian()
        if version == "3.11":
            return debian
        if tag not in self:
            files = self._new_layer(tag, "last")
            place = ["--prefix", files / "usr/local", "--relocate-prefix", "/usr/local", "--always-copy"]
            packages = ["--override-channels", "--channel", "conda-forge", f"python={version}", "pip"]
            subprocess.run(["micromamba", "create", "--quiet", "--yes", *place, *packages], check=True)
            self._save(tag, Image([str(files), *debian.layers]))
        return self[tag]

    def sdk(self) -> Image:
        """Return the image of deploy/Dockerfile without TensorFlow. Its installation of fabric-fl also serves hosts."""
        return self.build(SDK, ROOT / "deploy" / "Dockerfile", ROOT, {"EXTRAS": "--extra s3 --extra ca"})

    def build(self, tag: str, dockerfile: Path, context: Path, arguments: Mapping[str, str] | None = None) -> Image:
        """Return an image, after building it if it is missing. Only the instructions that we use are known."""
        if tag in self:
            return self[tag]
        stages: dict[str, Path] = {}
        for line in dockerfile.read_text().replace("\\\n", " ").splitlines():
            verb, _, rest = line.partition(" ")
            words = shlex.split(rest) if verb.isupper() else []
            if verb == "FROM":
                stage = words[2] if "AS" in words else "last"
                image, known = self.python(words[0]) if words[0].startswith("python:") else self[words[0]], {}
                stages[stage] = self._new_layer(tag, stage)
                image.layers.insert(0, str(stages[stage]))
            elif verb == "ARG":
                name, _, default = words[0].partition("=")
                known[name] = (arguments or {}).get(name, default)
            elif verb == "ENV":
                image.environment |= dict(word.replace("$PATH", PATH).split("=", 1) for word in words)
            elif verb == "COPY":
                origin = stages[words.pop(0).partition("=")[2]] if words[0].startswith("--from") else context
                _copy(origin, words[:-1], f"{image.layers[0]}{os.path.join(image.folder, words[-1])}")  # noqa: PTH118 -- keeps a last slash
            elif verb == "RUN":
                image.run_step(rest, known)
            elif verb == "ENTRYPOINT":
                image.entrypoint = json.loads(rest)
            elif verb in ("USER", "WORKDIR"):
                setattr(image, {"USER": "user", "WORKDIR": "folder"}[verb], rest)
            else:
                assert verb in ("", "#", "EXPOSE"), line
        for stage in stages.keys() - {"last"}:
            shutil.rmtree(stages[stage].parent)
        self._save(tag, image)
        return image

    def _folder_of(self, tag: str) -> Path:
        return self.folder / tag.replace("/", "_").replace(":", "_")

    def _new_layer(self, tag: str, stage: str) -> Path:
        shutil.rmtree(self._folder_of(tag) / stage, ignore_errors=True)
        (files := self._folder_of(tag) / stage / "files").mkdir(parents=True)
        return files

    def _save(self, tag: str, image: Image) -> None:
        (self._folder_of(tag) / "image.json").write_text(json.dumps(asdict(image)))


def _copy(origin: Path, names: Sequence[str], target: str) -> None:
    for source in (Path(f"{origin}/{name}") for name in names):
        if source.is_dir():
            skipped = shutil.ignore_patterns("__pycache__") if origin == ROOT else None
            shutil.copytree(source, target, symlinks=True, ignore=skipped, dirs_exist_ok=True)
        else:
            Path(target if target.endswith("/") else Path(target).parent).mkdir(parents=True, exist_ok=True)
            shutil.copy(source, target)


@contextmanager
def scratch_folder() -> Iterator[Path]:
    """Yield a folder that is deleted afterwards. Its name has this process's ID."""
    with tempfile.TemporaryDirectory(prefix=f"{SCRATCH_PREFIX}{os.getpid()}-", dir=SCRATCH) as folder:
        yield Path(folder)


@contextmanager
def available_images() -> Iterator[Images]:
    """Yield the images in the folder that `KEPT_VARIABLE` names, or else in one that is deleted afterwards."""
    with scratch_folder() as folder:
        yield Images(Path(os.environ.get(KEPT_VARIABLE) or folder).absolute())
