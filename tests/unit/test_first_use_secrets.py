"""Secrets that are created on first use: private from the start, and the same for callers that come at once."""

import os
import stat
from pathlib import Path

import pytest

from fabric_fl.devices.certificate import ensure_certificate
from fabric_fl.learning.privacy.keys import declaring_key, own_key
from fabric_fl.network.fabric.enrolment import secret_of

SECRETS = {
    "own key": own_key,
    "declaring key": declaring_key,
    "enrolment secret": lambda folder: secret_of(folder / "secrets" / "admin"),
    "devices' root": lambda folder: ensure_certificate(folder, "localhost"),
}
each_secret = pytest.mark.parametrize("secret", SECRETS.values(), ids=SECRETS)


@each_secret
def test_a_caller_that_is_overtaken_gets_the_secret_of_the_faster_one(secret, tmp_path, monkeypatch):
    faster = []

    def overtaken(*arguments):
        monkeypatch.undo()
        faster.append(secret(tmp_path))
        return Path.write_bytes(*arguments)

    monkeypatch.setattr(Path, "write_bytes", overtaken)

    slower = secret(tmp_path)

    assert faster == [slower] == [secret(tmp_path)]


@each_secret
def test_nobody_else_can_read_a_secret_while_it_is_written(secret, tmp_path, monkeypatch):
    modes, write = [], Path.write_bytes

    def observed(file, content):
        modes.append(stat.S_IMODE(file.stat().st_mode))
        return write(file, content)

    monkeypatch.setattr(Path, "write_bytes", observed)
    umask = os.umask(0o022)
    try:
        secret(tmp_path)
    finally:
        os.umask(umask)

    assert set(modes) == {0o600}
