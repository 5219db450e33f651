"""Authentication of the web interface: logins, sessions, CSRF protection, host names and TLS."""

import base64
import datetime
import http.client
import json
import os
import re
import socket
import time
import urllib.parse
from types import SimpleNamespace

import pytest
from approvals import ask
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from foreign_channel import first_block
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.ledger.mirror import MirrorProgress, Snapshot
from fabric_fl.web import sse
from fabric_fl.web.auth import sessions
from fabric_fl.web.auth.login_client import LoginError, signed_bytes
from fabric_fl.web.server import ListeningError, listen
from fabric_fl.workspace.folder import Workspace
from hlf.authority import subject_name
from hlf.certificates import certificate_pem
from hlf.channel.channelconfig import ChannelConfig
from hlf.devnet.identity import Organization
from hlf.identity import Identity, SigningIdentity
from hlf.osutil import local_user as peer_module

ORG1 = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
ORG2 = Organization.create("org2", "Org2MSP", client_attributes=ATTRIBUTES)


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    """Pages that others reach: nobody reads without a log-in."""
    with ServedPages(None, tmp_path_factory.mktemp("pages"), ORG1, open_=False) as served:
        yield served


@pytest.fixture
def session(pages):
    return pages.log_in().token


def test_a_signed_challenge_opens_the_page_in_a_browser(pages):
    login = pages.log_in()
    ticket = urllib.parse.parse_qs(urllib.parse.urlsplit(login.link).fragment)["ticket"][0]
    assert f'value="{ticket}"' in pages.get(f"/login?ticket={ticket}").text

    entered = pages.post("/login", f"ticket={ticket}")
    cookie = entered.headers["Set-Cookie"]
    assert (entered.status, entered.headers["Location"]) == (303, "/")
    assert "HttpOnly" in cookie
    assert "SameSite=lax" in cookie
    page = pages.get("/", Cookie=cookie.partition(";")[0])
    assert page.status == 200
    assert "user.org1" in page.text

    assert pages.post("/login", f"ticket={ticket}").status == 403  # the link opens the page once


def test_login_link_works_for_a_user_who_is_already_logged_in(pages):
    cookie, link = pages.cookie(pages.log_in().token), pages.log_in().link
    form = pages.get("/login", Cookie=cookie).text.partition('action="/login"')[2]
    sent = {"form_token": re.search(r'name="form_token" value="([^"]+)"', form)[1], "ticket": link.partition("=")[2]}

    assert pages.post("/login", urllib.parse.urlencode(sent), Cookie=cookie).status == 303


def test_login_waits_until_the_mirror_has_the_block_that_admitted_the_organisation(pages, monkeypatch):
    service, configurations = pages.service, [ChannelConfig.from_block(first_block("fl", [ORG2])), pages.config]
    monkeypatch.setattr(service._follower, "following", MirrorProgress(height=3, behind=40, problem=""))
    monkeypatch.setattr(Snapshot, "meta", lambda _, name: 1)

    def config():
        service._config = 1, configurations.pop(0)
        return service.channel_config()

    monkeypatch.setattr(pages.people, "_config", config)

    assert pages.log_in().token
    assert configurations == []


def test_bearer_token_authenticates_api_requests(pages, session):
    assert pages.get("/api/v1/tasks", Authorization=f"Bearer {session}").json == {"tasks": [], "older": None}


def test_nobody_reads_without_a_log_in(pages):
    for path in ("/", "/tasks", "/participants", "/todo", "/tokens", "/changes", "/tasks/t1/pay.csv", "/metrics"):
        assert pages.get(path).status == 401
        assert pages.get(path, Accept="text/html").headers["Location"] == "/login"
    for path in ("/api/v1/tasks", "/api/v1/events", "/api/v1/openapi.json"):
        assert pages.get(path).json["code"] == "FL-PAGE-LOGIN"
    assert pages.get("/login").status == 200


def test_people_of_another_organisation_do_not_log_in(pages):
    with pytest.raises(LoginError, match="Org2MSP has its own"):
        pages.log_in(ORG2.client)
    pretender = SigningIdentity(Identity("Org1MSP", ORG2.client.identity.certificate_pem), ORG2.client.private_key)
    with pytest.raises(LoginError, match="unknown authority"):
        pages.log_in(pretender)


def test_session_of_another_organisations_page_is_rejected(pages, tmp_path):
    with ServedPages(None, tmp_path, ORG2) as other:
        theirs = other.log_in().token
        assert other.get("/tasks", Cookie=other.cookie(theirs)).status == 200

    assert pages.get("/tasks", Cookie=pages.cookie(theirs)).status == 401


def test_an_expired_certificate_does_not_log_in(pages):
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    start = ORG1.ca.certificate.not_valid_before_utc
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject_name("late", ("client",)))
        .issuer_name(ORG1.ca.certificate.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(max(start, now - datetime.timedelta(seconds=1)))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(ORG1.ca.private_key, hashes.SHA256())
    )

    with pytest.raises(LoginError, match="expired"):
        pages.log_in(SigningIdentity(Identity("Org1MSP", certificate_pem(certificate)), key))


def test_a_revoked_certificate_ends_its_session_at_once(pages, session):
    assert pages.get("/tasks", Cookie=pages.cookie(session)).status == 200
    serial = ORG1.client.identity.certificate.serial_number
    crl = ORG1.ca.sign_crl([(serial, datetime.datetime.now(datetime.UTC))])

    pages.config.msps["Org1MSP"].update_crls([crl])
    try:
        assert pages.get("/tasks", Cookie=pages.cookie(session)).status == 401
        with pytest.raises(LoginError, match="revoked"):
            pages.log_in()
    finally:
        pages.config.msps["Org1MSP"].update_crls([])


def answer_to(pages, challenge: str, origin: str) -> str:
    return json.dumps(
        {
            "challenge": challenge,
            "identity": base64.b64encode(ORG1.client.serialize()).decode(),
            "signature": base64.b64encode(ORG1.client.sign(signed_bytes(origin, challenge))).decode(),
        }
    )


def test_a_challenge_is_answered_once_and_for_one_page_only(pages):
    challenge = pages.post("/login/challenge").json["challenge"]
    elsewhere = pages.post("/login/answer", answer_to(pages, challenge, "https://phishing.example"))
    assert (elsewhere.status, elsewhere.json["code"]) == (403, "FL-LOGIN-REFUSED")

    answer = answer_to(pages, challenge, pages.url)
    assert pages.post("/login/answer", answer).status == 200
    assert "before" in pages.post("/login/answer", answer).json["message"]
    assert "one of this page's" in pages.post("/login/answer", answer_to(pages, "made up", pages.url)).json["message"]


def test_challenge_and_session_expire(pages, session, monkeypatch):
    challenge = pages.post("/login/challenge").json["challenge"]
    now = time.time()

    monkeypatch.setattr(time, "time", lambda: now + 62)
    assert "too old" in pages.post("/login/answer", answer_to(pages, challenge, pages.url)).json["message"]
    assert pages.get("/tasks", Cookie=pages.cookie(session)).status == 200
    monkeypatch.setattr(time, "time", lambda: now + sessions.SESSION_SECONDS + 2)
    assert pages.get("/tasks", Cookie=pages.cookie(session)).status == 401


def test_forged_cookie_is_rejected(pages, session):
    middle = len(session) // 2
    changed = session[:middle] + ("A" if session[middle] != "A" else "B") + session[middle + 1 :]
    for forged in (changed, session[:-1], "x", "", "é", '"' * 50):
        assert (
            pages.get("/tasks", Cookie=pages.cookie(forged).encode("latin-1", "replace").decode("latin-1")).status
            == 401
        )


@pytest.mark.parametrize(
    "body", ["", "null", "[]", "{", '{"challenge": 1}', '{"challenge":"","identity":"AA","signature":""}']
)
def test_malformed_login_answer_is_rejected(pages, body):
    assert pages.post("/login/answer", body).status == 403


def test_another_site_cannot_use_a_session(pages, session):
    cookie = {"Cookie": pages.cookie(session)}

    assert pages.post("/logout", **cookie).json["code"] == "FL-PAGE-FORM"
    assert pages.post("/logout", "form_token=guessed", **cookie).json["code"] == "FL-PAGE-FORM"
    token = re.search(r'name="form_token" value="([^"]+)"', pages.get("/", **cookie).text)[1]
    body = urllib.parse.urlencode({"form_token": token})
    assert pages.post("/logout", body, Origin="https://evil.example", **cookie).json["code"] == "FL-PAGE-ORIGIN"
    assert pages.post("/logout", body, Sec_Fetch_Site="cross-site", **cookie).json["code"] == "FL-PAGE-ORIGIN"
    assert pages.post("/logout", body, Origin=pages.url, **cookie).status == 303


def test_form_token_of_another_session_is_rejected(pages, session):
    other = pages.people.form_token(pages.log_in().token + "x")

    assert pages.post("/logout", f"form_token={other}", Cookie=pages.cookie(session)).status == 403


@pytest.mark.parametrize("host", ["evil.example", "127.0.0.1.evil.example:80", "", "localhost@evil.example"])
def test_a_foreign_host_name_is_refused(pages, session, host):
    refused = pages.get("/tasks", Host=host, Cookie=pages.cookie(session))

    assert refused.status in (400, 421)


def test_a_session_survives_a_restart_and_holds_for_a_second_page(tmp_path):
    with ServedPages(None, tmp_path, ORG1, open_=False) as first:
        token = first.log_in().token
        with ServedPages(None, tmp_path, ORG1, open_=False) as second:
            assert second.get("/tasks", Cookie=second.cookie(token)).status == 200
    with ServedPages(None, tmp_path, ORG1, open_=False) as again:
        assert again.get("/tasks", Cookie=again.cookie(token)).status == 200


def log_out(pages, session: str) -> int:
    cookie = {"Cookie": pages.cookie(session)}
    token = re.search(r'name="form_token" value="([^"]+)"', pages.get("/", **cookie).text)[1]
    return pages.post("/logout", urllib.parse.urlencode({"form_token": token}), **cookie).status


def test_logout_ends_the_session_for_every_copy_of_the_cookie(tmp_path):
    with (
        ServedPages(None, tmp_path, ORG1, open_=False) as first,
        ServedPages(None, tmp_path, ORG1, open_=False) as second,
    ):
        copied, other = first.log_in().token, first.log_in().token
        assert second.get("/tasks", Cookie=second.cookie(copied)).status == 200

        assert log_out(first, copied) == 303
        # the last letter of a signature has bits that say nothing
        alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
        spelled = [copied[:-1] + alphabet[alphabet.index(copied[-1]) ^ bits] for bits in range(4)]
        for pages in (first, second):
            for token in spelled:
                assert pages.get("/tasks", Cookie=pages.cookie(token)).status == 401
                assert pages.get("/api/v1/tasks", Authorization=f"Bearer {token}").status == 401
            assert pages.get("/tasks", Cookie=pages.cookie(other)).status == 200  # the same person's other browser
    with ServedPages(None, tmp_path, ORG1, open_=False) as again:
        assert again.get("/tasks", Cookie=again.cookie(copied)).status == 401


def test_logout_fails_visibly_if_the_session_cannot_be_ended(tmp_path):
    with ServedPages(None, tmp_path, ORG1, open_=False) as pages:
        (tmp_path / "ended").write_text("no folder")
        assert log_out(pages, pages.log_in().token) == 422


def test_an_open_stream_ends_with_its_session(pages, session, monkeypatch):
    monkeypatch.setattr(sse, "_SESSION_CHECK_SECONDS", 0)
    connection = http.client.HTTPConnection("127.0.0.1", pages.port, timeout=60)
    connection.request("GET", "/changes", headers={"Cookie": pages.cookie(session)})
    response = connection.getresponse()
    assert response.readline() == b"event: changed\n"

    log_out(pages, session)
    pages.service.changes.notify()
    response.read()  # to its end
    connection.close()


def test_responses_carry_security_headers(pages, session):
    for path in ("/", "/nothing", "/static/page.css", "/api/v1/tasks", "/login"):
        headers = pages.get(path, Cookie=pages.cookie(session)).headers
        assert "default-src 'none'" in headers["Content-Security-Policy"]
        assert "unsafe" not in headers["Content-Security-Policy"]
        assert headers["X-Content-Type-Options"] == "nosniff"
        assert headers["X-Frame-Options"] == "DENY"
    assert pages.get("/", Cookie=pages.cookie(session)).headers["Cache-Control"] == "no-store"


def test_tls_cookie_is_secure_and_host_only(tmp_path):
    with ServedPages(None, tmp_path, ORG1, open_=False, tls=True) as pages:
        ticket = pages.log_in().link.partition("ticket=")[2]
        entered = pages.post("/login", f"ticket={ticket}")

        assert entered.headers["Set-Cookie"].startswith("__Host-fabric-fl-Org1MSP=")
        assert "Secure" in entered.headers["Set-Cookie"]
        # it would hold for everything else that this host serves
        assert "Strict-Transport-Security" not in entered.headers
        pages.authority = None
        with pytest.raises(LoginError, match="cannot be reached"):
            pages.log_in()


def test_pages_that_others_reach_need_tls(tmp_path):
    for host in ("0.0.0.0", "192.0.2.1", "::"):  # refused before anything listens
        with pytest.raises(ListeningError, match="reached by others"):
            listen(host, 0)


def test_another_local_user_needs_a_login(tmp_path, monkeypatch):
    with ServedPages(None, tmp_path, ORG1) as pages:
        assert pages.get("/tasks").status == 200
        monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
        for path in ("/", "/tasks", "/changes", "/metrics", "/api/v1/tasks", "/api/v1/events"):
            refused = pages.get(path)
            assert (refused.status, refused.json["code"]) == (403, "FL-PAGE-STRANGER")
        assert pages.get("/tasks", Cookie=pages.cookie(pages.log_in().token)).status == 200


def test_a_system_that_does_not_name_a_connections_user_needs_a_login(tmp_path, monkeypatch):
    monkeypatch.setattr(peer_module, "sys", SimpleNamespace(platform="darwin", byteorder="little"))
    monkeypatch.setattr(peer_module, "_TABLES", {4: tmp_path / "missing"})
    with ServedPages(None, tmp_path, ORG1) as pages:
        assert pages.get("/tasks").status == 403
        assert pages.get("/tasks", Cookie=pages.cookie(pages.log_in().token)).status == 200


def test_owner_of_the_organisations_folder_can_read_a_page_that_another_user_runs(tmp_path, monkeypatch):
    listening = listen("127.0.0.1", 0, folder=tmp_path)
    listening.socket.close()
    assert listening.rules.owner == os.getuid()
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    for owner, status in ((None, 403), (os.getuid() + 2, 403), (os.getuid(), 200)):
        with ServedPages(None, tmp_path, ORG1, owner=owner) as pages:
            assert pages.get("/tasks").status == status


def test_login_page_offers_read_access_only_to_local_users(tmp_path, pages):
    offer = '<a class="button" href="/">Read</a>'
    with ServedPages(None, tmp_path, ORG1) as own:
        assert offer in own.get("/login").text
        assert offer not in own.get("/login", X_Forwarded_For="192.0.2.1").text
        stranger = own.get("/", X_Forwarded_For="192.0.2.1", Accept="text/html")
        assert (stranger.status, stranger.headers["Location"]) == (303, "/login")
    assert offer not in pages.get("/login").text


@pytest.mark.parametrize("header", ["Forwarded", "Via", "X_Forwarded_For", "x_forwarded_proto", "X_Real_IP"])
def test_proxied_request_needs_a_login(tmp_path, header):
    with ServedPages(None, tmp_path, ORG1) as pages:
        assert pages.get("/tasks", **{header: "192.0.2.1"}).json["code"] == "FL-PAGE-STRANGER"


@pytest.mark.parametrize(
    ("family", "called", "listening"),
    [
        (socket.AF_INET, "127.0.0.1", "127.0.0.1"),
        (socket.AF_INET6, "::1", "::1"),
        (socket.AF_INET6, "::ffff:127.0.0.1", "127.0.0.1"),
    ],
)
def test_user_of_finds_the_owner_of_a_loopback_connection(family, called, listening):
    with (
        socket.create_server((listening, 0), family=socket.AF_INET6 if ":" in listening else socket.AF_INET) as server,
        socket.socket(family) as client,
    ):
        client.connect((called, server.getsockname()[1]))
        connection, peer = server.accept()
        with connection:
            assert peer_module.user_of(peer[:2], connection.getsockname()[:2]) == os.getuid()
            assert peer_module.user_of((peer[0], 1), connection.getsockname()[:2]) is None


def test_metrics_token_does_not_expire_and_opens_only_the_metrics(tmp_path, monkeypatch):
    with ServedPages(None, tmp_path, ORG1, open_=False) as pages:
        token = {"Authorization": f"Bearer {(tmp_path / 'metrics.token').read_text()}"}
        now = time.time()
        monkeypatch.setattr(time, "time", lambda: now + 365 * 86400)
        assert pages.get("/metrics", **token).status == 200
        assert pages.get("/tasks", **token).status == 401
        assert pages.get("/metrics", Authorization="Bearer é").status == 401
    assert (tmp_path / "metrics.token").stat().st_mode & 0o077 == 0
    with ServedPages(None, tmp_path, ORG1, open_=False) as again:
        assert again.get("/metrics", **token).status == 200
    (tmp_path / "metrics.token").write_text("")  # who empties the file opens nothing
    with ServedPages(None, tmp_path, ORG1, open_=False) as emptied:
        assert emptied.get("/metrics").status == 401
        assert emptied.get("/metrics", Authorization="Bearer ").status == 401


@pytest.mark.parametrize(
    "name", ["https://fl.hospital.example", "fl.hospital.example/pages", "fl hospital", "*.example"]
)
def test_public_host_must_be_a_host_name(name):
    with pytest.raises(ListeningError, match="not a host name"):
        listen("127.0.0.1", 0, public_host=name)


def test_a_request_that_is_too_long_is_refused(pages):
    assert pages.post("/login/answer", "x" * (1 << 20) + "x").status == 413


def test_people_read_the_name_of_the_organisation_and_not_its_id(tmp_path):
    scenario = RecordedScenario()
    scenario.call(ORG1.msp_id, "participants:Update", {"name": "St Mary"})
    with ServedPages(scenario.ledger, tmp_path, ORG1, desk=Workspace(tmp_path)) as pages:
        _, word = pages.people.users.invite("Anna", ("approver",), "Eve")
        ask(Workspace(tmp_path), "heart")
        person = {"Cookie": pages.cookie(pages.log_in().token)}
        for path in ("/login", f"/login/invited?word={word}", "/", "/tasks/heart/approval", "/people", "/nothing"):
            read = re.sub(r"<[^>]+>", " ", pages.get(path, **person).text)
            assert "St Mary" in read
            assert "Org1MSP" not in read
