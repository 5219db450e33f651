"""Colleagues first log in with an administrator's invitation link, and then with their passkey."""

import re

import pytest
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from hlf.devnet.identity import Organization

ORGANISATION = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
OFFICER = {"name": "Anna Weber", "may approver": "on"}


@pytest.fixture
def pages(tmp_path):
    with ServedPages(None, tmp_path, ORGANISATION) as served:
        yield served


def link_in(page):
    return re.search(r"/login/invited\?word=([\w-]+)", page.text)[1]


def test_invited_colleague_logs_in_once_by_link_and_then_by_passkey(pages):
    eve, anna = Visitor(pages, pages.log_in().token), Visitor(pages)
    word = link_in(eve.send("/people", **OFFICER))
    assert "Welcome, Anna Weber" in anna.send("/login/invited", word=word).text

    assert anna.enter("/login/invited", anna.device.make(anna.challenge()), word=word).status == 303
    assert "Anna Weber" in anna.get("/tasks").text
    assert "FL-PAGE-ROLE" in anna.get("/people").text  # she approves, and lets nobody in
    assert Visitor(pages).enter("/login/invited", anna.device.make(anna.challenge()), word=word).status == 403

    again = Visitor(pages)
    answer = anna.device.sign(again.challenge())
    assert again.enter("/login/passkey", answer).status == 303
    assert "Anna Weber" in again.get("/tasks").text
    assert "answered before" in Visitor(pages).enter("/login/passkey", answer).text


def test_invitation_token_from_a_url_is_replaced_on_first_use(pages):
    _, word = pages.people.users.invite("Anna Weber", ["approver"], "Eve")
    anna, reader_of_logs = Visitor(pages), Visitor(pages)
    new = re.search(r'name="word" value="([^"]+)"', anna.get(f"/login/invited?word={word}").text)[1]

    made = reader_of_logs.device.make(reader_of_logs.challenge())
    assert reader_of_logs.enter("/login/invited", made, word=word).status == 403
    assert anna.enter("/login/invited", anna.device.make(anna.challenge()), word=new).status == 303


def test_removed_colleague_loses_access_at_once(pages):
    eve, anna = Visitor(pages, pages.log_in().token), Visitor(pages)
    anna.enter("/login/invited", anna.device.make(anna.challenge()), word=link_in(eve.send("/people", **OFFICER)))
    number = pages.people.users.colleagues()[0].id

    assert eve.send(f"/people/{number}/roles", **{"may administrator": "on"}).status == 303
    assert anna.get("/people").status == 200
    assert eve.send(f"/people/{number}/remove").status == 303
    assert "Anna Weber" not in anna.get("/tasks").text
    assert anna.enter("/login/passkey", anna.device.sign(anna.challenge())).status == 403


def test_unknown_passkey_and_guessed_invitation_are_rejected(pages):
    stranger = Visitor(pages)

    refused = stranger.enter("/login/passkey", stranger.device.sign(stranger.challenge()))
    assert (refused.status, "no colleague has" in refused.text) == (403, True)
    assert stranger.enter("/login/invited", stranger.device.make(stranger.challenge()), word="guessed").status == 403


def test_login_page_at_an_ip_address_links_to_localhost_for_passkeys(pages):
    assert f"http://localhost:{pages.port}/login" in pages.get("/login").text
