"""Define the paths in an organisation's local folder for tables, drafts, jobs and approvals (its workspace).

The folder is named `desk`, and only the operating-system user can read it.
"""

from __future__ import annotations

from pathlib import Path

DELETED_TABLES_FOLDER = "desk/deleted-tables"
"""The folder with an empty file for each deleted table, which has the table's ID as its name."""


class Workspace:
    """An organisation's workspace, in which pages and commands store tables, drafts, jobs and approvals.

    Each folder is made when it is first asked for. Files in it are written with `write_atomically(…, mode=PRIVATE)`.

    Attributes:
        profile: The organisation's folder, which also holds `connection.json` and `participant.json`.
    """

    def __init__(self, profile: Path) -> None:
        """Use the workspace in this organisation's folder."""
        self.profile = profile

    @property
    def root(self) -> Path:
        """Return the workspace's top folder, which holds its subfolders and shared files such as the list of users."""
        return self._ensure_private_folder(self.profile / "desk")

    @property
    def tables(self) -> Path:
        """Return the folder of the tables that people have added."""
        return self._ensure_private_folder(self.root / "files")

    @property
    def drafts(self) -> Path:
        """Return the folder of the draft analyses that analysts are preparing."""
        return self._ensure_private_folder(self.root / "drafts")

    @property
    def jobs(self) -> Path:
        """Return the folder of the training jobs started from the web interface, their logs and column mappings."""
        return self._ensure_private_folder(self.root / "parts")

    @property
    def approvals(self) -> Path:
        """Return the folder of the approval requests and the approvers' decisions."""
        return self._ensure_private_folder(self.root / "approvals")

    @property
    def validations(self) -> Path:
        """Return the folder with the results of testing tasks' models on the organisation's local data."""
        return self._ensure_private_folder(self.root / "checks")

    @staticmethod
    def _ensure_private_folder(folder: Path) -> Path:
        folder.mkdir(mode=0o700, exist_ok=True)
        return folder
