"""The buttons with which people decide in their organisation's name.

Each calls a function of `fabric_fl.workspace.actions`, as its command does. The outcome is shown on the page
that has the button.
"""

from __future__ import annotations

import secrets
import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs, parse_qsl, urlencode, urlsplit

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.display_names import called
from fabric_fl.ledger.money import to_minor_units
from fabric_fl.ledger.wallet import Wallet
from fabric_fl.web.auth.roles import for_role, held, require_signing
from fabric_fl.web.auth.sessions import Person
from fabric_fl.web.backend import Members, Organisation
from fabric_fl.web.state import Service
from fabric_fl.workspace import actions, trading
from fabric_fl.workspace.actions import Done
from fabric_fl.workspace.users import ADMINISTRATOR, APPROVER, ASKER, DATA_MANAGER, UserStore
from fl_chaincode.records import Motion, Participant, Task

_PART = "part"
"""Taking part has a page of its own."""
_KEPT = 1000
"""Outcomes that are remembered, of everybody who has pressed something."""
OWN_STORE = "its own store"
"""Whoever reads the pages is not told paths of this machine."""


class Given:
    """The fields that a form has sent, as a decision needs them.

    Args:
        fields: By name; what was ticked several times stands with spaces between.
        person: Who has sent it.
    """

    def __init__(self, fields: Mapping[str, str], person: Person | None = None) -> None:
        self.person = person
        self._fields = fields

    def text(self, name: str) -> str:
        """Return a field that must be filled in.

        Raises:
            FabricFLError: It is not.
        """
        text = self._fields.get(name, "").strip()
        if not text:
            message = f"the field {name.replace('_', ' ')} is empty"
            raise FabricFLError(message, code="FL-PAGE-FIELD", remedy="Fill it in, and send the form again.")
        return text

    def verbatim(self, name: str) -> str:
        """Return a field with the spaces around it, for a text that must equal one on the ledger."""
        return self._fields.get(name, "")

    def optional(self, name: str) -> str | None:
        """Return a field; None where nothing stands in it."""
        return self._fields.get(name, "").strip() or None

    def number(self, name: str) -> int:
        """Return a field that holds a whole number.

        Raises:
            FabricFLError: It does not.
        """
        text = self.text(name)
        if not (text.isascii() and text.isdigit() and len(text) < 16):
            message = f"{text} is not a whole number, which {name.replace('_', ' ')} needs"
            raise FabricFLError(
                message, code="FL-PAGE-FIELD", remedy="Write it with digits only, and send the form again."
            )
        return int(text)

    def currency(self, name: str) -> str:
        """Return a field that holds a currency's code, in capitals.

        Raises:
            FabricFLError: It does not.
        """
        text = self.text(name)
        if not (text.isascii() and text.isalpha() and len(text) == 3):
            message = f"{text} is not the code of a currency"
            raise FabricFLError(message, code="FL-PAGE-FIELD", remedy="Write its three letters, such as EUR or USD.")
        return text.upper()

    def several(self, name: str) -> tuple[str, ...]:
        """Return everything that was ticked, or is named with spaces between."""
        return tuple(self._fields.get(name, "").split())

    def ticked(self, name: str) -> bool:
        """Return whether a box was ticked."""
        return bool(self._fields.get(name))


@dataclass(frozen=True)
class Decision:
    """What a button does.

    Attributes:
        role: Of whoever may press it.
        carry_out: Does it in the organisation's name.
    """

    role: str
    carry_out: Callable[[Organisation, Given], Done[Any]]


def _go_on(own: Organisation, given: Given) -> Done[Task]:
    """Go on without somebody, as a button says, or with those who are ticked."""
    task, without, including = given.text("task"), given.several("without"), given.several("including")
    if ticked := frozenset(given.several("trainers")):
        before = frozenset(own.connected.ledger.task(task).trainers)
        without, including = tuple(sorted(before - ticked)), tuple(sorted(ticked - before))
    name, plain = given.text("name"), given.ticked("plain")
    return actions.go_on(own.connected, task, name, without=without, including=including, plain=plain)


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
            remedy="Ask the operator of your organisation's peer to do it, or pass the network's folder with --home.",
        )
    return organisation.members


def _admit(members: Members, who: str, words: str, *, inside: bool) -> Done[Motion]:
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
            "the six words differ: a file was changed in transit",
            code="FL-PAGE-WORDS",
            remedy=f"Do not agree. Call {question.name}, and have the files sent again.",
        )
    motion = members.agree(question, inside=inside)
    return Done(f"Your organisation has agreed that {question.name} joins. {_rest(motion, question.needed)}", motion)


def _dismiss(members: Members, who: str) -> Done[Motion]:
    """Agree that somebody is no longer a member."""
    motion = members.dismiss(who)
    rest = _rest(motion, members.question(who).needed)
    return Done("Your organisation has agreed that " + called(who) + f" leaves the network. {rest}", motion)


def _rest(motion: Motion, needed: int) -> str:
    if motion.carried:
        return "That was enough: the rest happens automatically."
    return f"{len(motion.votes)} of {needed} have agreed."


def _leave(own: Organisation) -> Done[Participant]:
    """End the participation for good, and ask the others to take the organisation off the channel."""
    if own.members is not None:
        own.members.leave()
    return actions.withdraw(own.connected.ledger, own.connected.msp_id, own.private, OWN_STORE)


def _wallet(own: Organisation) -> Wallet:
    return Wallet(own.connected.ledger, own.connected.msp_id)


_TRADING: Mapping[str, Callable[[Organisation, Given], Done[Any]]] = {
    "transfer": lambda own, given: trading.transfer(
        _wallet(own), given.text("to"), given.number("amount"), given.text("request_id")
    ),
    "publish_prices": lambda own, given: trading.publish_prices(
        own.connected.ledger,
        trading.parse_prices(given.several("services")),
        given.optional("description") or "",
        given.text("request_id"),
    ),
    "place_order": lambda own, given: trading.place_order(
        _wallet(own),
        given.text("provider"),
        given.text("service"),
        given.number("quantity"),
        given.text("job"),
        given.text("request_id"),
        version=given.number("version"),
    ),
    "confirm_order": lambda own, given: trading.confirm_order(own.connected.ledger, given.text("order")),
    "refund_order": lambda own, given: trading.refund_order(
        own.connected.ledger, given.text("buyer"), given.text("order")
    ),
    "make_offer": lambda own, given: trading.make_offer(
        _wallet(own),
        given.number("amount"),
        to_minor_units(given.text("price"), given.currency("currency")),
        given.currency("currency"),
        given.optional("terms") or "",
        given.text("request_id"),
    ),
    "take_offer": lambda own, given: trading.take_offer(
        own.connected.ledger, given.text("seller"), given.text("offer"), given.text("reference")
    ),
    "withdraw_offer": lambda own, given: trading.withdraw_offer(own.connected.ledger, given.text("offer")),
    "confirm_offer": lambda own, given: trading.confirm_offer(
        own.connected.ledger, given.text("offer"), given.verbatim("reference")
    ),
    "cancel_offer": lambda own, given: trading.cancel_offer(
        own.connected.ledger, given.text("seller"), given.text("offer")
    ),
}
"""The uses of tokens. `views.trading` shows a review before each."""

DECISIONS: Mapping[str, Decision] = {
    **{name: Decision(ADMINISTRATOR, carry_out) for name, carry_out in _TRADING.items()},
    "vote": Decision(
        ADMINISTRATOR,
        lambda own, given: actions.vote(
            own.connected.ledger,
            given.text("kind"),
            given.text("subject"),
            given.optional("request_id"),
            against=given.ticked("against"),
        ),
    ),
    "admit": Decision(
        ADMINISTRATOR,
        lambda own, given: _admit(
            members_of(own), given.text("who"), given.text("words"), inside=given.ticked("inside")
        ),
    ),
    "dismiss": Decision(ADMINISTRATOR, lambda own, given: _dismiss(members_of(own), given.text("who"))),
    "retract": Decision(
        ADMINISTRATOR, lambda own, given: actions.retract(own.connected.ledger, given.text("request_id"))
    ),
    "issue": Decision(
        ADMINISTRATOR,
        lambda own, given: actions.issue(
            own.connected.ledger, given.text("to"), given.number("amount"), given.text("request_id")
        ),
    ),
    "vote_on_order": Decision(
        ADMINISTRATOR,
        lambda own, given: actions.vote_on_order(
            own.connected.ledger, given.text("buyer"), given.text("order"), given.text("outcome")
        ),
    ),
    "vote_on_offer": Decision(
        ADMINISTRATOR,
        lambda own, given: actions.vote_on_offer(
            own.connected.ledger, given.text("seller"), given.text("offer"), given.text("outcome")
        ),
    ),
    "register": Decision(
        ADMINISTRATOR,
        lambda own, given: actions.register(
            own.connected.ledger, given.text("name"), given.optional("description") or "", given.optional("contact")
        ),
    ),
    "introduce": Decision(
        ADMINISTRATOR,
        lambda own, given: actions.introduce(
            own.connected.ledger,
            given.text("name"),
            given.optional("description") or "",
            given.optional("contact") or "",
        ),
    ),
    "suspend": Decision(ADMINISTRATOR, lambda own, _: actions.suspend(own.connected.ledger)),
    "withdraw": Decision(ADMINISTRATOR, lambda own, _: _leave(own)),
    "reinstate": Decision(ADMINISTRATOR, lambda own, _: actions.reinstate(own.connected.ledger)),
    "revoke": Decision(
        APPROVER,
        lambda own, given: actions.revoke(own.connected.ledger, given.text("purpose"), given.number("number")),
    ),
    "set_budget": Decision(
        APPROVER,
        lambda own, given: actions.set_budget(own.connected, given.text("purpose"), given.text("epsilon")),
    ),
    "start": Decision(ASKER, lambda own, given: actions.start(own.connected.ledger, given.text("task"))),
    "cancel": Decision(ASKER, lambda own, given: actions.cancel(own.connected.ledger, given.text("task"))),
    "withdraw_question": Decision(
        ASKER,
        lambda own, given: actions.withdraw_question(own.connected.ledger, given.text("task"), given.text("reason")),
    ),
    "go_on": Decision(ASKER, _go_on),
    "elect": Decision(
        ADMINISTRATOR,
        lambda own, given: actions.elect(
            own.connected.ledger, given.text("task"), given.several("validators"), given.number("q")
        ),
    ),
}
"""By the names of their functions, as `fabric_fl.reporting.actions.Button` has them."""


class Outcomes:
    """What has come of decisions, until the page has said it."""

    def __init__(self) -> None:
        self._kept: OrderedDict[str, Done[Any]] = OrderedDict()
        self._lock = threading.Lock()

    def keep(self, done: Done[Any]) -> str:
        """Return a word by which the page finds it."""
        word = secrets.token_urlsafe(12)
        with self._lock:
            self._kept[word] = done
            if len(self._kept) > _KEPT:
                self._kept.popitem(last=False)
        return word

    def of(self, request: Request) -> Done[Any] | None:
        """Return what the page is to say; None where nobody has pressed, or too long ago."""
        return self._kept.get(request.query_params.get("done", ""))


def may_decide(request: Request, organisation: Organisation | None, decision: str) -> bool:
    """Return whether the page carries out a decision for who reads it."""
    if decision == _PART:
        return DATA_MANAGER in held(request)
    known = DECISIONS.get(decision)
    return organisation is not None and organisation.signs and known is not None and known.role in held(request)


class Buttons:
    """What the buttons of the pages call.

    Args:
        service: Waits until the pages show what was decided.
        organisation: In whose name it is.
        outcomes: What the page then says.
        house: Writes down who has decided what.
    """

    def __init__(self, service: Service, organisation: Organisation, outcomes: Outcomes, house: UserStore) -> None:
        self._service = service
        self._organisation = organisation
        self._outcomes = outcomes
        self._house = house

    def routes(self) -> list[Route]:
        """Return an address for each decision."""
        return [self.route(f"/decide/{name}", decision) for name, decision in DECISIONS.items()]

    def route(self, path: str, decision: Decision, *, signs: bool = True) -> Route:
        """Return the address of one decision.

        Args:
            path: The address.
            decision: What it does, and for whom.
            signs: Whether the organisation signs something, which not every page may.
        """

        def carry_out(request: Request, given: Given) -> str:
            """Return the address that says what came of it: where somebody has pressed, or the task that was made."""
            done = decision.carry_out(self._organisation, given)
            self._house.log(request.state.person.name, f"decided: {done.said.rstrip('.')}")
            if done.record is not None:
                self._service.await_copy(done.record)
            page = f"/tasks/{done.record.id}" if isinstance(done.record, Task) else given.optional("back") or ""
            return _back(page, self._outcomes.keep(done))

        async def decide(request: Request) -> Response:
            if signs:
                require_signing(self._organisation)
            sent = parse_qs((await request.body()).decode("utf-8", "replace"), max_num_fields=1000)
            fields = {field: " ".join(values) for field, values in sent.items()}
            return RedirectResponse(
                await run_in_threadpool(carry_out, request, Given(fields, request.state.person)), 303
            )

        return Route(path, for_role(decision.role, decide), methods=["POST"])


def _back(page: str, word: str) -> str:
    """Return the address of the page from which somebody has pressed, which says then what came of it."""
    parts = urlsplit(page)
    path = "/" + parts.path.lstrip("/\\")  # of this page alone, whatever the form says
    asked = [(name, value) for name, value in parse_qsl(parts.query) if name != "done"]
    return f"{path}?{urlencode([*asked, ('done', word)])}"
