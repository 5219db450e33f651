"""For each role, every link and every button of every page leads somewhere."""

import re
from functools import partial
from html.parser import HTMLParser
from urllib.parse import urlencode, urljoin, urlsplit

import pytest
from approvals import ask
from committedstudy import commit, study
from contract.contract_scenario import ORG1, ORG2, ORG3
from pilot import Pilot
from scenes import COUNTS, RUNNING, SCHEMA, Consortium
from served_pages import ATTRIBUTES, ServedPages
from unit.web.test_every_page import ENTRY
from unit.web.test_routes_and_roles import settings
from unit.web.test_web_secrets import CELL, TABLE
from visitors import Visitor

from fabric_fl.blobs import BlobStore
from fabric_fl.data import DataSpec
from fabric_fl.models import CommittedModels
from fabric_fl.network.membership.invitation import Invitation, Request
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import ROLES
from hlf.devnet.identity import Organization

ORGANISATION = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
DEAD_ENDS = (403, 404, 405, 500)
LAST = ("/delete", "/decide/suspend", "/decide/withdraw", "/roles", "/remove", "/logout")
"""The endings of the addresses whose buttons take away what others need, in the order in which they are pressed."""
NO_CHANNEL = re.compile(r"/tasks/[^/]+/audit")
"""The audit file needs a channel's blocks; tests/integration/test_web_task_browser.py downloads one."""


class Offers(HTMLParser):
    """The links of a page, and each button as the method, the address and the fields that it sends."""

    def __init__(self, address, text):
        super().__init__()
        self.address, self.links, self.buttons = address, [], []
        self._form, self._select = None, ""
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        given = {name: value or "" for name, value in attrs}
        if tag == "a":
            self.links.append(urljoin(self.address, given["href"]).partition("#")[0])
        elif tag == "form":
            self._form = given, [], []
        elif self._form and "disabled" not in given:
            self._read_field(tag, given, *self._form[1:])

    def _read_field(self, tag, given, fields, buttons):
        kind = given.get("type", "submit" if tag == "button" else "text")
        if kind in ("submit", "file"):
            buttons.append(given)
        elif tag == "select":
            self._select = given.get("name", "")
        elif tag == "option" and self._select and given.get("value"):
            fields.append((self._select, given["value"]))
            self._select = ""
        elif tag == "input" and "name" in given and (kind not in ("checkbox", "radio") or "checked" in given):
            fields.append((given["name"], given.get("value") or ("1" if "required" in given else "")))

    def handle_endtag(self, tag):
        if tag == "form":
            (form, fields, buttons), self._form = self._form, None
            for button in buttons:
                address = urljoin(self.address, button.get("formaction", form.get("action", "")))
                own = [(button["name"], button["value"])] if "name" in button else []
                method = button.get("formmethod", form.get("method", "get")).upper()
                self.buttons.append((method, address, (*fields, *own), button.get("type") == "file"))


def busy_consortium(folder):
    scenario = Consortium()
    scenario.play_task("heart", 2, 2, data=DataSpec(SCHEMA, COUNTS, "heart-data").to_text(), budget=40)
    scenario.play_task(RUNNING, 3, 1)
    scenario.count("stroke")
    commit(scenario.ledger, BlobStore(folder / "store"), "risk", *study("logistic", columns=["age", "stage"]))
    scenario.declare(ORG1, purpose="research")
    scenario.call(ORG3, "tokens:Issue", {"request_id": "more", "to": ORG3, "amount": 900})
    scenario.call(ORG2, "prices:Publish", {"request_id": "p", "services": {"gpu-hour": 3}})
    scenario.call(ORG2, "consortium:Vote", {"request_id": "out", "kind": "suspend", "subject": ORG3})
    return scenario


def follow_links(visitor):
    """Open every page that links lead to, and return the buttons of all, and each address with its status."""
    waiting, statuses, buttons = ["/"], {}, {}
    while waiting:
        address = waiting.pop()
        if address in statuses or urlsplit(address).scheme or NO_CHANNEL.fullmatch(address):
            continue
        answer = visitor.get(address)
        statuses[address] = answer.status
        if answer.status == 303:
            waiting.append(urljoin(address, answer.headers["Location"]))
        elif "html" in answer.headers.get("Content-Type", "") and "Content-Disposition" not in answer.headers:
            offers = Offers(address, answer.text)
            waiting += offers.links
            for method, target, fields, is_file in offers.buttons:
                buttons[method, target, tuple(each for each in fields if each[0] != "back"), is_file] = None
    return list(buttons), statuses


def press(visitor, method, address, fields, is_file):
    if method == "GET":
        return visitor.get(f"{address}?{urlencode(fields)}")
    if is_file and ("file", "") in fields:
        fields = (*fields, ("file", visitor.add(TABLE.replace(CELL, "40"))))
    return visitor.pages.post(address, urlencode(fields), **visitor.headers())


@pytest.mark.parametrize("role", [None, *ROLES])
def test_no_link_and_no_button_is_refused_missing_or_broken(role, tmp_path, monkeypatch):
    settings(tmp_path)
    monkeypatch.setitem(CommittedModels.__init__.__kwdefaults__, "patience", 0)  # No store has the played models.
    desk, members = Workspace(tmp_path), partial(Pilot(tmp_path, monkeypatch).members, ORGANISATION)
    ledger = busy_consortium(tmp_path).ledger
    with ServedPages(ledger, tmp_path, ORGANISATION, signs=True, desk=desk, members=members) as pages:
        owner = Visitor(pages, pages.log_in().token)
        owner.send("/ask", file=owner.add(TABLE.replace(CELL, "40")))
        invitation = Invitation.from_bytes(owner.send("/members/invite", guest="Guest").body)
        owner.send("/members/asks", content=Request(invitation.digest, "Guest", "", ENTRY).text)
        ask(desk, "stroke")
        pages.people.users.invite("Ben", ["reader"], "Eve")
        visitor = Visitor(pages) if role is None else Visitor(pages).come_in("Anna", role)

        buttons, statuses = follow_links(visitor)
        # Logging in needs a passkey, and a change to oneself ends the session.
        own = tuple(f"/people/{each.id}/" for each in pages.people.users.colleagues() if each.name == "Anna")
        buttons = [button for button in buttons if not button[1].startswith(("/login", *own))]
        buttons.sort(key=lambda button: [button[1].endswith(ending) for ending in reversed(LAST)])
        pressed = {button: press(visitor, *button).status for button in buttons}

    assert len(statuses) > 40
    assert len(pressed) > 3
    assert {address: status for address, status in statuses.items() if status in DEAD_ENDS} == {}
    assert {button: status for button, status in pressed.items() if status in DEAD_ENDS} == {}
