"""Back end of the web page on which an invited organisation joins: it runs `fabric-fl join` step by step."""

from __future__ import annotations

import datetime
import logging
import shlex
import threading
from collections.abc import Callable, Sequence
from pathlib import Path

from fabric_fl.cli.support.joinmodel import try_model
from fabric_fl.errors import FabricFLError
from fabric_fl.network.directory import shown
from fabric_fl.network.membership.invitation import Invitation, Request
from fabric_fl.network.membership.joining import Newcomer
from fabric_fl.workspace.isolated import run_in_subprocess, seconds_for
from hlf.osutil.atomic_write import write_atomically

logger = logging.getLogger(__name__)


class FolderJoining:
    """Takes an invited organisation through joining a network, for the web page of `fabric-fl join`.

    Its progress is saved in two files: the invitation (invitation.fl) and the request to join (request.fl).

    Args:
        folder: The folder for these two files. If they exist, joining resumes from them.
        home: The folder in which the joining organisation's keys and network nodes are set up.
    """

    def __init__(self, folder: Path, home: Path) -> None:
        self._invitation_file, self._request_file = folder / "invitation.fl", folder / "request.fl"
        self._home = home
        self._profile: Path | None = None
        self._preparing = self.sent = False
        self.problem = ""
        self.invitation: Invitation | None = None
        self._request: Request | None = None
        if self._invitation_file.exists():
            self.invitation = Invitation.from_bytes(self._invitation_file.read_bytes())
        if self.invitation is not None and self._request_file.exists():
            request = Request.from_text(self._request_file.read_bytes())
            if request.invitation == self.invitation.digest:
                self._request = request
                self._run_in_background(self._await_admission_and_start)

    @property
    def state(self) -> str:
        """How far the organisation has got with joining a network.

        It is "new" without an invitation, then "invited", "preparing" while its request is being made, "asked" while it
        waits for the members' votes, and finally "member".
        """
        if self._profile is not None:
            return "member"
        if self._request is not None:
            return "asked"
        return "preparing" if self._preparing else "invited" if self.invitation else "new"

    @property
    def needs(self) -> Sequence[str]:
        """The extra form fields that an organisation must fill in to join this network.

        "host" is the host name at which members can reach it, and "blobs" the URL from which they fetch its updates.
        Only an invitation to a Hyperledger Fabric network needs either.
        """
        if self.invitation is None or self.invitation.engine != "fabric":
            return ()
        return ("host", "blobs") if self._newcomer().needs_address else ("blobs",)

    @property
    def words(self) -> Sequence[str]:
        """The six words that identify the organisation's request to join the network; empty if there is no request yet.

        The applicant reads them aloud to the members that vote on its admission, to prove that the request is its own.
        """
        return self._request.words if self._request else ()

    @property
    def next(self) -> str:
        """The command with which the organisation starts its web interface once it has joined."""
        profile = shlex.quote(shown(self._profile)) if self._profile else "FOLDER"
        return f"fabric-fl web serve --sign --profile {profile}"

    def take(self, content: str) -> None:
        """Save the text of an invitation to join a network as a file, after checking that it has not expired."""
        invitation = Invitation.from_bytes(content.encode())
        invitation.check_not_expired(datetime.datetime.now().astimezone().date())
        write_atomically(self._invitation_file, invitation.to_bytes())
        self.invitation = invitation

    def tried(self, table: Path) -> str:
        """Evaluate the model that came with the invitation on a local table, and return a summary for the user."""
        validation, notes = run_in_subprocess(
            try_model, self._require_invitation(), table, seconds=seconds_for(table.stat().st_size)
        )
        return " ".join([validation.sentence, *notes, "Nothing has been sent."])

    def ask(self, name: str, contact: str, host: str, blobs: str) -> None:
        """Apply to join the network, in a background thread; do nothing if an application is already under way.

        The thread prepares the organisation's request, sends it, waits for the members to vote for admission, and then
        starts the organisation's nodes. `blobs` is the URL from which the members will fetch its updates.
        """
        self._require_invitation()
        if self._preparing or self._request is not None:
            return
        self.problem, self._preparing = "", True

        def prepare() -> None:
            request = self._newcomer().prepare(name, contact, host or "localhost", blobs or None)
            write_atomically(self._request_file, request.text)
            self.sent = self._newcomer().send(request)
            self._request = request
            self._await_admission_and_start()

        self._run_in_background(prepare)

    def request(self) -> bytes:
        """Return the bytes of request.fl, the file with which this organisation applies to join the network."""
        return self._request_file.read_bytes()

    def _require_invitation(self) -> Invitation:
        if self.invitation is None:
            raise FabricFLError(
                "there is no invitation yet", code="FL-JOIN-INVITATION", remedy="Choose the file invitation.fl first."
            )
        return self.invitation

    def _newcomer(self) -> Newcomer:
        """Create the helper that prepares and sends this organisation's request to join, and later starts its nodes."""
        return Newcomer(self._require_invitation(), self._home, notify=logger.info)

    def _await_admission_and_start(self) -> None:
        assert self._request is not None
        newcomer = self._newcomer()
        newcomer.wait(self._request)
        self._profile = newcomer.begin(self._request)

    def _run_in_background(self, step: Callable[[], None]) -> None:

        def run() -> None:
            try:
                step()
            except FabricFLError as error:
                self.problem = f"{error.message}. {error.remedy}"
            finally:
                self._preparing = False

        threading.Thread(target=run, name="join", daemon=True).start()
