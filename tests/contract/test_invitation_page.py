"""Inviting an organisation and voting on its admission in the web interface."""

from __future__ import annotations

import dataclasses
import html
import re
import urllib.parse

import pytest
from contract_scenario import ORG1, ORG2, Scenario
from mirrored import RecordedLedger
from pilot import Pilot
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.network import NetworkError
from fabric_fl.network.consortium import Address, Organisation
from fabric_fl.network.membership.invitation import Invitation, Request
from fabric_fl.network.membership.joining import Newcomer
from fabric_fl.network.plan import NetworkPlan, save
from fabric_fl.reporting.motions import orderers_first
from hlf.devnet.identity import Organization

INVITING = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
PLACES = [Address("localhost", port) for port in (9051, 9054, 9052)]
ENTRY = Organisation("st-lukas", "StLukasMSP", (PLACES[0],), *PLACES[1:])


class RecordedScenario(Scenario):
    LEDGER = RecordedLedger


@pytest.fixture
def scenario():
    return RecordedScenario()


@pytest.fixture
def pages(scenario, tmp_path, monkeypatch):
    pilot = Pilot(tmp_path, monkeypatch)
    with ServedPages(
        scenario.ledger, tmp_path, INVITING, signs=True, members=lambda ledger: pilot.members(INVITING, ledger)
    ) as served:
        yield served


def test_a_member_invites_compares_the_verification_words_and_votes(pages, scenario):
    session = pages.log_in()
    cookie = {"Cookie": pages.cookie(session.token)}
    token = pages.get("/members/invite", **cookie).text.partition('name="form_token" value="')[2].partition('"')[0]

    def send(path, **fields):
        return pages.post(path, urllib.parse.urlencode({"form_token": token, **fields}), **cookie)

    file = send("/members/invite", guest="St. Lukas", contact="Anna, 123")
    assert file.headers["Content-Disposition"] == 'attachment; filename="invitation.fl"'
    request = Request(Invitation.from_bytes(file.body).digest, "St. Lukas <b>", "", ENTRY)

    asks = send("/members/asks", content=request.text)
    assert asks.status == 303, asks.text
    page = pages.get(asks.headers["Location"], **cookie).text
    assert " · ".join(request.words) in page
    assert "localhost:9051" in page
    assert "St. Lukas &lt;b&gt; asks to join" in page

    differ = send("/decide/admit", who=request.motion, words="others", inside="yes")
    assert differ.status == 422
    assert "Do not agree. Call St. Lukas" in differ.text
    agreed = send("/decide/admit", who=request.motion, words="same", inside="yes", back="/members")
    assert agreed.status == 303, agreed.text
    assert "1 of 2 have agreed" in pages.get(agreed.headers["Location"], **cookie).text
    assert scenario.read("consortium:Motion", request.motion)["votes"] == [ORG1]
    assert "Shall St. Lukas &lt;b&gt; join" in pages.get("/members", **cookie).text

    scenario.call(ORG2, "consortium:Vote", {"request_id": "out", "kind": "dismiss", "subject": "Org3MSP"})
    pages.follow()
    assert "/decide/dismiss" in pages.get("/members", **cookie).text
    assert f'href="/members/asks/{request.motion}"' not in pages.get("/members", **cookie).text  # we have agreed
    assert "Agree that it leaves" in pages.get(f"/participants/{ORG2}", **cookie).text
    gone = send("/decide/dismiss", who="Org3MSP", back="/members")
    assert "That was enough: the rest happens automatically." in pages.get(gone.headers["Location"], **cookie).text
    assert scenario.read("consortium:Read")["organisations"] == [ORG1, ORG2]


def test_inviting_needs_a_login(pages):
    assert pages.post("/members/invite", "guest=x").status in (401, 403)
    assert pages.post("/members/asks", "content=x").status in (401, 403)


def test_a_newcomer_can_answer_an_invitation_only_once(pages):
    cookie = {"Cookie": pages.cookie(pages.log_in().token)}
    token = pages.get("/members/invite", **cookie).text.partition('name="form_token" value="')[2].partition('"')[0]
    file = pages.post("/members/invite", urllib.parse.urlencode({"form_token": token, "guest": "St. Lukas"}), **cookie)
    invitation = Invitation.from_bytes(file.body)
    request = Request(invitation.digest, "St. Lukas", "", ENTRY)

    assert Newcomer(invitation).send(request)
    assert "St. Lukas asks to join" in pages.get("/members", **cookie).text
    assert Newcomer(invitation).send(request), "the same program asks again"

    told = []
    other = dataclasses.replace(request, name="Somebody else")
    assert not Newcomer(invitation, notify=told.append).send(other)
    assert "Org1MSP's web interface did not accept the request" in told[0]
    refused = pages.post("/join/answers", other.text)
    assert (refused.status, "St. Lukas has already answered this invitation" in refused.text) == (422, True)
    assert pages.post("/join/answers", dataclasses.replace(request, invitation="0" * 64).text).status == 422
    assert pages.post("/join/answers", "x" * 70_000).status == 413


def test_page_and_command_explain_why_a_member_with_orderers_cannot_leave(scenario, tmp_path, monkeypatch):
    pilot = Pilot(tmp_path, monkeypatch)
    first, *others = pilot.plan.consortium.organisations
    ordering = dataclasses.replace(first, orderers=(Address("localhost", 7050),))
    consortium = dataclasses.replace(pilot.plan.consortium, orderers=(), organisations=(ordering, *others))
    plan = NetworkPlan("fabric", consortium)
    save(pilot.home, plan, plan)
    why, steps = orderers_first(ORG1)
    with ServedPages(
        scenario.ledger, tmp_path, INVITING, signs=True, members=lambda ledger: pilot.members(INVITING, ledger)
    ) as pages:
        session = pages.log_in()
        cookie = {"Cookie": pages.cookie(session.token)}
        page = html.unescape(re.sub(r"</?code>", "`", pages.get("/members/leave", **cookie).text))
        assert why.removeprefix(ORG1) in page
        assert all(step in page for step in steps)
        assert "Leave for good" not in page

        with pytest.raises(NetworkError) as refused:
            pilot.members(INVITING, pages.service).leave()
    assert refused.value.message == why
    assert all(step in refused.value.remedy for step in steps)
