"""`/tasks/TASK/approval`: an approver reviews what the organisation would disclose, and approves or declines."""

from __future__ import annotations

import base64
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.reporting.withdrawal_text import REFUSED, TAKEN_BACK
from fabric_fl.web.auth.middleware import Rules, posted
from fabric_fl.web.auth.roles import for_role, held
from fabric_fl.web.auth.sessions import People, Person
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages, logged_in
from fabric_fl.web.rendering import StillPage, environment
from fabric_fl.web.state import Service
from fabric_fl.web.views.participate import Participating
from fabric_fl.workspace.actions import declare_approved
from fabric_fl.workspace.approvals import (
    APPROVED,
    BY_CERTIFICATE,
    BY_PASSKEY,
    ApprovalError,
    Approvals,
    Asked,
    Decision,
)
from fabric_fl.workspace.folder import Desk
from fabric_fl.workspace.users import APPROVER, DATA_MANAGER


@dataclass(frozen=True)
class Signing:
    """What a colleague's passkey signs; all empty for a person who logs in with a certificate.

    Attributes:
        number: A nonce, so that a signature cannot be replayed.
        challenge: The challenge for approving this table.
        challenge_newer: The challenge for an approval that also covers newer exports.
        keys: The IDs of the colleague's passkeys.
    """

    number: str = ""
    challenge: str = ""
    challenge_newer: str = ""
    keys: str = ""


@dataclass(frozen=True, kw_only=True)
class ApprovalPage(StillPage):
    """What would leave the organisation, for an approver to decide."""

    template = "approval.html"

    task: str
    """The question's name."""
    asked: Asked | None
    """The request for approval; None if there is none."""
    decisions: Sequence[Decision]
    """All decisions about this question, the newest first."""
    standing: Decision | None
    """The approval that is in force."""
    has_ended: bool
    """Whether the question needs no more data."""
    is_decided: bool
    """Whether this request needs no further decision."""
    before: Decision | None
    """The newest approval, also of an earlier table."""
    changes: tuple[str, ...]
    """What has changed in the table since then."""
    decides: bool
    """Whether the reader is an approver."""
    objection: ApprovalError | None
    """Why this reader cannot approve it."""
    signing: Signing
    """What the reader's passkey signs."""
    refused: str = REFUSED
    """What the other organisations learn of a decision to decline."""
    taken_back: str = TAKEN_BACK
    """What happens when an approval is withdrawn."""


def approval_routes(
    service: Service,
    people: People,
    pages: Pages,
    rules: Rules,
    organisation: Organisation,
    desk: Desk,
    taking: Participating | None = None,
) -> list[Route]:
    """Return the routes of the approval page and its buttons."""
    approvals = Approvals(desk)

    def show(request: Request) -> Response:
        task = request.path_params["task"]
        asked, decisions, who = approvals.asked(task), approvals.decisions(task), logged_in(request)
        before = next((decision for decision in decisions if decision.what == APPROVED), None)
        shown = ApprovalPage(
            task=task,
            asked=asked,
            decisions=decisions,
            standing=approvals.stands(task),
            has_ended=service.has_ended(task),
            is_decided=asked is not None and (approvals.is_decided(asked) or approvals.consent_to(asked).allows),
            changes=_changes(asked, before),
            before=before,
            decides=APPROVER in held(request),
            objection=None if asked is None else approvals.objection(asked, who.actor, _login_method(who)),
            signing=_signing(people, who, asked),
        )
        return pages.show(request, shown)

    def approve(request: Request, sent: Mapping[str, str]) -> None:
        task, who = request.path_params["task"], logged_in(request)
        proof = None
        if who.id:
            number, answer = sent.get("number", ""), sent.get("passkey", "")
            challenge = approvals.require(task, sent.get("digest", "")).challenge(number, newer="newer" in sent)
            key = people.signed(who, answer, rules.origin(request.headers["host"]), challenge, number)
            proof = {"number": number, "key": key, "answer": answer}

        def declare(asked: Asked) -> None:
            declare_approved(organisation.connected, asked, organisation.private, on_page=True)

        approvals.approve(
            *(task, sent.get("digest", ""), who.actor, _login_method(who)),
            newer="newer" in sent,
            proof=proof,
            declare=declare if organisation.signs else None,
        )

    def refuse(request: Request, sent: Mapping[str, str]) -> None:
        task, who = request.path_params["task"], logged_in(request)
        approvals.refuse(task, sent.get("digest", ""), who.name, _login_method(who), sent.get("why", ""))
        if organisation.signs:
            organisation.decline(task)

    def take_back(request: Request, sent: Mapping[str, str]) -> None:
        who = logged_in(request)
        task = request.path_params["task"]
        approvals.take_back(task, who.name, _login_method(who), sent.get("why", ""))
        if taking is not None:
            taking.stop(task, unapproved=True)

    def decided(decide: Callable[[Request, Mapping[str, str]], None]) -> Callable[[Request], object]:
        async def endpoint(request: Request) -> Response:
            await run_in_threadpool(decide, request, await posted(request))
            return RedirectResponse(f"/tasks/{request.path_params['task']}/approval", 303)

        return for_role(APPROVER, endpoint)

    page = "/tasks/{task}/approval"
    return [
        Route(page, for_role((APPROVER, DATA_MANAGER), show), methods=["GET"]),
        Route(page, decided(approve), methods=["POST"]),
        Route(f"{page}/refuse", decided(refuse), methods=["POST"]),
        Route(f"{page}/take-back", decided(take_back), methods=["POST"]),
    ]


def printed(asked: Asked) -> str:
    """Return a request for approval as a standalone HTML page, to be signed on paper."""
    return environment().get_template("approval_paper.html").render(asked=asked)


def _login_method(who: Person) -> str:
    return BY_PASSKEY if who.id else BY_CERTIFICATE


def _changes(asked: Asked | None, before: Decision | None) -> tuple[str, ...]:
    """Return what a newer export of the table changes, if plan and column matching are still those approved."""
    if asked is None or before is None or before.asked.digest == asked.digest:
        return ()
    old, new = before.asked.basis, asked.basis
    return asked.statement.changes(before.asked.statement) if (old.plan, old.match) == (new.plan, new.match) else ()


def _signing(people: People, who: Person, asked: Asked | None) -> Signing:
    if not who.id or asked is None:
        return Signing()
    number = people.number()
    plain, newer = (
        base64.urlsafe_b64encode(asked.challenge(number, newer=newer)).decode().rstrip("=") for newer in (False, True)
    )
    return Signing(number, plain, newer, " ".join(people.keys(who)))
