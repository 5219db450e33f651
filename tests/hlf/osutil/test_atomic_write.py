"""Atomic writes: a file is replaced completely or not at all."""

import errno
import os
import stat

import pytest

from hlf.osutil.atomic_write import PRIVATE, read_or_create_secret, write_atomically


@pytest.mark.parametrize("durable", [False, True])
def test_a_file_is_written_in_place_of_the_old_one(tmp_path, durable):
    path = tmp_path / "record.json"

    write_atomically(path, "old", durable=durable)
    write_atomically(path, "neu, größer", mode=PRIVATE, durable=durable)

    assert path.read_text(encoding="utf-8") == "neu, größer"
    assert stat.S_IMODE(path.stat().st_mode) == PRIVATE
    assert [path.name for path in tmp_path.iterdir()] == ["record.json"]


def test_a_failure_leaves_the_old_file_and_nothing_else(tmp_path, monkeypatch):
    path = tmp_path / "record.json"
    write_atomically(path, b"old")
    monkeypatch.setattr(os, "fsync", lambda _: (_ for _ in ()).throw(OSError(28, "No space left on device")))

    with pytest.raises(OSError, match="No space left"):
        write_atomically(path, b"new", durable=True)

    assert path.read_bytes() == b"old"
    assert [path.name for path in tmp_path.iterdir()] == ["record.json"]


@pytest.mark.parametrize("has_links", [True, False])
def test_a_secret_is_created_once_and_leaves_no_other_file(tmp_path, monkeypatch, has_links):
    def unsupported(*_paths):
        raise OSError(errno.EPERM, "Operation not permitted")

    if not has_links:
        monkeypatch.setattr(os, "link", unsupported)
    path = tmp_path / "key"

    assert read_or_create_secret(path, lambda: b"first") == b"first"
    assert read_or_create_secret(path, lambda: b"second") == b"first"
    assert stat.S_IMODE(path.stat().st_mode) == PRIVATE
    assert list(tmp_path.iterdir()) == [path]
