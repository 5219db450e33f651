"""The workspace folder of an organisation's web interface."""

from __future__ import annotations

import pytest

from fabric_fl.workspace.folder import Workspace


def test_workspace_creates_owner_only_folders_on_demand(tmp_path):
    desk = Workspace(tmp_path)
    assert list(tmp_path.iterdir()) == []

    folders = [desk.tables, desk.drafts, desk.jobs, desk.approvals]

    assert folders == [tmp_path / "desk" / name for name in ("files", "drafts", "parts", "approvals")]
    assert {folder.stat().st_mode & 0o777 for folder in [desk.root, *folders]} == {0o700}


def test_workspace_keeps_its_files_between_instances(tmp_path):
    (Workspace(tmp_path).drafts / "one").write_text("a question")

    assert (Workspace(tmp_path).drafts / "one").read_text() == "a question"


def test_workspace_needs_an_existing_organisation_folder(tmp_path):
    with pytest.raises(FileNotFoundError):
        _ = Workspace(tmp_path / "misspelt").tables
