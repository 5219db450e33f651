"""The page on which an approver approves what leaves the organisation."""

import base64
import re
from dataclasses import replace

import pytest
from approvals import STATEMENT, ask
from scenes import Consortium
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from fabric_fl.workspace.approval_text import ApprovalDigests
from fabric_fl.workspace.approvals import Approvals
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

ORGANISATION = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
PAGE = "/tasks/heart/approval"


@pytest.fixture
def desk(tmp_path):
    return Workspace(tmp_path)


@pytest.fixture
def pages(tmp_path, desk):
    with ServedPages(None, tmp_path, ORGANISATION, desk=desk) as served:
        yield served


def fields(page):
    """Return what the form of the page would send, and what a passkey is asked."""
    text = page.text
    sent = {name: re.search(rf'name="{name}" value="([^"]*)"', text)[1] for name in ("digest", "number")}
    challenge = re.search(r'data-challenge="([^"]+)"', text)
    return sent, challenge and base64.urlsafe_b64decode(challenge[1] + "=")


def test_approver_approves_exactly_the_page_that_was_shown(pages, desk):
    asked, anna = ask(desk), Visitor(pages).come_in("Anna Weber", "approver")
    page = anna.get(PAGE)
    assert all(sentence in page.text for sentence in (STATEMENT.title, *STATEMENT.stays, *STATEMENT.leaves))
    assert (
        f"Questions? Ask {asked.by} first. The request stays open." in page.text
    )  # who has a question need not refuse
    sent, challenge = fields(page)

    assert anna.send(PAGE, **sent, passkey=anna.device.sign(challenge)).status == 303
    decision = Approvals(desk).current_approval("heart")
    assert (decision.who, decision.how, decision.asked) == ("Anna Weber", "with a passkey", asked)
    assert decision.proof["number"] == sent["number"]
    assert "Anna Weber has approved this" in anna.get(PAGE).text


def test_pending_approval_is_on_the_home_page_of_approvers_only(pages, desk):
    asked = ask(desk)
    anna, manager = Visitor(pages).come_in("Anna", "approver"), Visitor(pages).come_in("Max", "data manager")
    assert STATEMENT.title in anna.get("/").text
    assert STATEMENT.title not in manager.get("/").text

    Approvals(desk).approve("heart", asked.digest, "Anna", "on paper")
    assert STATEMENT.title not in anna.get("/").text


def test_requester_sees_a_declined_request_on_the_home_page(tmp_path, desk):
    scenario = Consortium()
    scenario.play_task("heart", 2, 1)
    asked = ask(desk, by="Max")
    with ServedPages(scenario.ledger, tmp_path, ORGANISATION, desk=desk) as pages:
        anna, manager = Visitor(pages).come_in("Anna", "approver"), Visitor(pages).come_in("Max", "data manager")
        Approvals(desk).decline("heart", asked.digest, "Anna", "with a passkey", "The ethics vote is missing.")
        assert "Anna has declined it: The ethics vote is missing." in manager.get("/").text
        assert "has declined it" not in anna.get("/").text

        Approvals(desk).approve("heart", asked.digest, "Anna", "with a passkey")
        assert "has declined it" not in manager.get("/").text


def test_approval_signature_is_valid_for_one_request_and_only_once(pages, desk):
    ask(desk)
    anna, berta = Visitor(pages).come_in("Anna", "approver"), Visitor(pages).come_in("Berta", "approver")
    sent, challenge = fields(anna.get(PAGE))
    assert "another challenge" in anna.send(PAGE, **sent, passkey=anna.device.sign(b"something else")).text
    assert "not a passkey of Berta" in berta.send(PAGE, **sent, passkey=anna.device.sign(challenge)).text
    assert "no valid passkey response" in anna.send(PAGE, **sent).text

    answer = anna.device.sign(challenge)
    assert anna.send(PAGE, **sent, passkey=answer).status == 303
    assert anna.send(f"{PAGE}/take-back", why="A patient has objected.").status == 303
    assert anna.send(PAGE, **sent, passkey=answer).status == 422
    # The passkey's counter has stopped that. A new signature passes the counter, but is for the same nonce.
    assert "this signature was used before" in anna.send(PAGE, **sent, passkey=anna.device.sign(challenge)).text
    ask(desk, table="d" * 64)
    assert "has changed since you read it" in anna.send(PAGE, **sent, passkey=anna.device.sign(challenge)).text
    assert Approvals(desk).current_approval("heart") is None


def test_the_passkey_signs_the_tick_for_newer_exports(pages, desk):
    ask(desk)
    anna = Visitor(pages).come_in("Anna", "approver")
    sent, challenge = fields(anna.get(PAGE))
    assert "another challenge" in anna.send(PAGE, **sent, newer="on", passkey=anna.device.sign(challenge)).text

    with_tick = Approvals(desk).latest_request("heart").challenge(sent["number"], newer=True)
    assert anna.send(PAGE, **sent, newer="on", passkey=anna.device.sign(with_tick)).status == 303


def test_approver_must_give_a_reason_to_decline_and_may_approve_later(pages, desk):
    ask(desk)
    anna = Visitor(pages).come_in("Anna", "approver")
    sent, challenge = fields(anna.get(PAGE))
    assert "a reason is missing" in anna.send(f"{PAGE}/refuse", digest=sent["digest"], why=" ").text
    assert anna.send(f"{PAGE}/refuse", digest=sent["digest"], why="The ethics vote is missing.").status == 303

    text = anna.get(PAGE).text
    assert text.index("Anna has declined: The ethics vote is missing.") < text.index("Stays in your organisation")
    assert "You can still approve it." in text
    assert anna.send(PAGE, **sent, passkey=anna.device.sign(challenge)).status == 303
    assert Approvals(desk).current_approval("heart").who == "Anna"


def test_approving_needs_a_request_and_withdrawing_needs_an_approval_and_a_reason(pages, desk):
    owner = Visitor(pages, pages.log_in().token)
    assert "nobody has asked for an approval of heart" in owner.send(PAGE, digest="a" * 64).text
    asked = ask(desk)
    assert "nothing is approved for heart" in owner.send(f"{PAGE}/take-back", why="A patient has objected.").text
    assert Approvals(desk).decisions("heart") == []

    assert owner.send(PAGE, digest=asked.digest).status == 303
    assert "a reason is missing" in owner.send(f"{PAGE}/take-back", why=" ").text
    assert Approvals(desk).current_approval("heart").asked == asked


def test_a_data_manager_reads_the_page_and_does_not_decide(pages, desk):
    ask(desk, by="Max")
    both = Visitor(pages).come_in("Max", "data manager", "approver")
    assert "Max has added this table or asked for its approval" in both.get(PAGE).text
    manager = Visitor(pages).come_in("Moritz", "data manager")
    assert "Approve</button>" not in manager.get(PAGE).text
    assert manager.send(PAGE, digest="x").status == 403
    assert Visitor(pages).come_in("Sponsor").get(PAGE).status == 403


def test_holder_of_the_organisations_certificate_approves_without_a_passkey(pages, desk):
    ask(desk)
    owner = Visitor(pages, pages.log_in().token)
    sent, challenge = fields(owner.get(PAGE))

    assert challenge is None
    assert owner.send(PAGE, **sent).status == 303
    assert Approvals(desk).current_approval("heart").how == "logged in with the organisation's certificate"


def test_request_for_a_newer_export_shows_only_what_has_changed(pages, desk):
    owner = Visitor(pages, pages.log_in().token)
    Approvals(desk).approve("heart", ask(desk).digest, "Anna", "on paper")
    newer = replace(STATEMENT, records=218, about="218 records")
    Approvals(desk).create_request("heart", newer, ApprovalDigests("a" * 64, "b" * 64, "d" * 64), "Max")

    page = owner.get(PAGE).text
    assert "What has changed since Anna approved it" in page
    assert "<li>12 more records.</li>" in page
    assert "Nothing else." in page


def test_approval_page_without_a_request_explains_the_first_step(pages):
    owner = Visitor(pages, pages.log_in().token)
    assert "A data manager first adds the table" in owner.get(PAGE).text
