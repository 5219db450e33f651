"""`/tasks/TASK/check`: validate a model on the organisation's own patients; an approver can publish the result.

A data manager adds a table. If its columns do not all match the model's schema automatically, they answer questions on
how to read it. The model is then evaluated, and the table deleted. To *sign* the result publishes it on the ledger.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.aggregation import encode
from fabric_fl.analyses.jobs.external_validation import check_file, schema_to_check
from fabric_fl.analyses.text.validation_text import SIGNING_NOTICE, checked_by_others, sign_check
from fabric_fl.data import TableError
from fabric_fl.data.mapping.build_preview import build_preview
from fabric_fl.data.mapping.preview import FITS, TablePreview
from fabric_fl.data.mapping.replies import apply_preview_replies
from fabric_fl.errors import FabricFLError
from fabric_fl.learning import TrainingTask
from fabric_fl.ledger.mirror import mirrored_ledger
from fabric_fl.ledger.newer_tasks import read_task
from fabric_fl.web import queries
from fabric_fl.web.auth.middleware import posted_form
from fabric_fl.web.auth.roles import for_role, request_roles, require_signing
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages, logged_in
from fabric_fl.web.queries.records import require_json
from fabric_fl.web.rendering import NonRefreshingPage
from fabric_fl.web.state import Service
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.isolated import run_in_subprocess
from fabric_fl.workspace.saved_mappings import CHECK_SUFFIX, ChoiceStore, TableChoice
from fabric_fl.workspace.table_store import FileRefused, StoredTable, TableStore
from fabric_fl.workspace.users import APPROVER, DATA_MANAGER
from fabric_fl.workspace.validation_store import StoredValidation, ValidationStore
from fl_chaincode.records import Model, Task


@dataclass(frozen=True, kw_only=True)
class CheckPage(NonRefreshingPage):
    """The page on which an organisation validates a task's model on a local table, and can publish the result."""

    template = "check.html"

    task: str
    """The task's ID."""
    here: str
    """This page's address."""
    problem: FabricFLError | None
    """Why the table cannot be used."""
    check: StoredValidation | None
    """The validation result for the task's recommended model; None until there is one."""
    others: str
    """A sentence about the other organisations that have validated the model."""
    trained: bool
    """Whether this organisation has helped to train the model."""
    is_data_manager: bool
    """Whether the reader is a data manager."""
    is_approver: bool
    """Whether the reader is an approver."""
    seen: TablePreview | None
    """How the table is understood; None without a table."""
    file: StoredTable | None
    """The table."""
    look_again: bool
    """Whether the reader has just saved answers about the table."""
    signing_notice: str = SIGNING_NOTICE
    """The notice that says what other organisations learn if the result is published."""


def check_routes(service: Service, pages: Pages, organisation: Organisation, workspace: Workspace) -> list[Route]:
    """Return the routes on which users validate a task's model on a local table, and publish the result."""
    handlers = _CheckHandlers(pages, _LocalValidation(service, organisation, workspace))
    page = "/tasks/{task}/check"
    return [
        Route(page, for_role((DATA_MANAGER, APPROVER), handlers.page_of), methods=["GET"]),
        Route(page, for_role(DATA_MANAGER, handlers.say), methods=["POST"]),
        Route(f"{page}/file", for_role(DATA_MANAGER, handlers.bring), methods=["POST"]),
        Route(f"{page}/sign", for_role(APPROVER, handlers.sign), methods=["POST"]),
    ]


class _LocalValidation:
    """The steps of validating a task's model on a local table: choose the table, preview it, and store the result."""

    def __init__(self, service: Service, organisation: Organisation, workspace: Workspace) -> None:
        self.service, self.organisation = service, organisation
        self.checks, self.files = ValidationStore(workspace), TableStore(workspace)
        self._choices = ChoiceStore(workspace)

    def choice(self, name: str) -> TableChoice:
        """Return the table and column mapping with which a task's model is validated."""
        return self._choices.of(name + CHECK_SUFFIX)

    def choose(self, name: str, choice: TableChoice) -> None:
        self._choices.save(name + CHECK_SUFFIX, choice)

    def model_of(self, name: str) -> tuple[Task, Model, str]:
        """Return a task, its recommended model, and a sentence on the organisations that have validated that model."""
        with self.service.snapshot() as snapshot:
            record, ledger = require_json(snapshot, Task, name), mirrored_ledger(snapshot, self.service.caller)
            task, model = read_task(record), ledger.model(name, queries.number_to_use(snapshot, record))
            return task, model, checked_by_others(task, model.digest, ledger.validations(name))

    def looked(self, name: str) -> tuple[Task, Model, StoredTable | None, TablePreview | None]:
        """Return task, model, chosen table and its preview. The last two are None if no table was added."""
        task, model, _ = self.model_of(name)
        choice = self.choice(name)
        if not choice.file:
            return task, model, None, None
        try:
            file = self.files.find(choice.file)
        except FileRefused:  # it was deleted meanwhile
            return task, model, None, None
        schema = schema_to_check(TrainingTask.from_spec(task))
        table = run_in_subprocess(build_preview, file.path, schema, choice.said, dict(self._choices.earlier_mappings))
        return task, model, file, table

    def forget(self, name: str, file: str) -> None:
        """Delete a table that has been used or cannot be read, and clear the choice."""
        self.choose(name, TableChoice())
        if file:
            self.files.delete(file)

    def compare(self, name: str, who: str, *, sure: bool) -> None:
        """Validate the model on the chosen table, and delete the table. Do nothing if the matching is incomplete.

        Args:
            name: ID of the task.
            who: Name of the user who added the table.
            sure: Whether the user has confirmed the column matching. Otherwise every column must match automatically.
        """
        task, model, file, table = self.looked(name)
        if file is None or table is None or not table.is_ready:
            return
        if not sure and any(line.state != FITS for line in table.lines):
            return
        blob = encode(self.organisation.model(task, model.j))
        made, notes = run_in_subprocess(check_file, TrainingTask.from_spec(task), blob, file.path, table.reading)
        self.checks.save(name, StoredValidation(model.j, model.digest, file.name, who, made, notes))
        self._choices.remember(table.reading)
        self.forget(name, file.id)


@dataclass(frozen=True)
class _CheckHandlers:
    """The HTTP handlers of the page on which an organisation validates a model."""

    pages: Pages
    validation: _LocalValidation

    def _show(self, request: Request, table: TablePreview | None, problem: FabricFLError | None = None) -> Response:
        name, may = request.path_params["task"], request_roles(request)
        task, model, others = self.validation.model_of(name)
        check = self.validation.checks.of(name)
        shown = CheckPage(
            task=name,
            here=f"/tasks/{name}/check",
            problem=problem,
            check=check if check is not None and check.digest == model.digest else None,
            others=others,
            trained=self.validation.service.caller.msp_id in task.trainers,
            is_data_manager=DATA_MANAGER in may,
            is_approver=APPROVER in may,
            seen=table,
            file=self.validation.files.find(self.validation.choice(name).file) if table is not None else None,
            look_again="again" in request.query_params,
        )
        return self.pages.show(request, shown, 200 if problem is None else 422)

    async def page_of(self, request: Request) -> Response:
        table = None
        if DATA_MANAGER in request_roles(request):
            try:
                table = (await run_in_threadpool(self.validation.looked, request.path_params["task"]))[-1]
            except TableError as error:
                return await self._refused(request, error)
        return await run_in_threadpool(self._show, request, table)

    async def _refused(self, request: Request, error: TableError) -> Response:
        """Say why a table cannot be used, and delete it."""
        name = request.path_params["task"]
        await run_in_threadpool(self.validation.forget, name, self.validation.choice(name).file)
        return await run_in_threadpool(self._show, request, None, error)

    async def bring(self, request: Request) -> Response:
        name, who = request.path_params["task"], logged_in(request)
        new, old = (await posted_form(request)).get("file", ""), self.validation.choice(name).file
        if new:
            self.validation.files.of(who.actor, new)
        if old != new:
            await run_in_threadpool(self.validation.forget, name, old)
        self.validation.choose(name, TableChoice(new))
        try:
            await run_in_threadpool(self.validation.compare, name, who.name, sure=False)
        except TableError as error:
            return await self._refused(request, error)
        return RedirectResponse(f"/tasks/{name}/check", 303)

    async def say(self, request: Request) -> Response:
        """Store the user's answers about the table, and validate the model if requested and nothing is unresolved."""
        name, who, form = request.path_params["task"], logged_in(request), await posted_form(request)
        before = self.validation.choice(name)
        try:
            if (table := (await run_in_threadpool(self.validation.looked, name))[-1]) is not None:
                self.validation.choose(name, TableChoice(before.file, apply_preview_replies(table, before.said, form)))
            if "begin" in form:
                await run_in_threadpool(self.validation.compare, name, who.name, sure=True)
        except TableError as error:
            return await self._refused(request, error)
        left = "?again" if self.validation.choice(name).file and "hx-request" not in request.headers else ""
        return RedirectResponse(f"/tasks/{name}/check{left}", 303)

    def sign(self, request: Request) -> Response:
        name = request.path_params["task"]
        _, model, _ = self.validation.model_of(name)
        check = self.validation.checks.of(name)
        if check is None or check.digest != model.digest:
            raise FabricFLError(
                "your organisation has not checked this model yet",
                code="FL-CHECK-NONE",
                remedy="Drop a table on its page first.",
            )
        require_signing(self.validation.organisation)
        connected = self.validation.organisation.connected
        sign_check(connected.ledger, connected.msp_id, model, check.made)
        self.validation.checks.save(name, replace(check, signed=True))
        return RedirectResponse(f"/tasks/{name}/check", 303)
