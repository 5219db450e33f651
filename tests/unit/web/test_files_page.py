"""`PUT /files`: who may add a table, and how it is stored."""

from __future__ import annotations

import socket
import time

import pytest
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import MAX_BYTES, TableStore
from hlf.devnet.identity import Organization

ORG1 = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    with ServedPages(None, folder, ORG1, desk=Workspace(folder)) as served:
        served.files = TableStore(Workspace(folder))
        yield served


@pytest.fixture
def session(pages):
    token = pages.log_in().token
    return {"Cookie": pages.cookie(token), "X_Form_Token": pages.people.form_token(token)}


def test_a_table_larger_than_any_form_arrives_whole(pages, session):
    content = b"a,b\n" + b"1,2\n" * 1_000_000

    answer = pages.ask("PUT", "/files?name=my%20table.csv", content, **session)

    assert answer.status == 201
    kept = pages.files.find(answer.json["id"])
    assert (kept.name, kept.path.read_bytes()) == ("my table.csv", content)


def head_only(pages, *lines: str) -> str:
    """Send the head of a request and none of its body; return the status that comes back."""
    with socket.create_connection(("127.0.0.1", pages.port), timeout=60) as connection:
        head = ["PUT /files?name=t HTTP/1.1", f"Host: 127.0.0.1:{pages.port}", "Content-Length: 1000000", *lines]
        connection.sendall("\r\n".join([*head, "", ""]).encode())
        return connection.recv(4096).decode().split()[1]


def test_unauthorised_table_is_rejected_before_its_body_is_read(pages, session):
    cookie = f"Cookie: {session['Cookie']}"

    assert head_only(pages) == "401"
    assert head_only(pages, cookie) == "403"
    assert head_only(pages, cookie, "X-Form-Token: made-up") == "403"
    token = f"X-Form-Token: {session['X_Form_Token']}"
    assert head_only(pages, cookie, token, "Origin: https://elsewhere.example") == "403"
    assert head_only(pages, cookie, token, "Sec-Fetch-Site: cross-site") == "403"


def test_table_with_an_oversized_content_length_is_rejected_unread(pages, session):
    lines = [f"{name.replace('_', '-')}: {text}" for name, text in session.items()]
    with socket.create_connection(("127.0.0.1", pages.port), timeout=60) as connection:
        head = ["PUT /files HTTP/1.1", f"Host: 127.0.0.1:{pages.port}", f"Content-Length: {MAX_BYTES + 1}", *lines]
        connection.sendall("\r\n".join([*head, "", ""]).encode())
        assert b" 413 " in connection.recv(4096)


def test_nothing_stays_of_a_table_whose_sender_hangs_up(pages, session):
    before = pages.files.all()
    lines = [f"{name.replace('_', '-')}: {text}" for name, text in session.items()]
    with socket.create_connection(("127.0.0.1", pages.port), timeout=60) as connection:
        head = ["PUT /files HTTP/1.1", f"Host: 127.0.0.1:{pages.port}", "Content-Length: 1000", *lines]
        connection.sendall("\r\n".join([*head, "", "a,b"]).encode())

    # the same person may bring another one as soon as the broken one is gone
    while (answer := pages.ask("PUT", "/files", b"a,b\n", **session)).status == 409:
        time.sleep(0.05)

    assert answer.status == 201
    assert len(pages.files.all()) == len(before) + 1


def test_other_routes_keep_their_small_body_limit(pages, session):
    assert pages.ask("POST", "/files", bytes(2 << 20), **session).status == 413
