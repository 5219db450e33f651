"""The folder `desk` of an organisation, for the owner of its processes alone."""

from __future__ import annotations

from pathlib import Path


class Desk:
    """Where pages and commands of one organisation keep what people have brought and decided.

    Each folder is made when it is first asked for. Files in it are written with `write_whole(…, mode=PRIVATE)`.

    Attributes:
        profile: The organisation's folder, which also holds `connection.json` and `participant.json`.
    """

    def __init__(self, profile: Path) -> None:
        """Name the desk of the organisation whose folder this is."""
        self.profile = profile

    @property
    def root(self) -> Path:
        """Return the folder of what belongs to no single question, such as the people of the house."""
        return self._made(self.profile / "desk")

    @property
    def files(self) -> Path:
        """Return the folder of the tables that people have brought."""
        return self._made(self.root / "files")

    @property
    def drafts(self) -> Path:
        """Return the folder of questions that are being written."""
        return self._made(self.root / "drafts")

    @property
    def parts(self) -> Path:
        """Return the folder of participations: what shall run, and what it said."""
        return self._made(self.root / "parts")

    @property
    def approvals(self) -> Path:
        """Return the folder of what was approved, by whom and when."""
        return self._made(self.root / "approvals")

    @property
    def checks(self) -> Path:
        """Return the folder of what came out when models were checked on own patients."""
        return self._made(self.root / "checks")

    @staticmethod
    def _made(folder: Path) -> Path:
        folder.mkdir(mode=0o700, exist_ok=True)
        return folder
