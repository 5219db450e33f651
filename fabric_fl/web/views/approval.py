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
from fabric_fl.web.auth.middleware import AccessRules, posted_form
from fabric_fl.web.auth.roles import for_role, request_roles
from fabric_fl.web.auth.sessions import Authenticator, Person
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages, logged_in
from fabric_fl.web.rendering import NonRefreshingPage, environment
from fabric_fl.web.state import Service
from fabric_fl.web.views.participate import JobServices
from fabric_fl.workspace.actions import declare_approved
from fabric_fl.workspace.approvals import (
    APPROVED,
    BY_CERTIFICATE,
    BY_PASSKEY,
    ApprovalError,
    ApprovalRequest,
    Approvals,
    Decision,
)
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import APPROVER, DATA_MANAGER


@dataclass(frozen=True)
class PasskeyChallenges:
    """The WebAuthn challenges that an approver's passkey can sign to approve a request to share data.

    All fields are empty for a user who has logged in with a certificate.

    Attributes:
        number: A nonce, so that a signature cannot be replayed.
        challenge: The challenge for approving exactly the table in the request.
        challenge_newer: The challenge for an approval that also covers later, updated versions of that table.
        keys: The IDs of the approver's passkeys.
    """

    number: str = ""
    challenge: str = ""
    challenge_newer: str = ""
    keys: str = ""


@dataclass(frozen=True, kw_only=True)
class ApprovalPage(NonRefreshingPage):
    """The page on which an approver reads what the organisation would disclose in a task, and approves or declines."""

    template = "approval.html"

    task: str
    """The question's name."""
    approval_request: ApprovalRequest | None
    """The request for approval; None if there is none."""
    decisions: Sequence[Decision]
    """All decisions about this question, the newest first."""
    current_approval: Decision | None
    """The approval that is in force."""
    has_ended: bool
    """Whether the question needs no more data."""
    is_decided: bool
    """Whether this request needs no further decision."""
    before: Decision | None
    """The latest approval, even if it was for an earlier version of the table."""
    changes: tuple[str, ...]
    """What has changed in the table since then."""
    is_approver: bool
    """Whether the reader is an approver."""
    objection: ApprovalError | None
    """Why this reader cannot approve it."""
    signing: PasskeyChallenges
    """What the reader's passkey signs."""
    refused: str = REFUSED
    """The notice that says what other organisations learn if the approver declines."""
    taken_back: str = TAKEN_BACK
    """The notice that says what happens if the approval is withdrawn."""


def approval_routes(
    service: Service,
    authenticator: Authenticator,
    pages: Pages,
    rules: AccessRules,
    organisation: Organisation,
    workspace: Workspace,
    job_services: JobServices | None = None,
) -> list[Route]:
    """Return the routes on which an approver reviews a task's disclosures, and approves, declines or withdraws."""
    approvals = Approvals(workspace)

    def show(request: Request) -> Response:
        task = request.path_params["task"]
        approval_request, decisions, who = approvals.latest_request(task), approvals.decisions(task), logged_in(request)
        before = next((decision for decision in decisions if decision.what == APPROVED), None)
        shown = ApprovalPage(
            task=task,
            approval_request=approval_request,
            decisions=decisions,
            current_approval=approvals.current_approval(task),
            has_ended=service.has_ended(task),
            is_decided=approval_request is not None
            and (approvals.is_decided(approval_request) or approvals.consent_to(approval_request).allows),
            changes=_changes_since_approval(approval_request, before),
            before=before,
            is_approver=APPROVER in request_roles(request),
            objection=None
            if approval_request is None
            else approvals.objection(approval_request, who.actor, _login_method(who)),
            signing=_passkey_challenges(authenticator, who, approval_request),
        )
        return pages.show(request, shown)

    def approve(request: Request, sent: Mapping[str, str]) -> None:
        task, who = request.path_params["task"], logged_in(request)
        proof = None
        if who.id:  # Only a user with a passkey has an ID, and must sign the approval with it.
            number, answer = sent.get("number", ""), sent.get("passkey", "")
            challenge = approvals.require_request(task, sent.get("digest", "")).challenge(number, newer="newer" in sent)
            key = authenticator.verify_approval(who, answer, rules.origin(request.headers["host"]), challenge, number)
            proof = {"number": number, "key": key, "answer": answer}

        def declare(approval_request: ApprovalRequest) -> None:
            declare_approved(organisation.connected, approval_request, organisation.private, in_subprocess=True)

        approvals.approve(
            *(task, sent.get("digest", ""), who.actor, _login_method(who)),
            newer="newer" in sent,
            proof=proof,
            declare=declare if organisation.signs else None,
        )

    def refuse(request: Request, sent: Mapping[str, str]) -> None:
        task, who = request.path_params["task"], logged_in(request)
        approvals.decline(task, sent.get("digest", ""), who.name, _login_method(who), sent.get("why", ""))
        if organisation.signs:
            organisation.decline(task)

    def take_back(request: Request, sent: Mapping[str, str]) -> None:
        who = logged_in(request)
        task = request.path_params["task"]
        approvals.withdraw(task, who.name, _login_method(who), sent.get("why", ""))
        if job_services is not None:
            job_services.stop(task, unapproved=True)

    def decided(decide: Callable[[Request, Mapping[str, str]], None]) -> Callable[[Request], object]:
        async def endpoint(request: Request) -> Response:
            await run_in_threadpool(decide, request, await posted_form(request))
            return RedirectResponse(f"/tasks/{request.path_params['task']}/approval", 303)

        return for_role(APPROVER, endpoint)

    page = "/tasks/{task}/approval"
    return [
        Route(page, for_role((APPROVER, DATA_MANAGER), show), methods=["GET"]),
        Route(page, decided(approve), methods=["POST"]),
        Route(f"{page}/refuse", decided(refuse), methods=["POST"]),
        Route(f"{page}/take-back", decided(take_back), methods=["POST"]),
    ]


def render_for_paper(approval_request: ApprovalRequest) -> str:
    """Return a request for approval as a standalone HTML page, to be signed on paper."""
    return environment().get_template("approval_paper.html").render(approval_request=approval_request)


def _login_method(who: Person) -> str:
    """Return how a user has logged in, as the text stored with an approver's decision: by passkey or certificate."""
    return BY_PASSKEY if who.id else BY_CERTIFICATE


def _changes_since_approval(approval_request: ApprovalRequest | None, before: Decision | None) -> tuple[str, ...]:
    """Return sentences on how the table in a new approval request differs from the table approved in `before`.

    The result is empty if the request is the one that was approved, or if the task's plan or the column mapping has
    changed as well.
    """
    if approval_request is None or before is None or before.asked.digest == approval_request.digest:
        return ()
    old, new = before.asked.basis, approval_request.basis
    return (
        approval_request.statement.changes(before.asked.statement)
        if (old.plan, old.match) == (new.plan, new.match)
        else ()
    )


def _passkey_challenges(
    authenticator: Authenticator, who: Person, approval_request: ApprovalRequest | None
) -> PasskeyChallenges:
    """Return the WebAuthn challenges with which a user's passkey can sign an approval; empty without a passkey."""
    if not who.id or approval_request is None:
        return PasskeyChallenges()
    number = authenticator.approval_nonce()
    plain, newer = (
        base64.urlsafe_b64encode(approval_request.challenge(number, newer=newer)).decode().rstrip("=")
        for newer in (False, True)
    )
    return PasskeyChallenges(number, plain, newer, " ".join(authenticator.passkey_ids(who)))
