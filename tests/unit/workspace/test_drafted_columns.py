"""A table that a user chooses for a new task is read in memory if Python can do so, and is never kept."""

import ctypes
import os
import tempfile

from fabric_fl.workspace.columns import drafted_columns

TABLE = b"age,died\n61,yes\n47,no\n"


def test_with_memfd_create_a_table_needs_no_temporary_folder(tmp_path, monkeypatch):
    def from_libc(name):
        return ctypes.CDLL(None).memfd_create(name.encode(), 0)

    if not hasattr(os, "memfd_create"):  # conda-forge's Python lacks it.
        monkeypatch.setattr(os, "memfd_create", from_libc, raising=False)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))

    assert drafted_columns(TABLE, "") == {"headers": ["age", "died"]}


def test_without_memfd_create_the_temporary_file_is_deleted(tmp_path, monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    assert drafted_columns(TABLE, "") == {"headers": ["age", "died"]}
    assert list(tmp_path.iterdir()) == []


def test_a_draft_from_the_top_of_a_long_table_says_so(monkeypatch):
    table = b"age,died\n" + b"61,yes\n47,no\n" * 20
    assert drafted_columns(table, "died")["notes"] == []

    monkeypatch.setattr("fabric_fl.workspace.columns.MAX_BYTES", len(table))
    assert "has read only the first" in drafted_columns(table, "died")["notes"][0]
