"""`fabric-fl network install`, against a mirror on loopback whose archives have the layout of Fabric's releases."""

import hashlib
import io
import json
import os
import random
import re
import subprocess
import tarfile
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.network.consortium import Versions
from fabric_fl.network.engine import choose_engine, find_program
from fabric_fl.network.errors import EngineError
from fabric_fl.network.fabric import install

FABRIC = "hyperledger-fabric-linux-amd64-3.1.5.tar.gz"
CA = "hyperledger-fabric-ca-linux-amd64-1.5.21.tar.gz"
PROGRAM = b"#!/bin/sh\necho ' Version: v3.1.5'\n"
FABRIC_FILES = {f"bin/{name}": PROGRAM for name in ("peer", "orderer", "configtxgen", "osnadmin")}
CA_FILES = {"bin/fabric-ca-server": PROGRAM, "bin/fabric-ca-client": PROGRAM}


def packed(files):
    """Return an archive; a text instead of bytes is the target of a link."""
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:gz") as archive:
        folder = tarfile.TarInfo("bin")
        folder.type = tarfile.DIRTYPE
        archive.addfile(folder)
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.mode = 0o4777 if name.startswith("bin/") else 0o666
            if isinstance(data, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, data
                archive.addfile(entry)
            else:
                entry.size = len(data)
                archive.addfile(entry, io.BytesIO(data))
    return content.getvalue()


@pytest.fixture
def mirror(tmp_path, monkeypatch):
    """A web server with both archives, and a user who has nothing of Fabric."""
    folder = tmp_path / "mirror"
    folder.mkdir()
    (folder / FABRIC).write_bytes(packed(FABRIC_FILES | {"config/core.yaml": b"peer:\n"}))
    (folder / CA).write_bytes(packed(CA_FILES))
    served = SimpleNamespace(folder=folder, asked=[], cuts=False, cache=tmp_path / "home/.cache/fabric-fl/fabric")

    class Handler(SimpleHTTPRequestHandler):
        def log_message(self, *_):
            served.asked.append(self.path)

        def translate_path(self, path):  # It also acts as a proxy for one made-up host.
            return super().translate_path(path.removeprefix("http://mirror.invalid"))

        def copyfile(self, source, outputfile):
            outputfile.write(source.read(100 if served.cuts and self.path.endswith(CA) else -1))

    with HTTPServer(("127.0.0.1", 0), partial(Handler, directory=folder)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        served.url = f"http://127.0.0.1:{server.server_port}"
        monkeypatch.chdir(tmp_path)
        monkeypatch.setattr("platform.system", lambda: "Linux")
        monkeypatch.setattr("platform.machine", lambda: "x86_64")
        for name in ("FABRIC_BIN", "XDG_CACHE_HOME", "ENGINE", "FABRIC_RUNTIME", "no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        for name, value in {"HOME": tmp_path / "home", "PATH": "/nowhere", "FABRIC_FL_MIRROR": served.url}.items():
            monkeypatch.setenv(name, str(value))
        yield served
        server.shutdown()


def call(*arguments):
    return CliRunner().invoke(main, ["network", "install", *map(str, arguments)], catch_exceptions=False)


def digest(file):
    return hashlib.sha256(file.read_bytes()).hexdigest()


def fails(mirror, cause, *arguments):
    done = call(*arguments)
    assert done.exit_code == 1
    assert "error FL-NETWORK-INSTALL: " in done.stderr
    assert cause in done.stderr
    assert {path.name for path in mirror.cache.glob("*")} <= {".lock"}
    assert find_program("peer", os.environ) is None


def test_installed_programs_are_found_without_any_variable(mirror):
    done = call()

    assert done.exit_code == 0
    assert re.search(rf"{FABRIC}: ([0-9.]+ (kB|bytes)) of \1", done.stderr)
    assert f"SHA-256 {digest(mirror.folder / CA)}" in done.stdout
    assert done.stdout.count("so nothing vouches for it") == 2
    folder = mirror.cache / "3.1.5-ca-1.5.21"
    assert choose_engine(None, os.environ)[1] == f"Hyperledger Fabric, its programs from {folder / 'bin'}."
    assert [(folder / name).stat().st_mode & 0o7777 for name in ("bin/peer", "config/core.yaml")] == [0o755, 0o644]


@pytest.mark.parametrize(
    ("engine", "runtime", "installs"),
    [("", "", False), ("devnet", "docker", False), ("fabric", "", True), ("", "docker", True)],
)
def test_make_installs_only_if_fabric_is_asked_for(tmp_path, engine, runtime, installs):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "fabric-fl").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "bin" / "fabric-fl").chmod(0o755)
    make = ["make", "--silent", "network-up", f"VENV={tmp_path}", "RUNTIME_STAMP=", f"ENGINE={engine}"]
    make.append(f"FABRIC_RUNTIME={runtime}")

    done = subprocess.run(make, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=True)

    assert done.stdout.splitlines() == ["network install --if-missing"] * installs + ["network up"]


def test_if_missing_downloads_once(mirror):
    assert call("--if-missing").exit_code == 0
    mirror.asked.clear()

    assert (call("--if-missing").output, mirror.asked) == ("", [])


def test_the_official_addresses_are_those_of_fabrics_own_installer(monkeypatch):
    monkeypatch.setattr("platform.system", lambda: "Darwin")
    monkeypatch.setattr("platform.machine", lambda: "arm64")

    assert [each.locations(install.OFFICIAL) for each in install.archives(Versions("2.5.16", "1.5.17"))] == [
        [f"https://github.com/hyperledger/{path}.tar.gz"]
        for path in (
            "fabric/releases/download/v2.5.16/hyperledger-fabric-darwin-arm64-2.5.16",
            "fabric-ca/releases/download/v1.5.17/hyperledger-fabric-ca-darwin-arm64-1.5.17",
        )
    ]
    assert "only TLS vouches" in install.Download("https://mirror.invalid/a", "0" * 64, None).assurance
    monkeypatch.setattr("platform.machine", lambda: "riscv64")
    with pytest.raises(EngineError, match="Darwin riscv64"):
        install.archives(Versions())


def test_install_from_a_folder_works_and_the_last_installed_version_is_used(mirror):
    older = mirror.folder / "fabric/releases/download/v2.5.16" / FABRIC.replace("3.1.5", "2.5.16")
    older.parent.mkdir(parents=True)
    older.write_bytes(packed(FABRIC_FILES))

    for version in ("3.1.5", "2.5.16", "3.1.5"):
        done = call("--from", "mirror", "--fabric-version", version, "--format", "json")
        assert json.loads(done.stdout)["folder"] == str(mirror.cache / f"{version}-ca-1.5.21" / "bin")
        assert find_program("peer", os.environ) == mirror.cache / f"{version}-ca-1.5.21" / "bin" / "peer"
    assert mirror.asked == []


def test_a_proxy_is_used(mirror, monkeypatch):
    monkeypatch.setenv("http_proxy", mirror.url)

    assert call("--from", "http://mirror.invalid").exit_code == 0
    assert mirror.asked[0] == f"http://mirror.invalid/{FABRIC}"


def test_each_archive_must_have_one_of_the_given_digests(mirror):
    first, second = (("--sha256", digest(mirror.folder / name).upper()) for name in (FABRIC, CA))

    fails(mirror, f"the SHA-256 of {CA} is {digest(mirror.folder / CA)}, which does not match --sha256", *first)
    assert call(*first, *second).stdout.count("It matches --sha256.") == 2


def test_a_digest_beside_an_archive_is_checked(mirror):
    beside = mirror.folder / f"{CA}.sha256"
    beside.write_text(f"{digest(mirror.folder / FABRIC)}  {CA}\n")
    fails(mirror, f"does not match {mirror.url}/{CA}.sha256")

    beside.write_text(f"{digest(mirror.folder / CA)}  {CA}\n")
    assert f"It matches {mirror.url}/{CA}.sha256." in call().stdout


def test_a_download_that_breaks_off_installs_nothing_and_keeps_what_was_there(mirror):
    mirror.cuts = True
    fails(mirror, "ended after 100 of ")

    mirror.cuts = False
    (mirror.cache / "partial-killed").mkdir()
    assert call().exit_code == 0
    before = sorted(mirror.cache.rglob("*"))
    assert mirror.cache / "partial-killed" not in before
    mirror.cuts = True
    assert call().exit_code == 1
    assert sorted(mirror.cache.rglob("*")) == before


def with_a_changed_byte():
    content = bytearray(packed(CA_FILES | {"noise": random.Random(0).randbytes(100_000)}))
    content[50_000] ^= 1  # Noise is stored uncompressed, so only the checksum shows this.
    return bytes(content)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        pytest.param(b"<html>Sign in</html>", "is not an archive", id="a web page"),
        pytest.param(packed(CA_FILES)[:-30], "is damaged", id="cut"),
        pytest.param(with_a_changed_byte(), "is damaged", id="changed"),
        pytest.param(packed(CA_FILES | {"../../out": b""}), "'../../out', which is not a plain", id="outside"),
        pytest.param(packed(CA_FILES | {"/dev/null/out": b""}), "'/dev/null/out', which is not", id="absolute"),
        pytest.param(packed(CA_FILES | {"link": ".."}), "'link', which is not a plain", id="link"),
        pytest.param(packed({"bin/fabric-ca-client": PROGRAM}), "has no bin/fabric-ca-server", id="incomplete"),
        pytest.param(packed(dict.fromkeys(CA_FILES, b"\0\0")), "does not run on this system", id="other system"),
    ],
)
def test_a_bad_archive_installs_nothing(mirror, content, cause):
    (mirror.folder / CA).write_bytes(content)
    fails(mirror, cause)


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (("--fabric-version", "3.0.0"), "there is no http://127.0.0.1"),
        (("--fabric-version", "2.4.9"), "too old"),
        (("--ca-version", "../1"), "not a pair of releases"),
        (("--from", "nofolder"), f"there is no nofolder/{FABRIC}"),
        (("--from", "ftp://127.0.0.1"), "address is not valid"),
    ],
)
def test_a_wrong_option_is_named(mirror, arguments, cause):
    fails(mirror, cause, *arguments)
