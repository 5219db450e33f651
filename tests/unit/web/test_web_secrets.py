"""Where each secret may appear, whose table a route may be given, and which process reads it."""

import html
import json
import logging
import re
import tempfile
import webbrowser
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from contract.contract_scenario import ORG1
from scenes import consortium
from served_pages import ATTRIBUTES, ServedPages
from unit.web.test_routes_and_roles import APART, QUESTION, TABLES
from visitors import Visitor

from fabric_fl.cli.web import login
from fabric_fl.data import reader
from fabric_fl.workspace import isolated as apart_module
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.isolated import run_in_subprocess
from hlf.devnet.identity import Organization
from hlf.profile import ConnectionProfile

ORGANISATION = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
CELL = "see letter to Mrs Miller"
ROWS = (f"{30 + n % 50},{('female', 'male')[n % 2]},{100 + n},{'yn'[n % 3 > 0]},{'yn'[n % 5 > 1]}" for n in range(80))
TABLE = "\n".join(["age,sex,systolic_pressure,diabetes,died", f"{CELL},male,120,n,n", *ROWS])
PART = "/tasks/stroke/part"

SECRETS = {
    "log-in ticket": {"organisation's folder"},  # the private file that `login --open` gives the browser
    "invitation word": set(),
    "session cookie": set(),
    "cell of a table": {"organisation's folder"},
}
"""Where each may appear, of: process list, address, log, temporary folder, organisation's folder."""


@pytest.fixture
def pages(tmp_path):
    (tmp_path / "org1").mkdir()
    folder = tmp_path / "org1"
    with ServedPages(
        consortium().ledger, folder, ORGANISATION, signs=True, desk=Workspace(folder), approval=True
    ) as served:
        yield served


def take_part(visitor):
    visitor.send(f"{PART}/file", file=visitor.add(TABLE))
    visitor.send(PART, **{"means.1": json.dumps(["age", CELL, ""])})
    shown = html.unescape(re.search(r'name="shown" value="([^"]*)"', visitor.get(PART).text)[1])
    assert visitor.send(PART, shown=shown, begin="yes").headers["Location"] == PART


def contents(folder):
    return [file.read_text(errors="replace") for file in folder.rglob("*") if file.is_file()]


def test_each_secret_appears_only_where_the_table_allows_it(pages, tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.DEBUG)
    folder, opened, addresses, ask = tmp_path / "org1", [], [], pages.ask
    (tmp_path / "tmp").mkdir()
    run_in_subprocess(
        int
    )  # starts the server for table readers, whose socket must outlive this test's temporary folder
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    monkeypatch.setattr(webbrowser, "open", opened.append)
    profile = SimpleNamespace(folder=folder, identity=ORGANISATION.client)
    monkeypatch.setattr(ConnectionProfile, "load", lambda _: profile)

    def recorded(method, path, *more, **headers):
        answer = ask(method, path, *more, **headers)
        addresses.extend((path, answer.headers.get("Location", "")))
        return answer

    monkeypatch.setattr(pages, "ask", recorded)
    printed = CliRunner().invoke(login, [pages.url, "--open", "--profile", str(folder)]).output
    link, owner, bob = printed.split()[-1], Visitor(pages), Visitor(pages)
    owner.enter("/login", "", ticket=link)
    invitation = re.search(
        r"http://[^<\s]+word=[\w-]+", owner.send("/people", name="Bob", **{"may data manager": "1"}).text
    )[0]
    bob.enter("/login/invited", bob.device.make(bob.challenge()), word=invitation.partition("=")[2])
    take_part(bob)

    secrets = dict(zip(SECRETS, (link.partition("=")[2], invitation.partition("=")[2], bob.session, CELL), strict=True))
    places = {
        "process list": [*opened, *pages.taking.jobs.desired_job("stroke").words],
        "address": [*addresses, *(each.partition("#")[0] for each in (link, invitation))],
        "log": [caplog.text, (Workspace(folder).root / "people.log").read_text()],
        "temporary folder": contents(tmp_path / "tmp"),
        "organisation's folder": contents(folder),
    }
    assert opened
    assert {
        name: {place for place, texts in places.items() if secret in "\n".join(texts)}
        for name, secret in secrets.items()
    } == SECRETS


def test_colleague_cannot_use_another_colleagues_table(pages):
    everything = ("asker", "data manager", "approver")
    doctor = Visitor(pages).come_in("user.org1", *everything)  # the name in the owner's certificate
    carol, owner = Visitor(pages).come_in("Carol", *everything), Visitor(pages, pages.log_in().token)
    file = doctor.add(TABLE)
    draft = doctor.send("/ask", file=file).headers["Location"]

    for other in (carol, owner):
        answers = [other.send(route, file=file) for route in ("/ask", f"{PART}/file", "/tasks/heart/check/file")]
        answers += [other.get(draft), other.get(f"{draft}/plan")]
        answers += [other.send(draft + end) for end in ("", "/plan", "/delete")]
        assert {answer.status for answer in answers} == {403}
    assert {carol.send(f"/data/{do}", table=file, purpose="x").status for do in ("delete", "declare")} == {403}
    assert doctor.get(draft).status == 200


def test_the_web_server_itself_reads_no_table(pages, monkeypatch):
    """Every reader of files begins with these two. Processes that read tables do not inherit the change."""
    for name in ("sheet_layouts", "text_layouts"):
        monkeypatch.setattr(reader, name, None)
    owner = Visitor(pages, pages.log_in().token)

    assert owner.send("/tasks/new/columns", file=owner.add(TABLE.replace(CELL, "40")), target="died").json["schema"]
    draft = owner.send("/ask", file=owner.add(TABLE.replace(CELL, "40"))).headers["Location"]
    owner.send(draft, kind="along", target="died", patients="Ward 3")
    assert [owner.get(draft).status, owner.get(f"{draft}/plan").status] == [200, 200]
    take_part(owner)
    assert pages.taking.approvals.latest_request("stroke").hands == (pages.people.person(owner.session).actor,)
    assert owner.send("/data/declare", table=owner.add(TABLE), purpose="stroke").status == 303
    assert owner.send("/tasks/heart/check/file", file=owner.add(TABLE)).status == 303


@pytest.mark.parametrize("role", ["owner", "colleague"])
def test_each_table_route_obeys_its_declared_owner_and_reading_process(pages, monkeypatch, role):
    """Called with another person's table in every field, or with one's own: none reads or deletes what it must not."""
    for name in ("sheet_layouts", "text_layouts"):
        monkeypatch.setattr(reader, name, lambda *_, **__: read_here.append(route))
    started, wait, read_here, route = [], apart_module._run_and_wait_for_reply, [], ""
    monkeypatch.setattr(
        apart_module, "_run_and_wait_for_reply", lambda *work: started.append((route, work)) or wait(*work)
    )
    doctor, carol = (Visitor(pages).come_in(name, "asker", "data manager", "approver") for name in ("Doc", "Carol"))
    private = doctor.add(TABLE.replace("diabetes", "unsent"), "private.csv")
    draft = doctor.send("/ask", file=private).headers["Location"].rpartition("/")[2]
    take_part(carol)
    carol.send("/tasks/heart/check/file", file=carol.add(TABLE))
    who = doctor if role == "owner" else carol

    for route, (whose, where) in sorted(
        TABLES.items(), key=lambda row: row[0].endswith(("/end", "delete", "/predictions"))
    ):
        method, path = route.split()
        path = path.format(task="heart" if "/check" in path else "stroke", draft=draft)
        has_body = method == "PUT"  # The table itself is sent, not an ID.
        if has_body:
            token = {"X_Form_Token": pages.people.form_token(who.session), **who.headers()}
            answer = pages.ask(method, f"{path}?name=t.csv&target=died", TABLE.replace(CELL, "40"), **token)
        elif method == "GET":
            answer = who.get(f"{path}?file={private}")
        else:
            answer = who.send(path, file=private, table=private, purpose="stroke", why="No.")
        assert answer.status < 500, route
        assert where == APART or route not in dict(started), route
        if role == "colleague":
            assert "unsent" not in answer.text, route
            assert answer.status == 403 or whose == QUESTION or has_body, route

    assert read_here == []
    if role == "colleague":
        assert not [route for route, work in started if route and private in repr(work)]
        assert doctor.get(f"/ask/{draft}").status == 200  # Its table is still there.
