"""Atomic writes: a file is replaced completely or not at all."""

import errno
import os
import stat

import pytest

from hlf.osutil.atomic_write import (
    PRIVATE,
    delete_unfinished_folders,
    read_or_create_secret,
    replacing,
    write_atomically,
)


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


def test_a_folder_appears_whole_or_not_at_all(tmp_path):
    def write(name, content):
        with replacing(tmp_path / name, mode=0o700, durable=True, is_folder=True) as folder:
            assert not (tmp_path / name).exists()
            (folder / "key").write_bytes(content)

    write("whole", b"secret")
    with pytest.raises(TypeError):
        write("failed", None)

    assert [path.name for path in tmp_path.iterdir()] == ["whole"]
    assert stat.S_IMODE((tmp_path / "whole").stat().st_mode) == 0o700
    assert (tmp_path / "whole/key").read_bytes() == b"secret"


def test_only_the_unfinished_folders_of_one_path_are_deleted(tmp_path):
    with replacing(tmp_path / "admin-msp", mode=0o700, is_folder=True) as other:
        writing = replacing(tmp_path / "msp", mode=0o700, is_folder=True)
        (writing.__enter__() / "key").touch()

        delete_unfinished_folders(tmp_path / "msp")

        assert list(tmp_path.iterdir()) == [other]


def test_a_read_only_file_can_be_written_by_its_owner(tmp_path):
    with replacing(tmp_path / "settings", mode=0o400) as temporary:
        assert stat.S_IMODE(temporary.stat().st_mode) == PRIVATE

    assert stat.S_IMODE((tmp_path / "settings").stat().st_mode) == 0o400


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
