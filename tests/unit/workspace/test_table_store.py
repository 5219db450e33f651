"""The store of tables that people add to their organisation's workspace."""

from __future__ import annotations

import pytest

from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import FileRefused, TableStore, display_name


def bring(files, *pieces, name="table.csv", person="ann"):
    with files.receive(name, person) as coming:
        for piece in pieces or [b"a,b\n1,2\n"]:
            coming.write(piece() if callable(piece) else piece)
    return coming.file


def test_table_is_stored_unchanged_and_owner_only(tmp_path):
    files = TableStore(Workspace(tmp_path))

    brought = bring(files, b"a;b\n\xe4;2\n", name="Station 3/Ärzte.csv")

    assert brought.path.read_bytes() == b"a;b\n\xe4;2\n"
    assert (brought.name, brought.size, brought.person) == ("Ärzte.csv", 8, "ann")
    assert brought.path.stat().st_mode & 0o777 == 0o600
    assert brought.path.parent.stat().st_mode & 0o777 == 0o700
    assert files.all() == [brought]


def test_a_deleted_table_is_gone(tmp_path):
    files = TableStore(Workspace(tmp_path))
    brought = bring(files)

    files.delete(brought.id)
    files.delete(brought.id)

    assert not brought.path.exists()
    with pytest.raises(FileRefused, match="no longer stored"):
        files.find(brought.id)


@pytest.mark.parametrize("name", ["..", "../../connection.json", "", "/etc/passwd", ".coming-0123456789abcdef"])
def test_table_store_rejects_an_id_that_is_a_path(tmp_path, name):
    (tmp_path / "connection.json").write_text("{}")

    with pytest.raises(FileRefused):
        TableStore(Workspace(tmp_path)).find(name)


@pytest.mark.parametrize(
    ("given", "shown"),
    [("C:\\data\\März.xlsx", "März.xlsx"), ("../x", "x"), ("a\nb\x00.csv", "ab.csv"), ("", "table"), ("/", "table")],
)
def test_label_strips_folders_and_control_characters_from_a_file_name(given, shown):
    assert display_name(given) == shown


def test_a_table_that_breaks_off_is_deleted(tmp_path):
    files = TableStore(Workspace(tmp_path))

    def breaks_off():
        raise ConnectionError

    with pytest.raises(ConnectionError):
        bring(files, b"a,b\n", breaks_off)

    assert not list(tmp_path.rglob("table"))


def test_delete_broken_removes_abandoned_transfers_and_keeps_active_ones(tmp_path):
    files = TableStore(Workspace(tmp_path))
    left = Workspace(tmp_path).tables / ".coming-0123456789abcdef"
    left.mkdir()
    (left / "table").write_bytes(b"a,")

    with files.receive("t", "ann") as coming:
        coming.write(b"a,b\n")
        TableStore(Workspace(tmp_path)).delete_broken()

    assert not left.exists()
    assert coming.file.path.read_bytes() == b"a,b\n"


def test_oversized_table_is_rejected_during_the_transfer(tmp_path):
    files = TableStore(Workspace(tmp_path), max_bytes=1_000_000)

    with pytest.raises(FileRefused, match="more than 1 MB") as refused:
        bring(files, bytes(500_000), bytes(500_000), bytes(500_000), lambda: pytest.fail("it was read on"))

    assert refused.value.code == "FL-FILE-SIZE"
    assert not list(tmp_path.rglob("table"))


def test_all_tables_together_have_a_quota(tmp_path):
    files = TableStore(Workspace(tmp_path), quota=1000)
    first = bring(files, bytes(600))

    with pytest.raises(FileRefused, match="reached their limit of 1 kB") as refused:
        bring(files, bytes(600))
    assert refused.value.code == "FL-FILE-FULL"
    files.delete(first.id)
    bring(files, bytes(600))


def test_one_person_brings_one_table_at_a_time(tmp_path):
    files, others = TableStore(Workspace(tmp_path)), TableStore(Workspace(tmp_path))

    with files.receive("t", "ann") as coming:
        coming.write(b"a")
        with pytest.raises(FileRefused, match="still being transferred"):
            bring(others)
        bring(others, person="bob")

    bring(others)


def test_an_empty_file_is_refused(tmp_path):
    with pytest.raises(FileRefused, match="empty"):
        bring(TableStore(Workspace(tmp_path)), b"")
