"""`/members/invite` and `/members/asks/…`: one file invites a new organisation, and each member says yes or no.

Who belongs to the network is changed by `fabric_fl.network`, which the command that serves the page hands in.
"""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Protocol
from urllib.parse import parse_qs, quote

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.desk.decisions import Done
from fabric_fl.desk.people import ADMINISTRATOR
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.checking import can_be_checked
from fabric_fl.learning.savedmodel import SavedModel
from fabric_fl.ledger.names import called
from fabric_fl.pages.door import ANSWERS, Rules
from fabric_fl.pages.reports import number_to_use
from fabric_fl.pages.reports.records import find_record, needed, under
from fabric_fl.pages.roles import for_role, require_signing
from fl_chaincode.records import Motion, Participant, Task

if TYPE_CHECKING:
    from fabric_fl.ledger.mirror import Reading
    from fabric_fl.pages.organisation import Organisation
    from fabric_fl.pages.service import Service
    from fabric_fl.pages.site import Pages

_LARGEST = 64 * 1024
"""Bytes of a newcomer's file at most."""


class Invitation(Protocol):
    """A file that invites one organisation."""

    @property
    def ends(self) -> datetime.date: ...

    def to_bytes(self) -> bytes: ...


class Called(Protocol):
    """An address that the own programs will call."""

    @property
    def what(self) -> str: ...

    @property
    def address(self) -> str: ...

    @property
    def inside(self) -> bool: ...

    @property
    def is_unknown(self) -> bool: ...


class Question(Protocol):
    """Whether an organisation is to join, or to go."""

    @property
    def motion(self) -> Motion | None: ...

    @property
    def motion_id(self) -> str: ...

    @property
    def subject(self) -> str: ...

    @property
    def name(self) -> str: ...

    @property
    def words(self) -> Sequence[str]: ...

    @property
    def addresses(self) -> Sequence[Called]: ...

    @property
    def needed(self) -> int: ...


class Members(Protocol):
    """What `fabric_fl.network` does for the organisation about who belongs to the network."""

    def invite(self, guest: str, contact: str = "", *, model: bytes = b"", page: str = "") -> Invitation:
        """Return an invitation, with a model to try, and the page to which the newcomer's program answers."""
        ...

    def asked(self, content: str | bytes, *, by_stranger: bool = False) -> Question:
        """Return what a newcomer's file asks."""
        ...

    def unanswered(self) -> Sequence[Question]:
        """Return who has answered an invitation, on which nobody has voted yet."""
        ...

    def question(self, who: str) -> Question:
        """Return the newest question about somebody."""
        ...

    def agree(self, question: Any, *, inside: bool = False) -> Motion:
        """Vote for it, with the administrator's signature."""
        ...

    def dismiss(self, msp_id: str) -> Motion:
        """Vote that somebody is no longer a member."""
        ...

    def runs_orderers(self) -> bool:
        """Return whether this organisation runs orderers, which others must take over before it leaves."""
        ...

    def leave(self) -> None:
        """Vote that one is no longer a member oneself."""
        ...


def members_of(organisation: Organisation, *, signs: bool = True) -> Members:
    """Return who changes the members here.

    Raises:
        FabricFLError: The network was not started from here, or the page does not sign where it is to.
    """
    if signs:
        require_signing(organisation)
    if organisation.members is None:
        raise FabricFLError(
            "the network was not started from here, so this page cannot change who belongs to it",
            code="FL-PAGE-MEMBERS",
            remedy="Whoever runs your organisation's peer does it, or name the network's directory with --home.",
        )
    return organisation.members


def admit(members: Members, who: str, words: str, *, inside: bool) -> Done[Motion]:
    """Agree that a newcomer joins.

    Args:
        members: Who changes them.
        who: The motion's request_id.
        words: "same" where the newcomer has read the same six words.
        inside: Whether somebody has confirmed addresses of the own network.

    Raises:
        FabricFLError: The words differ.
    """
    question = members.question(who)
    if words != "same":
        raise FabricFLError(
            "the six words differ: a file was changed on its way",
            code="FL-PAGE-WORDS",
            remedy=f"Do not agree. Call {question.name}, and have the files sent again.",
        )
    motion = members.agree(question, inside=inside)
    return Done(f"We have agreed that {question.name} joins. {_rest(motion, question.needed)}", motion)


def dismiss(members: Members, who: str) -> Done[Motion]:
    """Agree that somebody is no longer a member."""
    motion = members.dismiss(who)
    rest = _rest(motion, members.question(who).needed)
    return Done("We have agreed that " + called(who) + f" leaves the network. {rest}", motion)


async def _sent(request: Request) -> dict[str, str]:
    fields = parse_qs((await request.body()).decode("utf-8", "replace"), max_num_fields=10)
    return {name: values[0] for name, values in fields.items()}


def _rest(motion: Motion, needed: int) -> str:
    if motion.carried:
        return "That was enough: the rest happens by itself."
    return f"{len(motion.votes)} of {needed} have agreed."


def join_routes(service: Service, pages: Pages, organisation: Organisation, rules: Rules) -> list[Route]:
    """Return the pages on which a member invites, and reads who asks to join."""

    def form(reading: Reading, _request: Request) -> dict[str, Any]:
        tasks = [task for task in under(reading, Task) if can_be_checked(task) and number_to_use(reading, task)]
        own = find_record(reading, Participant, service.caller.msp_id)
        return {"live": False, "models": [task["id"] for task in tasks], "contact": (own and own.contact) or ""}

    def model(name: str) -> bytes:
        with service.reading() as reading:
            record = needed(reading, Task, name)
            task, number = Task.from_json(record), number_to_use(reading, record)
        return SavedModel(task, number, organisation.model(task, number)).to_bytes()

    def asks(_reading: Reading, request: Request) -> dict[str, Any]:
        return {"live": False, "it": members_of(organisation, signs=False).question(request.path_params["who"])}

    async def invite(request: Request) -> Response:
        sent = await _sent(request)
        guest = sent.get("guest", "").strip()
        members = members_of(organisation)
        task = sent.get("task", "")
        invitation = await run_in_threadpool(
            lambda: members.invite(
                guest,
                sent.get("contact", "").strip(),
                model=model(task) if task else b"",
                page=rules.origin(request.headers.get("host", "")),
            )
        )
        headers = {"Content-Disposition": 'attachment; filename="invitation.fl"'}
        return Response(invitation.to_bytes(), media_type="application/octet-stream", headers=headers)

    async def take(request: Request) -> Response:
        content = (await _sent(request)).get("content", "")
        question = await run_in_threadpool(members_of(organisation).asked, content[:_LARGEST])
        return RedirectResponse(f"/members/asks/{quote(question.motion_id)}", 303)

    async def answer(request: Request) -> Response:
        """Take a newcomer's request from its program. Only who has an invitation can name it, and each is good once."""
        content = b""
        async for piece in request.stream():
            content += piece
            if len(content) > _LARGEST:
                return PlainTextResponse("this is too long for a request", 413)
        if organisation.members is None:
            return PlainTextResponse("nobody takes requests here", 404)
        try:
            await run_in_threadpool(organisation.members.asked, content, by_stranger=True)
        except FabricFLError as error:
            return PlainTextResponse(f"{error.message}. {error.remedy}", 422)
        service.news.tell(at_once=True)
        return PlainTextResponse("taken", 201)

    return [
        Route(ANSWERS, answer, methods=["POST"]),
        pages.page("/members/invite", "invite.html", form),
        Route("/members/invite", for_role(ADMINISTRATOR, invite), methods=["POST"]),
        Route("/members/asks", for_role(ADMINISTRATOR, take), methods=["POST"]),
        pages.page("/members/asks/{who}", "asks.html", asks),
    ]
