"""The web interface among other programs: their cookies, certificates, ports and connections."""

import http.client
import logging
import socket
import ssl
import time
from contextlib import ExitStack, closing

import pytest
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor
from waiting import wait_for

from fabric_fl.web import server
from fabric_fl.web.auth import middleware
from fabric_fl.web.server import ListeningError, listen
from hlf.devnet.identity import Organization, issue_server_certificate

ORG1 = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
RENEWED = issue_server_certificate(ORG1.tls_ca, "renewed")


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    with ServedPages(None, folder, ORG1, open_=False, called="*.hospital.example") as served:
        yield served


@pytest.mark.parametrize("other", ['prefs={"theme":"dark"}', "a=b c", "a=ü", "flag", "version=1", "a/b=1", "a@b=1"])
def test_another_programs_cookie_does_not_hide_the_session(pages, other):
    own = pages.cookie(pages.log_in().token)

    assert pages.get("/tasks", Cookie=f"{other}; {own}").status == 200
    assert pages.get("/login", Cookie=other).status == 200


def test_a_wildcard_in_the_certificate_matches_one_label(pages):
    assert pages.get("/login", Host="fl.hospital.example:8686").status == 200
    for host in ("hospital.example", ".hospital.example", "a.fl.hospital.example", "fl.other.example"):
        rejected = pages.get("/login", Host=host)
        assert (rejected.status, "--public-host" in rejected.json["remedy"]) == (421, True)


def test_a_passkey_may_take_ten_minutes(pages, monkeypatch):
    anna = Visitor(pages).come_in("Anna")
    first, second, now = anna.challenge(), anna.challenge(), time.time()

    monkeypatch.setattr(time, "time", lambda: now + 500)
    assert anna.enter("/login/passkey", anna.device.sign(first)).status == 303
    monkeypatch.setattr(time, "time", lambda: now + 602)
    late = anna.enter("/login/passkey", anna.device.sign(second)).text
    assert "more than ten minutes" in late
    assert "valid certificate" not in late


def test_a_browsers_session_works_only_for_the_user_who_began_it(tmp_path, monkeypatch):
    with ServedPages(None, tmp_path, ORG1) as pages:
        login = pages.log_in()
        cookie = pages.post("/login", f"ticket={login.link}").headers["Set-Cookie"].partition(";")[0]
        assert pages.get("/people", Cookie=cookie).status == 200

        with monkeypatch.context() as other:
            other.setattr(middleware, "user_of", lambda *_: 54321)
            other.setattr(middleware, "is_own_request", lambda *_: False)
            for shown in ({"Cookie": cookie}, {"Authorization": f"Bearer {cookie.partition('=')[2]}"}):
                assert "another user of this computer" in pages.get("/people", **shown).json["message"]

        pages.post("/logout", f"form_token={pages.people.form_token(cookie.partition('=')[2])}", Cookie=cookie)
        assert pages.people.person(login.token) is None


def served_certificate(pages):
    return ssl.get_server_certificate(("127.0.0.1", pages.port)).encode()


def test_a_renewed_certificate_is_served_once_its_key_is_there(tmp_path, caplog):
    with ServedPages(None, tmp_path, ORG1, tls=True) as pages:
        (tmp_path / "tls.crt").write_bytes(RENEWED.certificate_pem)
        wait_for(lambda: "stays in use" in caplog.text)
        assert served_certificate(pages) == ORG1.tls.certificate_pem

        (tmp_path / "tls.key").write_bytes(RENEWED.private_key_pem)
        wait_for(lambda: served_certificate(pages) == RENEWED.certificate_pem)


def test_a_wrong_or_missing_key_is_reported_before_anything_listens(tmp_path):
    certificate, key = tmp_path / "tls.crt", tmp_path / "tls.key"
    certificate.write_bytes(ORG1.tls.certificate_pem)
    with pytest.raises(ListeningError, match=r"cannot read .*tls\.key: No such file"):
        listen("127.0.0.1", 0, certificate, key)

    key.write_bytes(RENEWED.private_key_pem)
    with pytest.raises(ListeningError, match="is not the private key of the certificate"):
        listen("127.0.0.1", 0, certificate, key)


def test_a_port_in_use_is_blamed_on_the_port(pages):
    with pytest.raises(ListeningError) as raised:
        listen("127.0.0.1", pages.port)

    assert "--port" in raised.value.remedy
    assert "--host" not in raised.value.remedy


def test_idle_connections_are_closed_to_admit_new_ones(tmp_path, monkeypatch):
    monkeypatch.setattr(server, "_MAX_CONNECTIONS", 5)
    with ServedPages(None, tmp_path, ORG1) as pages, ExitStack() as idle:
        for _ in range(8):
            idle.enter_context(socket.create_connection(("127.0.0.1", pages.port)))

        assert pages.get("/login").status == 200


def test_ending_while_a_page_is_open_is_no_error(tmp_path, caplog):
    with ExitStack() as browser, ServedPages(None, tmp_path, ORG1) as pages:
        connection = browser.enter_context(closing(http.client.HTTPConnection("127.0.0.1", pages.port, timeout=60)))
        connection.request("GET", "/changes")
        assert browser.enter_context(connection.getresponse()).readline() == b"event: changed\n"

    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.ERROR] == []
