"""No colleague can act as the second person whom an approval or a change of the rules needs."""

import json
import re

import pytest
from approvals import STATEMENT
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from fabric_fl.workspace.approval_text import ApprovalDigests
from fabric_fl.workspace.approvals import (
    BY_CERTIFICATE,
    BY_PASSKEY,
    ON_PAPER,
    ApprovalError,
    Approvals,
    is_approval_required,
)
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import Actor
from hlf.devnet.identity import Organization

ORGANISATION = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
BASIS = ApprovalDigests("a" * 64, "b" * 64, "c" * 64)


@pytest.fixture
def pages(tmp_path):
    fields = {"schema": 1, "msp_id": "Org1MSP", "channel": "fl", "chaincode": "fl", "private": "private"}
    (tmp_path / "participant.json").write_text(json.dumps(fields | {"store": "blobs", "stores": {}}))
    with ServedPages(None, tmp_path, ORGANISATION, desk=Workspace(tmp_path)) as served:
        yield served


@pytest.fixture
def owner(pages):
    return Visitor(pages, pages.log_in().token)


def entered(pages, answer):
    """Return the visitor who uses the link on a page."""
    visitor, word = Visitor(pages), re.search(r"word=([\w-]+)", answer.text)[1]
    visitor.enter("/login/invited", visitor.device.make(visitor.challenge()), word=word)
    return visitor


def invited(by, name, *roles):
    return entered(by.pages, by.send("/people", name=name, **{f"may {role}": "on" for role in roles}))


def actor(visitor):
    return visitor.pages.people.person(visitor.session).actor


def test_the_first_page_asks_and_a_second_person_makes_approvals_required(owner, tmp_path):
    assert "Should a second person approve" in owner.get("/").text
    invited(owner, "Anna", "approver")

    assert is_approval_required(tmp_path)
    assert "Should a second person approve" not in owner.get("/").text


@pytest.mark.parametrize("way", ["first page", "invitation", "earlier version"])
def test_explicit_choice_of_optional_approvals_survives_a_new_approver(owner, tmp_path, way):
    if way == "first page":
        owner.send("/people/approval")
    elif way == "invitation":
        owner.send("/people", name="Bob", optional="on")
    else:
        bob = {"id": "b", "name": "Bob", "roles": ["reader"], "passkeys": [], "invited": "", "until": 0}
        (Workspace(tmp_path).root / "people.json").write_text(json.dumps({"people": [bob]}))
    invited(owner, "Anna", "approver")

    assert not is_approval_required(tmp_path)


def test_an_administrator_cannot_approve_through_links_that_they_made(pages, owner):
    bob, anna = invited(owner, "Bob", "data manager", "administrator"), invited(owner, "Anna", "approver")
    approvals, annas = pages.taking.approvals, f"/people/{actor(anna).id}/link"
    digest = approvals.create_request("heart", STATEMENT, BASIS, actor(bob)).digest

    for maker in (bob, invited(bob, "Invented", "administrator")):
        false_anna = entered(pages, maker.send(annas))
        assert "Approve</button>" not in false_anna.get("/tasks/heart/approval").text
        with pytest.raises(ApprovalError, match="Bob has prepared this request, and also made the link"):
            approvals.approve("heart", digest, actor(false_anna), BY_PASSKEY)

    anna = entered(pages, owner.send(annas))
    assert "Bob gave Anna a new link" in anna.get("/").text
    assert approvals.approve("heart", digest, actor(anna), BY_PASSKEY).who == "Anna"


@pytest.mark.parametrize("way", ["a new link", "an invented approver", "removed and invited again"])
def test_the_holder_of_a_certificate_cannot_approve_through_later_links(pages, owner, way):
    anna, approvals = invited(owner, "Anna", "approver"), pages.taking.approvals
    asked = approvals.create_request("heart", STATEMENT, BASIS, actor(owner))
    assert approvals.objection(asked, actor(anna), BY_PASSKEY) is None  # The first approver is a second person.

    if way == "a new link":
        other = entered(pages, owner.send(f"/people/{actor(anna).id}/link"))
    elif way == "an invented approver":
        other = invited(owner, "Invented", "approver")
    else:
        owner.send(f"/people/{actor(anna).id}/remove")
        other = invited(owner, "Anna", "approver")

    with pytest.raises(ApprovalError, match="has prepared this request, and also made the link"):
        approvals.approve("heart", asked.digest, actor(other), BY_PASSKEY)
    with pytest.raises(ApprovalError, match="has added this table"):
        approvals.approve("heart", asked.digest, actor(owner), BY_CERTIFICATE)
    assert approvals.approve("heart", asked.digest, "Anna", ON_PAPER).who == "Anna"


def test_everyone_involved_in_a_request_stays_barred_from_approving_it(tmp_path):
    approvals, bob, carol = Approvals(Workspace(tmp_path)), Actor("Bob", "b"), Actor("Carol", "c")
    approvals.create_request("heart", STATEMENT, BASIS, carol, contributors=[bob])
    asked = approvals.create_request("heart", STATEMENT, BASIS, Actor("Dan", "d"))

    for person in (bob, carol):
        with pytest.raises(ApprovalError, match="has added this table"):
            approvals.approve("heart", asked.digest, person, BY_PASSKEY)
    approvals.approve("heart", asked.digest, Actor("Bob", "another Bob"), BY_PASSKEY)


def test_becoming_an_approver_takes_a_second_person(pages, owner):
    bob = invited(owner, "Bob", "administrator")
    roles, both = f"/people/{actor(bob).id}/roles", {"may administrator": "on", "may approver": "on"}

    for alone in (bob, invited(bob, "Invented", "administrator")):
        assert "takes a second person" in alone.send(roles, **both).text
    assert owner.send(roles, **both).status == 303


def test_making_approvals_optional_takes_a_second_person(owner, tmp_path):
    anna, bob = invited(owner, "Anna", "approver"), invited(owner, "Bob", "administrator", "approver")
    bob.send("/people/approval")
    for alone in (bob, invited(bob, "Invented", "approver")):
        assert "takes a second person" in alone.send("/people/approval/end", confirm="yes").text
    assert "Bob proposes to make approvals optional" in anna.get("/").text

    anna.send("/people/approval/end")
    assert is_approval_required(tmp_path)
    late = anna.send("/people/approval/end", confirm="yes")
    assert late.status == 422
    assert "no administrator has proposed" in late.text

    owner.send("/people/approval")
    assert is_approval_required(tmp_path)
    anna.send("/people/approval/end", confirm="yes")
    assert not is_approval_required(tmp_path)
