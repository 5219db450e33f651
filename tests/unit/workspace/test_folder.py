"""The folder that an organisation's desk keeps its things in."""

from __future__ import annotations

import pytest

from fabric_fl.workspace.folder import Workspace


def test_a_desk_makes_each_folder_when_it_is_asked_for_and_for_its_owner_alone(tmp_path):
    desk = Workspace(tmp_path)
    assert list(tmp_path.iterdir()) == []

    folders = [desk.tables, desk.drafts, desk.jobs, desk.approvals]

    assert folders == [tmp_path / "desk" / name for name in ("files", "drafts", "parts", "approvals")]
    assert {folder.stat().st_mode & 0o777 for folder in [desk.root, *folders]} == {0o700}


def test_a_desk_keeps_what_it_has(tmp_path):
    (Workspace(tmp_path).drafts / "one").write_text("a question")

    assert (Workspace(tmp_path).drafts / "one").read_text() == "a question"


def test_no_desk_stands_where_there_is_no_organisation(tmp_path):
    with pytest.raises(FileNotFoundError):
        _ = Workspace(tmp_path / "misspelt").tables
