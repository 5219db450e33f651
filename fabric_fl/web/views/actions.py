"""The POST routes behind the buttons with which users act for their organisation, such as voting or paying.

Each calls a function of `fabric_fl.workspace.actions`, as its command does. The outcome is shown on the page
that has the button.
"""

from __future__ import annotations

import secrets
import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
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
from fabric_fl.web.auth.roles import for_role, may_request, require_signing
from fabric_fl.web.auth.sessions import Person
from fabric_fl.web.backend import Members, Organisation
from fabric_fl.web.state import Service
from fabric_fl.web.typed_values import as_id, task_name, whole_number
from fabric_fl.workspace import actions, trading
from fabric_fl.workspace.actions import ActionResult
from fabric_fl.workspace.users import ADMINISTRATOR, ANALYST, APPROVER, UserStore
from fl_chaincode.records import Motion, Participant, Task

_PART = "part"
"""The decision to take part, which has a separate page instead of an entry in `DECISIONS`."""
_MAX_OUTCOMES = 1000
OWN_STORE = "its own store"
"""Shown in place of the blob store's path, which pages do not reveal."""


class FormFields:
    """The fields of a submitted form, with typed and validated access.

    Args:
        fields: Values by field name. Several values of one field are joined with spaces.
        person: The user who submitted the form.
    """

    def __init__(self, fields: Mapping[str, str], person: Person | None = None) -> None:
        self.person = person
        self._fields = fields

    def text(self, name: str) -> str:
        """Return the text of a required form field, without surrounding spaces.

        Raises:
            FabricFLError: The field is empty.
        """
        text = self._fields.get(name, "").strip()
        if not text:
            message = f"the field {name.replace('_', ' ')} is empty"
            raise FabricFLError(message, code="FL-PAGE-FIELD", remedy="Fill it in, and send the form again.")
        return text

    def verbatim(self, name: str) -> str:
        """Return a form field without stripping spaces, for a text that must exactly equal one on the ledger."""
        return self._fields.get(name, "")

    def optional(self, name: str) -> str | None:
        """Return the text of an optional form field, without surrounding spaces; None if it is empty."""
        return self._fields.get(name, "").strip() or None

    def number(self, name: str) -> int:
        """Return a required form field as a whole number.

        Raises:
            FabricFLError: The field is empty, or is anything but a number of up to 15 digits without a sign.
        """
        text = self.text(name)
        if (number := whole_number(text)) is None:
            message = f"{text} is not a whole number, which {name.replace('_', ' ')} needs"
            raise FabricFLError(
                message, code="FL-PAGE-FIELD", remedy="Write it with digits only, and send the form again."
            )
        return number

    def purpose(self) -> str:
        """Return the field `purpose` as an ID, or raise FabricFLError."""
        return as_id(self.text("purpose"), "a purpose")

    def currency(self, name: str) -> str:
        """Return a form field as a three-letter currency code, in capitals.

        Raises:
            FabricFLError: The field is not three letters.
        """
        text = self.text(name)
        if not (text.isascii() and text.isalpha() and len(text) == 3):
            message = f"{text} is not the code of a currency"
            raise FabricFLError(message, code="FL-PAGE-FIELD", remedy="Write its three letters, such as EUR or USD.")
        return text.upper()

    def several(self, name: str) -> tuple[str, ...]:
        """Return the values of a form field with several values: ticked checkboxes, or words separated by spaces."""
        return tuple(self._fields.get(name, "").split())

    def ticked(self, name: str) -> bool:
        """Return whether the checkbox with this name was ticked."""
        return bool(self._fields.get(name))


@dataclass(frozen=True)
class Decision:
    """What a button does.

    Attributes:
        role: The role that a user needs to press it.
        carry_out: Performs the action for the organisation.
    """

    role: str
    carry_out: Callable[[Organisation, FormFields], ActionResult[Any]]


def _continue_task(own: Organisation, form: FormFields) -> ActionResult[Task]:
    task, without, including = form.text("task"), form.several("without"), form.several("including")
    if ticked := frozenset(form.several("trainers")):
        before = frozenset(own.connected.ledger.task(task).trainers)
        without, including = tuple(sorted(before - ticked)), tuple(sorted(ticked - before))
    origin = form.optional("origin")
    return actions.continue_task(
        own.connected,
        task,
        task_name(form.text("name")),
        without=without,
        including=including,
        plain=form.ticked("plain"),
        best=origin == "best",
        restart=origin == "restart" or form.ticked("restart"),
        changes={name: form.number(name) for name in ("rounds", "budget") if form.optional(name)},
    )


def members_of(organisation: Organisation, *, signs: bool = True) -> Members:
    """Return the `Members` object with which this organisation invites, admits and dismisses other organisations.

    Raises:
        FabricFLError: This web server has no access to the network's folder, or `signs` is set and the server may not
            sign transactions.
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


def _admit(members: Members, who: str, words: str, *, inside: bool) -> ActionResult[Motion]:
    """Vote to admit a new organisation, if the user has confirmed that its request to join is authentic.

    To check that, the newcomer reads out by phone six words derived from its request, and the user compares them.

    Args:
        members: Manages the network's membership.
        who: The ID of the motion to admit the organisation.
        words: "same" if the user has confirmed that the six words match.
        inside: Whether the user accepts that the newcomer's servers have loopback or private network addresses.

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
    return ActionResult(
        f"Your organisation has agreed that {question.name} joins. {_vote_status(motion, question.needed)}", motion
    )


def _dismiss(members: Members, who: str) -> ActionResult[Motion]:
    motion = members.dismiss(who)
    rest = _vote_status(motion, members.question(who).needed)
    return ActionResult("Your organisation has agreed that " + called(who) + f" leaves the network. {rest}", motion)


def _vote_status(motion: Motion, needed: int) -> str:
    if motion.carried:
        return "That was enough: the rest happens automatically."
    return f"{len(motion.votes)} of {needed} have agreed."


def _retractable(done: ActionResult[Any], form: FormFields) -> ActionResult[Any]:
    """Add to a refusal, which takes one click, where it can be withdrawn."""
    notice = "Until a majority has decided, you can withdraw your vote under Members."
    return replace(done, notices=(*done.notices, (notice, ""))) if form.ticked("against") else done


def _vote(own: Organisation, form: FormFields) -> ActionResult[Any]:
    motion = form.text("kind"), form.text("subject"), form.optional("request_id")
    return _retractable(actions.vote(own.connected.ledger, *motion, against=form.ticked("against")), form)


def _issue(own: Organisation, form: FormFields) -> ActionResult[Any]:
    request = form.text("to"), form.number("amount"), form.text("request_id")
    return _retractable(actions.issue(own.connected.ledger, *request, against=form.ticked("against")), form)


def _own_name(own: Organisation, form: FormFields) -> str:
    """Return the name that a form gives this organisation, unless it would newly be another one's."""
    name, me = form.text("name"), own.connected.msp_id
    holders = [each.msp_id for each in own.connected.ledger.participants() if each.name.casefold() == name.casefold()]
    if holders and me not in holders:
        remedy = "Enter a name by which the others can distinguish your organisation."
        raise FabricFLError(f"another organisation is called {name}", code="FL-PAGE-FIELD", remedy=remedy)
    return name


def _leave(own: Organisation) -> ActionResult[Participant]:
    if own.members is not None:
        own.members.leave()
    return actions.withdraw(own.connected.ledger, own.connected.msp_id, own.private, OWN_STORE)


def _wallet_of(own: Organisation) -> Wallet:
    return Wallet(own.connected.ledger, own.connected.msp_id)


_TRADING: Mapping[str, Callable[[Organisation, FormFields], ActionResult[Any]]] = {
    "transfer": lambda own, form: trading.transfer(
        _wallet_of(own), form.text("to"), form.number("amount"), form.text("request_id")
    ),
    "publish_prices": lambda own, form: trading.publish_prices(
        own.connected.ledger,
        trading.parse_prices(form.several("services")),
        form.optional("description") or "",
        form.text("request_id"),
    ),
    "place_order": lambda own, form: trading.place_order(
        _wallet_of(own),
        form.text("provider"),
        form.text("service"),
        form.number("quantity"),
        form.text("job"),
        form.text("request_id"),
        version=form.number("version"),
    ),
    "confirm_order": lambda own, form: trading.confirm_order(own.connected.ledger, form.text("order")),
    "refund_order": lambda own, form: trading.refund_order(
        own.connected.ledger, form.text("buyer"), form.text("order")
    ),
    "make_offer": lambda own, form: trading.make_offer(
        _wallet_of(own),
        form.number("amount"),
        to_minor_units(form.text("price"), form.currency("currency")),
        form.currency("currency"),
        form.optional("terms") or "",
        form.text("request_id"),
    ),
    "take_offer": lambda own, form: trading.take_offer(
        own.connected.ledger, form.text("seller"), form.text("offer"), form.text("reference")
    ),
    "withdraw_offer": lambda own, form: trading.withdraw_offer(own.connected.ledger, form.text("offer")),
    "confirm_offer": lambda own, form: trading.confirm_offer(
        own.connected.ledger, form.text("offer"), form.verbatim("reference")
    ),
    "cancel_offer": lambda own, form: trading.cancel_offer(
        own.connected.ledger, form.text("seller"), form.text("offer")
    ),
}
"""The actions that move tokens. `views.trading` shows a confirmation page before each."""

DECISIONS: Mapping[str, Decision] = {
    **{name: Decision(ADMINISTRATOR, carry_out) for name, carry_out in _TRADING.items()},
    "vote": Decision(
        ADMINISTRATOR,
        _vote,
    ),
    "admit": Decision(
        ADMINISTRATOR,
        lambda own, form: _admit(members_of(own), form.text("who"), form.text("words"), inside=form.ticked("inside")),
    ),
    "dismiss": Decision(ADMINISTRATOR, lambda own, form: _dismiss(members_of(own), form.text("who"))),
    "retract": Decision(
        ADMINISTRATOR,
        lambda own, form: actions.retract(own.connected.ledger, own.connected.msp_id, form.text("request_id")),
    ),
    "issue": Decision(
        ADMINISTRATOR,
        _issue,
    ),
    "vote_on_order": Decision(
        ADMINISTRATOR,
        lambda own, form: actions.vote_on_order(
            own.connected.ledger, form.text("buyer"), form.text("order"), form.text("outcome")
        ),
    ),
    "vote_on_offer": Decision(
        ADMINISTRATOR,
        lambda own, form: actions.vote_on_offer(
            own.connected.ledger, form.text("seller"), form.text("offer"), form.text("outcome")
        ),
    ),
    "register": Decision(
        ADMINISTRATOR,
        lambda own, form: actions.register(
            own.connected.ledger, _own_name(own, form), form.optional("description") or "", form.optional("contact")
        ),
    ),
    "introduce": Decision(
        ADMINISTRATOR,
        lambda own, form: actions.update_profile(
            own.connected.ledger,
            _own_name(own, form),
            form.optional("description") or "",
            form.optional("contact") or "",
        ),
    ),
    "suspend": Decision(ADMINISTRATOR, lambda own, _: actions.suspend(own.connected.ledger)),
    "withdraw": Decision(ADMINISTRATOR, lambda own, _: _leave(own)),
    "reinstate": Decision(ADMINISTRATOR, lambda own, _: actions.reinstate(own.connected.ledger)),
    "revoke": Decision(
        APPROVER,
        lambda own, form: actions.revoke(own.connected.ledger, form.text("purpose"), form.number("number")),
    ),
    "set_budget": Decision(
        APPROVER,
        lambda own, form: actions.set_budget(own.connected, form.purpose(), form.text("epsilon")),
    ),
    "start": Decision(ANALYST, lambda own, form: actions.start(own.connected.ledger, form.text("task"))),
    "cancel": Decision(ANALYST, lambda own, form: actions.cancel(own.connected.ledger, form.text("task"))),
    "withdraw_question": Decision(
        ANALYST,
        lambda own, form: actions.withdraw_question(own.connected.ledger, form.text("task"), form.text("reason")),
    ),
    "go_on": Decision(ANALYST, _continue_task),
    "elect": Decision(
        ADMINISTRATOR,
        lambda own, form: actions.elect(
            own.connected.ledger, form.text("task"), form.several("validators"), form.number("q")
        ),
    ),
}
"""All decisions, by the names that `fabric_fl.reporting.actions.Button` uses."""


class Outcomes:
    """Flash messages: the outcomes of recent actions, kept for display after the redirect."""

    def __init__(self) -> None:
        self._kept: OrderedDict[str, ActionResult[Any]] = OrderedDict()
        self._lock = threading.Lock()

    def keep(self, done: ActionResult[Any]) -> str:
        """Store an action's result as a flash message, and return the random key by which the next page finds it."""
        key = secrets.token_urlsafe(12)
        with self._lock:
            self._kept[key] = done
            if len(self._kept) > _MAX_OUTCOMES:
                self._kept.popitem(last=False)
        return key

    def of(self, request: Request) -> ActionResult[Any] | None:
        """Return the stored result of a button's action, to show after the redirect; None if it is unknown or evicted.

        The request's query parameter `done` is the key that `keep` returned for that result.
        """
        return self._kept.get(request.query_params.get("done", ""))


def may_decide(request: Request, organisation: Organisation | None, decision: str) -> bool:
    """Return whether the request's user may perform the action named `decision`, such as "vote".

    Its route must admit the user, and this web server must be allowed to sign transactions. The page for joining a task
    is useful without that, too.
    """
    if decision == _PART:
        return may_request(request, "/tasks/any/part")
    return organisation is not None and organisation.signs and may_request(request, f"/decide/{decision}", "POST")


class Buttons:
    """Builds the POST routes behind the buttons with which users act for their organisation, as in voting or paying.

    Args:
        service: Shared state, used to wait until the local copy of the ledger shows the action's effect.
        organisation: The organisation in whose name the actions are performed.
        outcomes: Stores each action's result as a flash message for the next page.
        users: The user store, whose log records who did what.
    """

    def __init__(self, service: Service, organisation: Organisation, outcomes: Outcomes, users: UserStore) -> None:
        self._service = service
        self._organisation = organisation
        self._outcomes = outcomes
        self._users = users

    def routes(self) -> list[Route]:
        """Return a POST route /decide/NAME for each action that a button can trigger, such as voting or paying."""
        return [self.route(f"/decide/{name}", decision) for name, decision in DECISIONS.items()]

    def route(self, path: str, decision: Decision, *, signs: bool = True) -> Route:
        """Return a POST route that checks the user's role, performs one button's action, logs it and redirects.

        Args:
            path: The route's path.
            decision: The action, and the role that it needs.
            signs: Whether the action signs a transaction, which needs a server started with `--sign`.
        """

        def carry_out(request: Request, form: FormFields) -> str:
            """Perform the action, and return the URL to redirect to: the form's page, or the task that it returned."""
            done = decision.carry_out(self._organisation, form)
            self._users.log(request.state.person.name, f"decided: {done.message.rstrip('.')}")
            if done.record is not None:
                self._service.await_copy(done.record)
            page = f"/tasks/{done.record.id}" if isinstance(done.record, Task) else form.optional("back") or ""
            return _return_url(page, self._outcomes.keep(done))

        async def decide(request: Request) -> Response:
            if signs:
                require_signing(self._organisation)
            sent = parse_qs((await request.body()).decode("utf-8", "replace"), max_num_fields=1000)
            fields = {field: " ".join(values) for field, values in sent.items()}
            return RedirectResponse(
                await run_in_threadpool(carry_out, request, FormFields(fields, request.state.person)), 303
            )

        return Route(path, for_role(decision.role, decide), methods=["POST"])


def _return_url(page: str, outcome_key: str) -> str:
    """Return the local URL to redirect to after a form, with the key of its flash message as the parameter `done`."""
    parts = urlsplit(page)
    path = "/" + parts.path.lstrip("/\\")  # always a local path, which prevents an open redirect
    query = [(name, value) for name, value in parse_qsl(parts.query) if name != "done"]
    return f"{path}?{urlencode([*query, ('done', outcome_key)])}"
