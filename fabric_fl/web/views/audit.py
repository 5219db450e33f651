"""`/tasks/TASK/proof`: recompute a task's rounds with live progress, and download the export for an auditor."""

from __future__ import annotations

import logging
import tempfile
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from starlette.background import BackgroundTask
from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import FileResponse, RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.verdict import RecomputedRound, TaskVerdict
from fabric_fl.web.auth.middleware import posted_form
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages, person
from fabric_fl.web.queries.records import require_json, require_record
from fabric_fl.web.rendering import Page
from fabric_fl.web.state import Service
from fl_chaincode.records import Head, Round, Task

_log = logging.getLogger(__name__)
_KEPT = 50
"""Number of tasks whose last recomputation is kept."""


@dataclass(frozen=True)
class Recomputation:
    """The progress of an audit that recomputes a task's rounds and compares the results with the ledger.

    Attributes:
        number: The number of the round to recompute; None for all rounds.
        all: How many rounds there are to compute.
        problem: Why the recomputation failed; "" if it has not.
    """

    task: str
    number: int | None
    all: int
    done: tuple[RecomputedRound, ...] = ()
    running: bool = True
    problem: str = ""


@dataclass(frozen=True, kw_only=True)
class ProofPage(Page):
    """The page on which a user audits a task by recomputing its rounds, and sees whether they match the ledger."""

    template = "proof.html"

    task: str
    """The task's ID."""
    state: str
    """Running, finished or cancelled."""
    it: Recomputation | None
    """The newest recomputation; None if there has been none."""
    verdict: TaskVerdict
    """What follows from it, and from the ledger as it is now."""


class Recomputations:
    """Audits tasks by recomputing their rounds in a background thread, one audit at a time, and tracks the progress.

    Args:
        organisation: The connection that recomputes rounds.
        changed: Called whenever an audit's progress changes, to refresh open pages.
        begun: Called when a recomputation starts, so that the page can refresh immediately.
    """

    def __init__(
        self, organisation: Organisation, changed: Callable[[], None], begun: Callable[[], None] = lambda: None
    ) -> None:
        self._begun = begun
        self._organisation = organisation
        self._changed = changed
        self._lock = threading.Lock()
        self._found: dict[str, Recomputation] = {}

    def of(self, task: str) -> Recomputation | None:
        """Return the progress of a task's latest recomputation of rounds; None if there has been none."""
        return self._found.get(task)

    def rounds_of(self, task: str) -> tuple[RecomputedRound, ...]:
        """Return the rounds that a task's latest recomputation has examined so far."""
        return found.done if (found := self.of(task)) else ()

    def start(self, task: str, number: int | None, rounds: int) -> None:
        """Start recomputing one or all rounds of a task in a background thread, unless that is already running.

        Raises:
            FabricFLError: A different recomputation is running.
        """
        with self._lock:
            running = next((recomputation for recomputation in self._found.values() if recomputation.running), None)
            if running is not None:
                if (running.task, running.number) == (task, number):
                    return
                message = f"{running.task} is being recomputed"
                raise FabricFLError(message, code="FL-PROOF-BUSY", remedy="Try again when it is done.")
            self._found.pop(task, None)
            while len(self._found) >= _KEPT:
                del self._found[next(iter(self._found))]
            self._found[task] = Recomputation(task, number, rounds)
        self._begun()
        threading.Thread(target=self._recompute_rounds, args=(task, number), name="proof", daemon=True).start()

    def _recompute_rounds(self, task: str, number: int | None) -> None:
        problem = ""
        try:
            for round_ in self._organisation.recompute(task, number):
                self._update_progress(task, done=(*self._found[task].done, round_))
        except Exception as error:  # noqa: BLE001 -- shown on the page
            _log.warning("%s cannot be recomputed", task, exc_info=not isinstance(error, FabricFLError))
            problem = str(error)
        self._update_progress(task, running=False, problem=problem)

    def _update_progress(self, task: str, **changes: Any) -> None:
        self._found[task] = replace(self._found[task], **changes)
        self._changed()


def proof_routes(
    service: Service, pages: Pages, organisation: Organisation, recomputations: Recomputations
) -> list[Route]:
    """Return the routes that audit a task by recomputing its rounds, and that download its export for an auditor."""
    exporting = threading.Lock()

    def answer(snapshot: Snapshot, request: Request) -> Page:
        task = request.path_params["task"]
        state = require_record(snapshot, Head, task).status
        it = recomputations.of(task)
        verdict = TaskVerdict.read(mirrored_ledger(snapshot), task, it.done if it else ())
        return ProofPage(task=task, state=state, it=it, verdict=verdict)

    async def begin(request: Request) -> Response:
        task = request.path_params["task"]
        text = (await posted_form(request)).get("number", "")
        number = int(text) if text.isascii() and text.isdigit() and len(text) < 9 else None

        def start() -> None:
            with service.snapshot() as snapshot:
                last = require_record(snapshot, Head, task).round
                if number is not None:
                    require_json(snapshot, Round, task, number)
            recomputations.start(task, number, 1 if number else last)

        await run_in_threadpool(start)
        return RedirectResponse(f"/tasks/{task}/proof", 303)

    def download(request: Request) -> Response:
        task = request.path_params["task"]
        with service.snapshot() as snapshot:
            require_json(snapshot, Task, task)
        who = person(request)
        folder = tempfile.TemporaryDirectory(prefix="fabric-fl-export-")
        try:
            file = Path(folder.name) / f"{task}.tar"
            with exporting:  # one at a time, because an export loads the disk and the peer
                organisation.export(task, file, blobs=who is not None and who.can_read_updates)
        except BaseException:
            folder.cleanup()
            raise
        return FileResponse(
            file, filename=file.name, media_type="application/x-tar", background=BackgroundTask(folder.cleanup)
        )

    return [
        pages.route("/tasks/{task}/proof", answer),
        Route("/tasks/{task}/proof", begin, methods=["POST"]),
        Route("/tasks/{task}/audit", download, methods=["GET"]),
    ]
