"""Download the release archives of Hyperledger Fabric and Fabric CA, and unpack them into the user's cache."""

from __future__ import annotations

import gzip
import hashlib
import http.client
import io
import os
import platform
import re
import shutil
import subprocess
import tarfile
import tempfile
import urllib.error
import urllib.request
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import BinaryIO

from fabric_fl.network.consortium import Versions
from fabric_fl.network.errors import EngineError
from hlf.osutil import http_client, portability
from hlf.osutil.atomic_write import write_atomically

OFFICIAL = "https://github.com/hyperledger"
Progress = Callable[[str, int, int | None], None]
"""Receives an archive's name, the bytes that have arrived, and its size if that is known."""

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "arm64": "arm64"}
_PROGRAMS = {
    "fabric": ("peer", "orderer", "configtxgen", "osnadmin"),
    "fabric-ca": ("fabric-ca-server", "fabric-ca-client"),
}
_SHA256 = re.compile("[0-9a-f]{64}")
_CURRENT = "current"  # the file that names the folder of the last installation
_PARTIAL = "partial-"
_CHUNK = 1 << 18
_SECONDS = 60.0
_TRY_AGAIN = "Nothing was installed. Try again, or name a mirror or a folder with --from or FABRIC_FL_MIRROR."


@dataclass(frozen=True)
class Archive:
    """One release archive.

    Attributes:
        project: fabric or fabric-ca.
        version: The release, such as 3.1.5.
        system: The operating system and processor, such as linux-amd64.
    """

    project: str
    version: str
    system: str

    @property
    def name(self) -> str:
        """The release archive's file name, such as hyperledger-fabric-linux-amd64-3.1.5.tar.gz."""
        return f"hyperledger-{self.project}-{self.system}-{self.version}.tar.gz"

    def locations(self, source: str) -> list[str]:
        """Return the URLs or paths to try for this archive: a mirror's top level, then the official path."""
        root = source.rstrip("/")
        released = f"{root}/{self.project}/releases/download/v{self.version}/{self.name}"
        return [released] if source == OFFICIAL else [f"{root}/{self.name}", released]


@dataclass(frozen=True)
class Download:
    """A downloaded release archive.

    Attributes:
        location: Its address or path.
        sha256: Its digest.
        checked_against: "--sha256", or the file with the digest that it matches; None if no digest was available.
    """

    location: str
    sha256: str
    checked_against: str | None

    @property
    def assurance(self) -> str:
        """A sentence for the user about how the archive's integrity was checked."""
        if self.checked_against is not None:
            return f"It matches {self.checked_against}."
        voucher = "only TLS" if self.location.startswith("https://") else "nothing"
        return f"There is no digest to compare it with, so {voucher} vouches for it."


def installed(environ: Mapping[str, str]) -> Path | None:
    """Return the cached `bin` folder of the most recently installed Fabric release, or None."""
    cache = _fabric_cache_folder(environ)
    if cache is None:
        return None
    try:
        return cache / (cache / _CURRENT).read_text(encoding="utf-8") / "bin"
    except (OSError, ValueError):
        return None


def archives(versions: Versions) -> list[Archive]:
    """Return the release archives of Fabric and Fabric CA for this operating system and architecture.

    Raises:
        EngineError: There are none for this system, or a version is not valid.
    """
    name, machine = platform.system(), platform.machine()
    if name not in ("Linux", "Darwin") or machine not in _ARCHITECTURES:
        raise _installation_error(
            f"Fabric's releases cannot run a network on {name} {machine}",
            "Use Linux or macOS on x86-64 or ARM64, or build the programs and name their folder in FABRIC_BIN.",
        )
    if not all(re.fullmatch(r"\d+\.\d+\.\d+", version) for version in (versions.version, versions.ca)):
        raise _installation_error(
            f"Fabric {versions.version} with CA {versions.ca} is not a pair of releases",
            f"Write each version in full, such as {Versions().version} and {Versions().ca}.",
        )
    if versions.minor < (2, 5):
        raise _installation_error(f"Fabric {versions.version} is too old", "Fabric 2.5 or newer is required.")
    system = f"{name.lower()}-{_ARCHITECTURES[machine]}"
    return [Archive("fabric", versions.version, system), Archive("fabric-ca", versions.ca, system)]


def install(
    versions: Versions,
    source: str,
    *,
    digests: Collection[str] = (),
    environ: Mapping[str, str] = os.environ,
    progress: Progress = lambda *_: None,
) -> tuple[Path, list[Download]]:
    """Install Fabric and Fabric CA in the user's cache; return the `bin` folder and a record of each download.

    If either of the two fails, nothing is installed.

    Args:
        versions: The releases of Fabric and Fabric CA.
        source: Where to get the archives: `OFFICIAL` for the official releases, a mirror's URL, or a local folder.
        digests: Accepted SHA-256 digests. If any are given, each archive must match one of them.
        environ: Environment variables that locate the user's cache.
        progress: Called repeatedly during a download to report its progress.

    Raises:
        EngineError: An archive is missing, damaged or unsafe, or the cache cannot be written (FL-NETWORK-INSTALL).
    """
    wanted = archives(versions)
    if "://" in source and not re.match("https?://[^/@]+(/|$)", source):
        raise _installation_error(
            "the mirror's address is not valid", "Give a folder, or an http(s) address without a user and password."
        )
    cache = _fabric_cache_folder(environ)
    if cache is None:
        raise _installation_error("you have no home folder", "Set XDG_CACHE_HOME to a folder for Fabric's programs.")
    target = cache / f"{versions.version}-ca-{versions.ca}"
    downloads = []
    try:
        with _work_folder(cache) as work:
            for archive in wanted:
                downloads.append(_download(archive, source, work / archive.name, digests, progress))
                _unpack(work / archive.name, work / "new")
                _check_programs(archive, work / "new" / "bin")
            if target.exists():
                target.rename(work / "old")
            (work / "new").rename(target)
            write_atomically(cache / _CURRENT, target.name)
    except OSError as error:
        raise _installation_error(
            f"cannot write to {cache}: {error.strerror or error}",
            "Free some space, or set XDG_CACHE_HOME to another folder.",
        ) from error
    return target / "bin", downloads


def _fabric_cache_folder(environ: Mapping[str, str]) -> Path | None:
    if parent := environ.get("XDG_CACHE_HOME"):
        return Path(parent).absolute() / "fabric-fl" / "fabric"
    return Path(environ["HOME"]) / ".cache" / "fabric-fl" / "fabric" if environ.get("HOME") else None


@contextmanager
def _work_folder(cache: Path) -> Iterator[Path]:
    """Yield a temporary folder in the download cache, under a lock that keeps other installations out."""
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / ".lock").open("w") as lock:
        portability.lock(lock, wait=True)
        for leftover in cache.glob(f"{_PARTIAL}*"):  # left by an installation that was killed
            shutil.rmtree(leftover)
        with tempfile.TemporaryDirectory(prefix=_PARTIAL, dir=cache) as work:
            yield Path(work)


def _download(archive: Archive, source: str, file: Path, digests: Collection[str], progress: Progress) -> Download:
    """Download a Fabric release archive to a file, and check its SHA-256 digest if one is known."""
    locations = archive.locations(source)
    with file.open("wb") as target:
        for location in locations:
            if _copy(location, target, lambda done, size: progress(archive.name, done, size)):
                break
        else:
            raise _installation_error(
                f"there is no {' and no '.join(locations)}", "Check the versions, and the mirror if you named one."
            )
    with file.open("rb") as content:
        digest = hashlib.file_digest(content, "sha256").hexdigest()
    expected, against = {each.lower() for each in digests}, "--sha256" if digests else None
    digest_file = io.BytesIO()
    # Fabric's releases have no such file, but a mirror may.
    if not digests and source != OFFICIAL and _copy(f"{location}.sha256", digest_file):
        expected, against = set(_SHA256.findall(digest_file.getvalue().decode("latin-1").lower())), f"{location}.sha256"
    if against is not None and digest not in expected:
        raise _installation_error(
            f"the SHA-256 of {archive.name} is {digest}, which does not match {against}",
            "Nothing was installed. Give --sha256 once for each of the two archives. If the expected digest is "
            "correct, the archive is damaged or was replaced: do not use it.",
        )
    return Download(location, digest, against)


def _copy(location: str, target: BinaryIO, progress: Callable[[int, int | None], None] = lambda *_: None) -> bool:
    """Copy the content at a URL or local path into the open file `target`; return False if the source is missing."""
    with _download_errors(location):
        opened = _open_url_or_path(location)
    if opened is None:
        return False
    stream, size = opened
    done = 0
    with stream:
        while True:
            with _download_errors(location):
                chunk = stream.read(_CHUNK)
            if not chunk:
                break
            done += target.write(chunk)
            progress(done, size)
    if size is not None and done != size:
        raise _installation_error(f"{location} ended after {done:,} of {size:,} bytes")
    return True


def _open_url_or_path(location: str) -> tuple[BinaryIO, int | None] | None:
    """Open a URL or local path, and return its stream and size; None if there is no such file."""
    if "://" not in location:
        path = Path(location)
        return (path.open("rb"), path.stat().st_size) if path.is_file() else None
    try:
        answer = http_client.open_url(urllib.request.Request(location), _SECONDS)  # noqa: S310 -- http or https
    except urllib.error.HTTPError as error:
        error.close()
        if error.code == http.HTTPStatus.NOT_FOUND:
            return None
        raise
    if location.startswith("https://") and not answer.url.startswith("https://"):
        answer.close()
        raise _installation_error(f"{location} redirects to an address without TLS")
    return answer, answer.length


@contextmanager
def _download_errors(location: str) -> Iterator[None]:
    """Context manager that turns errors in reading a URL or path into an installation error with a remedy."""
    try:
        yield
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise _installation_error(
            f"{location} cannot be read: {http_client.failure_reason(error) or error}",
            http_client.trust_remedy(error) or _TRY_AGAIN,
        ) from error


def _unpack(file: Path, folder: Path) -> None:
    """Extract a Fabric release's .tar.gz into `folder`, rejecting links, device files and paths that lead outside.

    Fabric's archives hold only plain files and folders.
    """
    try:
        with tarfile.open(file, "r:gz") as archive:
            for member in archive:
                name = PurePosixPath(member.name)
                if name.is_absolute() or ".." in name.parts or not (member.isfile() or member.isdir()):
                    raise _installation_error(
                        f"{file.name} contains {member.name!r}, which is not a plain file inside it"
                    )
                if (content := archive.extractfile(member)) is not None:
                    (folder / name).parent.mkdir(parents=True, exist_ok=True)
                    with (folder / name).open("wb") as target:
                        shutil.copyfileobj(content, target)
                    (folder / name).chmod(0o755 if member.mode & 0o100 else 0o644)
        # tarfile stops before the end of the compressed stream, where its checksum is.
        with gzip.open(file) as whole:
            whole.seek(0, os.SEEK_END)
    except (tarfile.TarError, gzip.BadGzipFile, zlib.error, EOFError) as error:
        raise _installation_error(f"{file.name} is damaged, or is not an archive: {error}") from error


def _check_programs(archive: Archive, folder: Path) -> None:
    """Check that an unpacked Fabric archive has all its programs, and that the first one runs on this system."""
    programs = _PROGRAMS[archive.project]
    if missing := [name for name in programs if not (folder / name).is_file()]:
        raise _installation_error(f"{archive.name} has no {', '.join(f'bin/{name}' for name in missing)}")
    try:
        subprocess.run([folder / programs[0], "version"], capture_output=True, timeout=_SECONDS, check=True)
    except (OSError, subprocess.SubprocessError) as error:
        cause = getattr(error, "stderr", None)
        raise _installation_error(
            f"{programs[0]} of {archive.name} does not run on this system: "
            f"{cause.decode(errors='replace').strip() if cause else error}",
            "Nothing was installed. Try another release, or build the programs and name their folder in FABRIC_BIN.",
        ) from error


def _installation_error(message: str, remedy: str = _TRY_AGAIN) -> EngineError:
    return EngineError(message, code="FL-NETWORK-INSTALL", remedy=remedy)
