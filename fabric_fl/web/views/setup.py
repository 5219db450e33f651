"""`/start`: an administrator registers the organisation's name, invites colleagues, and sees who else has joined."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from fabric_fl.web import queries
from fabric_fl.web.auth.login import invitation_path
from fabric_fl.web.auth.middleware import AccessRules, posted_form
from fabric_fl.web.auth.roles import for_role
from fabric_fl.web.frame import Pages, logged_in
from fabric_fl.web.rendering import NonRefreshingPage
from fabric_fl.web.state import Service
from fabric_fl.workspace.approvals import Approvals, is_approval_required
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import (
    ADMINISTRATOR,
    ANALYST,
    APPROVER,
    DATA_MANAGER,
    Actor,
    Colleague,
    PeopleError,
    UserStore,
    checked_name,
)
from fl_chaincode.records import ACTIVE
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE

_ROLES = {"analyst": ANALYST, "manager": DATA_MANAGER, "approver": APPROVER}
"""The role that each field of the form gives."""


@dataclass(frozen=True, kw_only=True)
class StartPage(NonRefreshingPage):
    """The first-time set-up page: it registers the organisation's name, invites its users and lists other members."""

    template = "start.html"

    own: queries.Member | None
    """The organisation; None until it has registered its name."""
    has_people: bool
    """Whether the second step, inviting colleagues and deciding about approvals, is done."""
    colleagues: Sequence[Colleague]
    """The users who have been invited."""
    needs_approval: bool
    """Whether the organisation takes part only with an approval."""
    others: Sequence[queries.Member]
    """The other organisations that can be asked."""
    unregistered: Sequence[str]
    """The MSP IDs of other members that have not registered a name yet."""
    lacking: int
    """How many more organisations must register before an analysis can use secure aggregation."""
    is_local: bool
    """Whether only this computer reaches the pages."""
    links: Mapping[str, str] = field(default_factory=dict)
    """By a colleague's ID, the link that was just made. It is not stored, and so is shown only once."""
    typed: Mapping[str, str] = field(default_factory=dict)
    """The fields of the second step, if they were rejected."""
    problem: PeopleError | None = None
    """Why those fields were rejected."""


def start_routes(service: Service, pages: Pages, rules: AccessRules, workspace: Workspace) -> list[Route]:
    """Return the routes that show a new organisation's set-up page, and that invite its first colleagues."""
    users, me = UserStore(workspace), service.caller.msp_id

    def show(
        request: Request,
        links: Mapping[str, str] | None = None,
        typed: Mapping[str, str] | None = None,
        problem: PeopleError | None = None,
    ) -> Response:
        with service.snapshot() as snapshot:
            members = queries.members(snapshot)
        others = [each for each in members.participants if each.msp_id != me and each.status == ACTIVE]
        page = StartPage(
            own=next((each for each in members.participants if each.msp_id == me), None),
            has_people=not users.is_new,
            colleagues=users.colleagues(),
            needs_approval=is_approval_required(workspace.profile),
            others=others,
            unregistered=[msp_id for msp_id in members.unregistered if msp_id != me],
            lacking=max(0, MIN_GROUP_SIZE - 1 - len(others)),
            is_local=rules.allows_local_reading,
            links=links or {},
            typed=typed or {},
            problem=problem,
        )
        return pages.show(request, page, 200 if problem is None else 422)

    def let_in(form: Mapping[str, str], by: Actor, origin: str) -> dict[str, str]:
        """Invite the form's users, require approvals unless it says no, and return the invitation links by user ID."""
        is_approved = form.get("approval") != "no"
        invited = [users.invite(name, roles, by) for name, roles in _people_from_form(form, is_approved=is_approved)]
        if is_approved:
            Approvals(workspace).require_approvals(by)
        users.mark_set_up()
        return {colleague.id: origin + invitation_path(token) for colleague, token in invited}

    async def people(request: Request) -> Response:
        form, origin = await posted_form(request), rules.origin(request.headers["host"])
        if not users.is_new:  # the page was reloaded
            return await run_in_threadpool(show, request)
        try:
            links = await run_in_threadpool(let_in, form, logged_in(request).actor, origin)
        except PeopleError as error:
            return await run_in_threadpool(show, request, None, form, error)
        return await run_in_threadpool(show, request, links)

    return [
        Route("/start", for_role(ADMINISTRATOR, show), methods=["GET"]),
        Route("/start", for_role(ADMINISTRATOR, people), methods=["POST"]),
    ]


def _people_from_form(form: Mapping[str, str], *, is_approved: bool) -> list[tuple[str, list[str]]]:
    """Return the name and the roles of each colleague whom the first-time set-up form invites.

    `is_approved` says whether the organisation will require an approver's consent before it joins a task.

    Raises:
        PeopleError: A name is invalid, a required approver is missing, or the approver is also given another role.
    """
    people: dict[str, tuple[str, list[str]]] = {}
    for name, role in ((form.get(each, "").strip(), role) for each, role in _ROLES.items()):
        if name:
            people.setdefault(checked_name(name).casefold(), (checked_name(name), []))[1].append(role)
    approver = next((person for person in people.values() if APPROVER in person[1]), None)
    if is_approved and approver is None:
        raise PeopleError("the approver is missing", remedy="Enter who approves, or choose No.")
    if approver is not None and len(approver[1]) > 1:
        raise PeopleError(f"{approver[0]} cannot approve their own tables", remedy="Name another person as approver.")
    return [*people.values()]
