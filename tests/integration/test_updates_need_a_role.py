"""No route of a validator's real web interface gives a partner's plain update to a person without a role."""

import base64
import io
import json
import re
import zipfile

import pytest
from coordinator_command import serving
from devnet_tasks import three_organisations
from served_pages import RunningPages, ServedPages, routes_of
from visitors import Visitor
from waiting import wait_for

from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import READER, ROLES
from hlf.devnet.identity import Organization
from hlf.profile import ConnectionProfile

AUDIT = "GET /tasks/{task}/audit"
ENDLESS = {"GET /changes", "GET /api/v1/events"}
"""Streams of notices about new blocks."""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """org1's pages after a plain task, all routes, the numbers in the others' updates by digest, and a named reader."""
    with three_organisations() as tasks:
        tasks.finish(tasks.create("plain", rounds=1))
        own, *others = (tasks.network.organization(name) for name in tasks.network.names)
        updates = {}
        for file in (file for other in others for file in (other / "blobs").glob("?" * 64)):
            content = file.read_bytes()
            start = 8 + int.from_bytes(content[:8], "little")
            if json.loads(content[8:start]).get("__metadata__", {}).get("participant") in ("Org2MSP", "Org3MSP"):
                updates[file.name] = content[start:]
        assert len(updates) == 2
        settings = json.dumps(json.loads((own / "participant.json").read_text()) | {"readers": ["Org3MSP"]})
        empty = tmp_path_factory.mktemp("routes")
        for folder in (own, empty):
            (folder / "participant.json").write_text(settings)
        with ServedPages(None, empty, Organization.create("org1", "Org1MSP"), desk=Workspace(empty)) as listed:
            routes = set(routes_of(listed))
            routes |= {f"GET /api/v1{path}" for path in listed.get("/api/v1/openapi.json").json["paths"]}
        with serving(own, "--sign") as (_, url):
            pages = RunningPages(ConnectionProfile.load(own), url)
            wait_for(lambda: '"finished"' in pages.get("/api/v1/tasks/plain").text)
            yield pages, routes - ENDLESS - {"POST /logout"}, updates, ConnectionProfile.load(others[-1]).identity


def contains(body, numbers):
    """Return whether a response has these bytes: as they are, in a ZIP file, or in hexadecimal or Base64."""
    if zipfile.is_zipfile(io.BytesIO(body)):
        with zipfile.ZipFile(io.BytesIO(body)) as archive:
            return any(contains(archive.read(name), numbers) for name in archive.namelist())
    encoded = [base64.b64encode(numbers[shift:])[:-4] for shift in range(3)]
    return any(form in body for form in (numbers, numbers.hex().encode(), *encoded))


def walk(visitor, routes, updates):
    """Return the routes that answer a visitor, and those among them whose answer has an update."""
    known = {"task": "plain", "number": "1", "msp_id": "Org2MSP"}
    answered, revealing = set(), set()
    for route in sorted(routes):
        method, pattern = route.split()
        path = re.sub(r"{(\w+)[^}]*}", lambda name: known.get(name[1], min(updates)), pattern)
        token = visitor.pages.people.form_token(visitor.session)
        answer = visitor.pages.ask(method, path, X_Form_Token=token, **visitor.headers())
        if answer.status == 200:
            answered.add(route)
        if any(contains(answer.body, numbers) for numbers in updates.values()):
            revealing.add(route)
    return answered, revealing


@pytest.mark.parametrize("who", ["colleague", "named reader", "local user"])
def test_no_route_gives_an_update_to_a_person_without_a_role(site, who):
    pages, routes, updates, reader = site
    visitor = Visitor(pages, pages.log_in(reader).token if who == "named reader" else "")
    if who == "colleague":
        visitor.come_in("Rita")

    answered, revealing = walk(visitor, routes, updates)

    assert revealing == set()
    assert answered >= {AUDIT, "GET /tasks/{task}/model", "GET /api/v1/tasks/{task}/rounds/{number}"}
    assert ("Your file has no updates" in visitor.get("/tasks/plain/proof").text) == (who != "local user")


@pytest.mark.parametrize("role", sorted(set(ROLES) - {READER}))
def test_the_same_search_finds_the_updates_in_the_audit_file_of_a_colleague_with_a_role(site, role):
    pages, _, updates, _ = site

    assert walk(Visitor(pages).come_in(f"The {role}", role), [AUDIT], updates)[1] == {AUDIT}
