"""Buttons for votes and other decisions, in the web interface of an organisation that signs transactions."""

import re
import urllib.parse
from html.parser import HTMLParser
from pathlib import Path

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, TASK, caller
from market_scenario import Market
from mirrored import RecordedLedger
from served_pages import ATTRIBUTES, Client, ServedPages

from fabric_fl.aggregation import write
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.status import Action
from fabric_fl.reporting.actions import duty_of
from fabric_fl.web.views.actions import DECISIONS
from fl_chaincode.training import open_votes, pending_actions
from hlf.devnet.identity import Organization

VOTER = Organization.create("org3", ORG3, client_attributes=ATTRIBUTES)


class RecordedMarket(Market):
    """Organisations that trade, on a ledger whose blocks are kept."""

    LEDGER = RecordedLedger


class Forms(HTMLParser):
    """The forms of a page, each as its address and what it sends; `said` is the text of the page."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.found, self.said = [], ""
        self.feed(page)

    def handle_starttag(self, tag, attrs):
        attributes = dict(attrs)
        if tag == "form":
            self.found.append((attributes.get("action", ""), {}))
        if tag == "input" and self.found and "name" in attributes:
            self.found[-1][1][attributes["name"]] = attributes.get("value", "")

    def handle_data(self, data):
        self.said += f"{data} "


class Visitor:
    """Somebody who is logged in and presses buttons."""

    def __init__(self, pages, identity=None) -> None:
        self.pages = pages
        self.cookie = {"Cookie": pages.cookie(pages.log_in(identity).token)}

    def read(self, path: str) -> Forms:
        answer = self.pages.get(path, **self.cookie)
        assert answer.status == 200, answer.text
        return Forms(answer.text)

    def decisions(self, path: str) -> list[tuple[str, dict[str, str]]]:
        return [(address, sent) for address, sent in self.read(path).found if address.startswith("/decide/")]

    def press(self, address: str, sent: dict[str, str]) -> str:
        """Press a button; return what the page says then."""
        answer = self.pages.post(address, urllib.parse.urlencode(sent), **self.cookie)
        assert answer.status == 303, answer.text
        return re.sub(r"\s+", " ", self.read(answer.headers["Location"]).said)


@pytest.fixture
def market():
    """Everything that may be voted on has been begun by others."""
    market = RecordedMarket(4)
    market.call(ORG1, "consortium:Vote", {"request_id": "out", "kind": "suspend", "subject": ORG4})
    market.call(ORG1, "tokens:Issue", {"request_id": "more", "to": ORG2, "amount": 7})
    market.ordered(request_id="o", quantity=1)
    market.call(ORG1, "orders:Vote", ORG1, "o", "refund")
    market.create()
    market.call(ORG1, "validators:Vote", TASK, {"term": 0, "validators": [ORG1, ORG2], "q": 2})
    market.call(ORG2, "tasks:Cancel", TASK)
    return market


@pytest.fixture
def pages(market, tmp_path):
    with ServedPages(market.ledger, tmp_path, VOTER, signs=True) as served:
        yield served


def test_every_action_that_needs_a_person_has_a_button():
    for module in (pending_actions, open_votes):
        functions = re.findall(r'"([a-z]+:[A-Z][A-Za-z]+)"', Path(module.__file__).read_text())
        for function in {*functions, "orders:Vote", "offers:Vote"}:
            about = dict.fromkeys(("absent", "validators", "q", "subject", "request_id", "to", "amount"), "x")
            about |= dict.fromkeys(("buyer", "order", "seller", "offer", "outcome"), "x")
            duty = duty_of(Action(TASK, 1, function, "now", "suspend", about=about))
            assert (duty.who == "person") == bool(duty.buttons), function
            assert {button.decision for button in duty.buttons} <= DECISIONS.keys()


def test_each_open_vote_can_be_cast_with_its_button(pages, market):
    person = Visitor(pages)
    pressed = dict(reversed(person.decisions("/todo")))  # of several answers, the first
    said = {address: person.press(address, sent) for address, sent in pressed.items()}

    assert market.read("consortium:Motion", "out")["votes"] == [ORG1, ORG3]
    assert market.read("tokens:BalanceOf", ORG2)["balance"] == 0
    assert "7 tokens, agreed by Org1MSP, Org3MSP: not issued yet." in said["/decide/issue"]
    assert "Order o of Org1MSP is placed" in said["/decide/vote_on_order"]
    assert "2 of 2 votes for Org1MSP, Org2MSP with q = 2." in said["/decide/elect"]
    assert "Org2MSP, Org3MSP asked to end t1: it ends with round 1." in said["/decide/cancel"]
    assert person.decisions("/todo") == []


def test_a_member_that_opposes_a_motion_is_not_asked_again(pages, market):
    person = Visitor(pages)
    refuse = next(sent for address, sent in person.decisions("/todo") if "against" in sent)

    assert "against it Org3MSP; no majority yet." in person.press("/decide/vote", refuse)
    assert "/decide/vote" not in dict(person.decisions("/todo"))


def test_a_vote_for_new_tokens_can_be_withdrawn_and_opposed(pages, market):
    person = Visitor(pages)

    def offered(page, decision):
        return [
            sent for address, sent in person.decisions(page) if address == decision and sent["request_id"] == "more"
        ]

    agree, refuse = offered("/tokens", "/decide/issue")
    assert len(offered("/members", "/decide/issue")) == len(offered("/todo", "/decide/issue")) == 2

    person.press("/decide/issue", agree)
    (withdraw,) = offered("/tokens", "/decide/retract")
    said = person.press("/decide/retract", withdraw)
    assert "Issue 7 tokens to Org2MSP: your vote is withdrawn. Still for it: Org1MSP." in said

    assert "you can withdraw your vote under Members" in person.press("/decide/issue", refuse)
    assert offered("/todo", "/decide/issue") == []
    person.press("/decide/retract", *offered("/members", "/decide/retract"))
    assert len(offered("/todo", "/decide/issue")) == 2


def test_a_vote_is_begun_and_shown_on_the_page_that_it_concerns(pages, market):
    person = Visitor(pages)
    review = pages.get(f"/tokens/issue?to={ORG3}&amount=2,000", **person.cookie).headers["Location"]
    assert "Shall Org3MSP get 2 000 new tokens?" in person.press(*person.decisions(f"/tokens/issue{review}")[0])
    assert "already done" in person.read(f"/tokens/issue{review}").said

    (vote,) = person.decisions(f"/tokens/vote_on_order?buyer={ORG1}&order=o&outcome=settle")
    assert "Shall the members settle the order o of Org1MSP? For it: Org3MSP" in person.press(*vote)

    market.call(ORG4, "consortium:Vote", {"request_id": "end", "kind": "cancel", "subject": TASK})
    pages.follow()
    for page, request in ((f"/participants/{ORG4}", "out"), (f"/tasks/{TASK}", "end")):
        assert {sent.get("request_id") for _, sent in person.decisions(page)} - {None} == {request}


def test_a_suspended_organisation_reads_why_it_can_do_nothing(pages):
    person = Visitor(pages)
    person.press(*next(form for form in person.decisions("/members") if form[0] == "/decide/suspend"))

    said = " ".join(pages.get("/tasks").text.split())
    assert "Org3MSP has paused its membership: the ledger accepts no update and no vote from it" in said
    assert "You have nothing to do" not in pages.get("/").text


def test_another_members_name_is_refused(pages):
    person = Visitor(pages)
    address, sent = next(form for form in person.decisions("/members") if form[0] == "/decide/introduce")

    refused = pages.post(address, urllib.parse.urlencode(sent | {"name": "org1msp"}), **person.cookie)
    assert (refused.status, "another organisation is called org1msp" in refused.text) == (422, True)
    assert "takes part as Org3MSP" in person.press(address, sent)


def test_the_members_page_names_those_who_lose_their_rights_by_closing(market, request):
    motion = {"request_id": "closing", "kind": "close", "subject": "consortium", "attachment": "ShopMSP"}
    market.call(ORG1, "consortium:Vote", motion)
    person = Visitor(request.getfixturevalue("pages"))
    question = "Shall the members close the consortium, and end the rights of ShopMSP?"
    assert question in " ".join(person.read("/members").said.split())

    person.press("/decide/vote", next(sent for _, sent in person.decisions("/members") if sent.get("kind") == "close"))
    assert market.read("consortium:Motion", "closing")["votes"] == [ORG1, ORG3]


def test_deciding_needs_a_login_the_role_and_a_server_that_signs(pages, market, tmp_path):
    vote = {"kind": "suspend", "subject": ORG4, "request_id": "out"}
    trainer = Organization.create("org3", ORG3, client_attributes={**ATTRIBUTES, "fl.roles": "trainer"})
    assert pages.post("/decide/vote", urllib.parse.urlencode(vote)).status == 403  # nobody is logged in
    assert pages.get("/todo").text.count("/decide/") == 0
    (tmp_path / "other").mkdir()
    for organisation, signs, code in ((trainer, True, "FL-PAGE-ROLE"), (VOTER, False, "FL-PAGE-SIGN")):
        with ServedPages(market.ledger, tmp_path / "other", organisation, signs=signs) as others:
            person = Visitor(others)
            assert person.decisions("/todo") == []
            token = person.read("/todo").found[0][1]["form_token"]
            refused = others.post("/decide/vote", urllib.parse.urlencode(vote | {"form_token": token}), **person.cookie)
            assert code in refused.text
    assert market.read("consortium:Motion", "out")["votes"] == [ORG1]


def test_a_missing_or_invalid_form_field_is_reported(pages):
    person = Visitor(pages)
    token = {"form_token": person.read("/todo").found[0][1]["form_token"]}
    for address, sent, said in (
        ("/decide/cancel", {}, "the field task is empty"),
        ("/decide/issue", {"to": ORG2, "amount": "7.5"}, "7.5 is not a whole number"),
        ("/decide/cancel", {"task": "none"}, "FL-TASK-UNKNOWN"),
    ):
        answer = pages.post(address, urllib.parse.urlencode(sent | token), **person.cookie)
        assert answer.status in (404, 422)
        assert said in answer.text


def test_a_button_redirects_only_within_the_site(pages):
    person = Visitor(pages)
    address, sent = person.decisions("/todo")[0]
    body = urllib.parse.urlencode(sent | {"back": "https://elsewhere.example//there?done=old&before=3"})
    answer = pages.post(address, body, **person.cookie)
    assert re.fullmatch(r"/there\?before=3&done=[\w-]+", answer.headers["Location"])


def test_members_page_lists_contacts_and_shows_motions_as_questions(pages, market):
    market.call(ORG2, "participants:Update", {"contact": "Ward 3 <b>, ward3@hospital.example"})
    pages.follow()
    person = Visitor(pages)
    said = re.sub(r"\s+", " ", person.read("/members").said)

    question = "Shall Org4MSP be suspended, so that it cannot write to the ledger or read the members' stores?"
    assert f"{question} For it: Org1MSP ." in said
    assert "2 more votes decide." in said
    assert "Ward 3 <b>, ward3@hospital.example" in said
    assert "/participants" in pages.get("/members").text  # each has its page, as ever
    assert re.sub(r"\s+", " ", person.read("/participants").said) == said
    agreed = person.press(*person.decisions("/members")[0])
    assert "One more vote decides." in agreed
    assert "For it: Org1MSP ." in person.press(*person.decisions("/members")[0])  # the vote is taken back


def test_an_organisation_sets_its_contact_and_suspends_and_reinstates_itself(pages, market):
    person = Visitor(pages)
    address, sent = next(form for form in person.decisions("/members") if form[0].endswith("introduce"))
    person.press(address, sent | {"name": "Lakeview", "contact": "Dr. Weber, 030 1234"})
    assert market.read("participants:Read", ORG3)["contact"] == "Dr. Weber, 030 1234"

    stop = next(form for form in person.decisions("/members") if form[0].endswith("suspend"))
    assert "Lakeview has paused its membership" in person.press(*stop)
    go_on = next(form for form in person.decisions("/members") if form[0].endswith("reinstate"))
    person.press(*go_on)
    assert market.read("participants:Read", ORG3)["status"] == "active"


def test_a_member_can_propose_to_remove_or_suspend_another(pages, market):
    person = Visitor(pages)
    forms = [form for form in person.decisions(f"/participants/{ORG2}") if form[0] == "/decide/vote"]
    asks = {sent["kind"]: (address, sent) for address, sent in forms}
    assert asks.keys() == {"remove", "suspend"}
    assert "Remove Org2MSP: for it are Org3MSP; no majority yet." in person.press(*asks["remove"])
    assert person.decisions(f"/participants/{ORG3}") == []  # nobody votes on itself


def test_pages_show_a_profile_however_often_it_has_changed(pages, market):
    for number in range(1, 9):
        market.call(ORG2, "participants:Update", {"name": f"Clinic {number}", "description": f"Ward {number}"})
    pages.follow()
    person = Visitor(pages)
    assert "Clinic 8" in person.read("/members").said
    assert "Ward 8" in person.read(f"/participants/{ORG2}").said


def test_a_member_can_propose_to_release_the_frozen_tokens_of_one_that_has_withdrawn(pages, market):
    market.carry("suspend", ORG4, "out")
    market.call(ORG4, "participants:Withdraw")
    pages.follow()
    person = Visitor(pages)
    assert "Shall the frozen tokens of Org4MSP be released?" in person.read(f"/participants/{ORG4}").said
    (release,) = [form for form in person.decisions(f"/participants/{ORG4}") if form[0] == "/decide/vote"]
    assert "Reinstate Org4MSP: for it are Org3MSP; no majority yet." in person.press(*release)


def test_a_vote_can_be_repeated_once_the_votes_are_a_majority_of_fewer_members(pages, market):
    market.call(ORG3, "consortium:Vote", {"request_id": "out", "kind": "suspend", "subject": ORG4})
    market.carry("remove", ORG2)
    pages.follow()
    person = Visitor(pages)
    assert "Voting for it again carries it." in person.read("/members").said
    again = next(form for form in person.decisions("/members") if form[0] == "/decide/vote")
    assert "Suspend Org4MSP: for it are Org1MSP, Org3MSP; carried." in person.press(*again)


def test_pages_warn_before_a_step_that_ends_all_votes_or_leaves_tokens_behind(pages, market):
    market.mint(ORG2, 373)
    market.carry("suspend", ORG4)
    for kind in ("suspend", "dismiss"):
        market.call(ORG1, "consortium:Vote", {"request_id": kind, "kind": kind, "subject": ORG2})
    pages.follow()
    person = Visitor(pages)
    said = person.read("/members").said
    assert said.count("After this, no vote can pass") == said.count("holds 373 tokens") == 1
    assert "no vote can pass" not in person.read("/members/leave").said
    market.call(ORG2, "participants:Withdraw")
    pages.follow()
    assert "a decision needs 2 of 2 members, and 1 can vote" in person.read("/members/leave").said


def test_leave_page_says_which_data_remain_before_the_organisation_leaves(pages, market):
    market.declare(ORG3)
    pages.follow()
    person = Visitor(pages)
    said = re.sub(r"\s+", " ", person.read("/members/leave").said)
    assert "Its updates stay in its own store, and validators have copies. Others still need them for t1." in said
    (revoke, declared), (leave, sent) = person.decisions("/members/leave")
    person.press(revoke, declared)
    assert "has left" in person.press(leave, sent)
    assert market.read("participants:Read", ORG3)["status"] == "withdrawn"
    assert [declared["revoked"] for declared in market.read("declarations:List", ORG3)] == [True]


def test_task_page_has_buttons_to_cancel_elect_validators_and_continue(tmp_path):
    scenario = RecordedMarket(4)
    described = describe_mlp([4, 1])
    blob = write(described.initial, tmp_path / "initial")
    scenario.create(model=described.to_spec(blob))
    sponsor = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path, sponsor, signs=True) as pages:
        pages.store.put(blob.path, blob.digest)
        person = Visitor(pages)
        forms = dict(person.decisions(f"/tasks/{TASK}"))
        elected = urllib.parse.urlencode([*forms["/decide/elect"].items(), ("validators", ORG1), ("validators", ORG2)])
        assert pages.post("/decide/elect", elected, **person.cookie).status == 303
        assert scenario.read("validators:Read", TASK)["votes"][0]["validators"] == [ORG1, ORG2, ORG4]
        told = person.press("/decide/cancel", forms["/decide/cancel"])
        assert "Org1MSP asked to end t1: it ends with round 1." in told
        assert "/decide/cancel" not in dict(person.decisions(f"/tasks/{TASK}"))

        body = urllib.parse.urlencode(
            [
                *(
                    forms["/decide/go_on"] | {"trainers": ORG1, "origin": "newest", "rounds": "7", "budget": "0"}
                ).items(),
                ("trainers", ORG3),
                ("trainers", ORG4),
            ]
        )
        made = pages.post("/decide/go_on", body, **person.cookie)
        assert made.headers["Location"].startswith(f"/tasks/{TASK}-2?done=")
        assert "continues from model 0 of t1" in person.read(made.headers["Location"]).said
        assert scenario.read("tasks:Read", f"{TASK}-2")["trainers"] == [ORG1, ORG3, ORG4]
        assert [scenario.read("tasks:Read", f"{TASK}-2")[name] for name in ("rounds", "budget")] == [7, 0]
        assert scenario.head()["status"] == "cancelled"


def test_a_vote_that_cannot_be_undone_says_so_and_asks_again(market, tmp_path):
    market.call(ORG1, "consortium:Vote", {"request_id": "shut", "kind": "close", "subject": "consortium"})
    market.call(ORG2, "consortium:Vote", {"request_id": "shut", "kind": "close", "subject": "consortium"})
    with ServedPages(market.ledger, tmp_path, VOTER, signs=True) as pages:
        person = Visitor(pages)
        page = pages.get("/todo", **person.cookie).text
        asking = re.findall(r'<details class="confirm">(.*?)</details>', page, re.DOTALL)
        forms = [form for part in asking for form in Forms(part).found]

        assert all("This cannot be undone. Are you sure?" in part for part in asking)
        assert sorted(sent.get("kind", address) for address, sent in forms) == [
            *("/decide/cancel", "/decide/issue", "/decide/vote_on_order", "close")
        ]
        assert not any("against" in sent for _, sent in forms)
        assert "is closed" not in person.read("/members").said

        # A script sends only the fields that it always sent.
        motion = {"kind": "close", "subject": "consortium", "form_token": forms[0][1]["form_token"]}
        assert "carried" in person.press("/decide/vote", motion)


def test_tokens_that_cannot_get_a_majority_are_listed_as_refused(pages, market):
    def listed():
        pages.follow()
        return " ".join(Forms(pages.get("/tokens").text).said.split()).replace(" ,", ",")

    FLLedger(Client(market.ledger.contract(caller(ORG2))), patience=0).oppose_issue("more")
    assert "Open votes Shall Org2MSP get 7 new tokens? For it: Org1MSP . Against it: Org2MSP ." in listed()
    FLLedger(Client(market.ledger.contract(caller(ORG3))), patience=0).oppose_issue("more")
    assert "Refused Shall Org2MSP get 7 new tokens? For it: Org1MSP . Against it: Org2MSP, Org3MSP" in listed()
    assert listed().count("7 new tokens") == 1
