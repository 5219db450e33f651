"""One table lists every route with its roles, and each visitor is denied the routes of other roles."""

import json
import re

import pytest
from served_pages import ATTRIBUTES, ServedPages, routes_of
from visitors import Visitor

from fabric_fl.workspace.approvals import is_approval_required
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import ROLES
from hlf.devnet.identity import Organization
from hlf.profile import ParticipantFile

ORGANISATION = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
READER, MANAGER, APPROVER, ASKER, ADMINISTRATOR = ({role} for role in ROLES)
ANYBODY, READS = {"anybody"}, {"reads"}
"""Nobody needs to be logged in; whoever may read the pages."""
LOCAL = {"local"}
"""Also the user who runs the page, without a log-in."""
ROUTES = {
    "POST /login/challenge": ANYBODY,
    "POST /login/answer": ANYBODY,
    "GET /login": ANYBODY,
    "POST /login": ANYBODY,
    "GET /login/invited": ANYBODY,
    "POST /login/invited": ANYBODY,
    "POST /login/passkey": ANYBODY,
    "POST /join/answers": ANYBODY,  # it names an invitation that nobody else knows
    "POST /logout": READS,
    "GET /": READS,
    "GET /network": READS,
    "GET /changes": READS,
    "GET /metrics": READS,
    "GET /devices": READS,
    "GET /members": READS,
    "GET /members/leave": READS,
    "GET /participants": READS,
    "GET /participants/{msp_id}": READS,
    "GET /purposes/{purpose}": READS,
    "GET /todo": READS,
    "GET /tokens": READS,
    "GET /training": READS,
    "GET /training/compare": READS,
    "GET /tasks": READS,
    "GET /tasks/new": READS,
    "GET /tasks/new/files": READS,
    "POST /tasks/new/columns": MANAGER | ASKER,
    "GET /tasks/{task}": READS,
    "GET /tasks/{task}/audit": READS,
    "GET /tasks/{task}/calculator": READS,
    "GET /tasks/{task}/calculator.html": READS,
    "GET /tasks/{task}/data": READS,
    "GET /tasks/{task}/model": READS,
    "GET /tasks/{task}/pay": READS,
    "GET /tasks/{task}/paper.zip": READS,
    "GET /tasks/{task}/rounds": READS,
    "GET /tasks/{task}/pay.csv": READS,
    "GET /tasks/{task}/pay.xlsx": READS,
    "GET /tasks/{task}/pay/{msp_id}": READS,
    "GET /tasks/{task}/proof": READS,
    "POST /tasks/{task}/proof": READS,  # computes rounds again
    "GET /tasks/{task}/report": READS,
    "GET /tasks/{task}/report.html": READS,
    "GET /tasks/{task}/rounds/{number:int}": READS,
    "GET /data": MANAGER | APPROVER | ASKER | ADMINISTRATOR | LOCAL,
    "POST /data/declare": APPROVER,
    "POST /data/delete": MANAGER,
    "POST /data/forget": MANAGER,
    "PUT /files": MANAGER | ASKER,
    "GET /tasks/{task}/approval": MANAGER | APPROVER,
    "POST /tasks/{task}/approval": APPROVER,
    "POST /tasks/{task}/approval/refuse": APPROVER,
    "POST /tasks/{task}/approval/take-back": APPROVER,
    "GET /tasks/{task}/check": MANAGER | APPROVER,
    "POST /tasks/{task}/check": MANAGER,
    "POST /tasks/{task}/check/file": MANAGER,
    "POST /tasks/{task}/check/sign": APPROVER,
    "POST /tasks/{task}/predictions": MANAGER | ASKER,
    "GET /start": ADMINISTRATOR,
    "POST /start": ADMINISTRATOR,
    "GET /ask": ASKER,
    "POST /ask": ASKER,
    "POST /ask/{draft}/file": ASKER,
    "GET /ask/{draft}": ASKER,
    "POST /ask/{draft}": ASKER,
    "GET /ask/{draft}/plan": ASKER,
    "POST /ask/{draft}/plan": ASKER,
    "POST /ask/{draft}/delete": ASKER,
    "POST /tasks": ASKER,
    "POST /decide/start": ASKER,
    "POST /decide/cancel": ASKER,
    "POST /decide/withdraw_question": ASKER,
    "POST /decide/go_on": ASKER,
    "POST /decide/revoke": APPROVER,
    "POST /decide/set_budget": APPROVER,
    "GET /members/asks/{who}": READS,
    "GET /members/invite": ADMINISTRATOR | LOCAL,
    "POST /members/asks": ADMINISTRATOR,
    "POST /members/invite": ADMINISTRATOR,
    "POST /decide/admit": ADMINISTRATOR,
    "POST /decide/dismiss": ADMINISTRATOR,
    "POST /decide/elect": ADMINISTRATOR,
    "POST /decide/introduce": ADMINISTRATOR,
    "POST /decide/issue": ADMINISTRATOR,
    "POST /decide/register": ADMINISTRATOR,
    "POST /decide/reinstate": ADMINISTRATOR,
    "POST /decide/retract": ADMINISTRATOR,
    "POST /decide/suspend": ADMINISTRATOR,
    "POST /decide/vote": ADMINISTRATOR,
    "POST /decide/vote_on_offer": ADMINISTRATOR,
    "POST /decide/vote_on_order": ADMINISTRATOR,
    "POST /decide/withdraw": ADMINISTRATOR,
    "GET /tokens/{decision}": ADMINISTRATOR,
    "POST /decide/transfer": ADMINISTRATOR,
    "POST /decide/publish_prices": ADMINISTRATOR,
    "POST /decide/place_order": ADMINISTRATOR,
    "POST /decide/confirm_order": ADMINISTRATOR,
    "POST /decide/refund_order": ADMINISTRATOR,
    "POST /decide/make_offer": ADMINISTRATOR,
    "POST /decide/take_offer": ADMINISTRATOR,
    "POST /decide/withdraw_offer": ADMINISTRATOR,
    "POST /decide/confirm_offer": ADMINISTRATOR,
    "POST /decide/cancel_offer": ADMINISTRATOR,
    "GET /people": ADMINISTRATOR,
    "POST /people/approval": ADMINISTRATOR,
    "POST /people/approval/end": APPROVER,
    "POST /people": ADMINISTRATOR,
    "POST /people/{colleague}/link": ADMINISTRATOR,
    "POST /people/{colleague}/roles": ADMINISTRATOR,
    "POST /people/{colleague}/remove": ADMINISTRATOR,
    "GET /tasks/{task}/part": MANAGER,
    "POST /tasks/{task}/part": MANAGER,
    "POST /tasks/{task}/part/file": MANAGER,
    "POST /tasks/{task}/part/holdout": MANAGER,
    "POST /tasks/{task}/part/accept": MANAGER,
    "POST /tasks/{task}/part/end": MANAGER,
    "POST /tasks/{task}/part/refuse": MANAGER,
}
OWN = "the person's own"
QUESTION = "the one that its owner gave to the question"
UNLESS_DRAFTED = "any, but one for an unsent question only if it is the person's own, or for an administrator"
APART, NOWHERE = "in a separate process", "nowhere"
TABLES = {
    "PUT /files": (OWN, NOWHERE),
    "POST /tasks/new/columns": (OWN, APART),
    "POST /ask": (OWN, NOWHERE),
    "GET /ask/{draft}": (OWN, APART),
    "POST /ask/{draft}": (OWN, APART),
    "POST /ask/{draft}/file": (OWN, APART),
    "GET /ask/{draft}/plan": (OWN, APART),
    "POST /ask/{draft}/plan": (OWN, APART),
    "POST /ask/{draft}/delete": (OWN, NOWHERE),
    "POST /tasks/{task}/part/file": (OWN, APART),
    "POST /tasks/{task}/part/holdout": (OWN, APART),
    "GET /tasks/{task}/part": (QUESTION, APART),
    "POST /tasks/{task}/part": (QUESTION, APART),
    "POST /tasks/{task}/part/end": (QUESTION, NOWHERE),
    "POST /tasks/{task}/approval": (QUESTION, APART),
    "POST /tasks/{task}/approval/take-back": (QUESTION, NOWHERE),
    "POST /tasks/{task}/check/file": (OWN, APART),
    "GET /tasks/{task}/check": (QUESTION, APART),
    "POST /tasks/{task}/check": (QUESTION, APART),
    "POST /tasks/{task}/predictions": (OWN, APART),
    "POST /data/declare": (UNLESS_DRAFTED, APART),
    "POST /data/delete": (UNLESS_DRAFTED, NOWHERE),
}
"""Of routes that touch a table: whose it may be, and where it is read. test_web_secrets.py tries both."""
NEED_A_ROLE = {route: may for route, may in ROUTES.items() if may not in (ANYBODY, READS)}
EXAMPLES = {"number:int": "1", "task": "heart", "msp_id": "Org1MSP"}


def settings(folder):
    """Give the organisation a participant.json: the page that changes it is there then."""
    fields = {"schema": 1, "msp_id": "Org1MSP", "channel": "fl", "chaincode": "fl", "private": "private"}
    (folder / "participant.json").write_text(json.dumps(fields | {"store": "blobs", "stores": {}, "alone": 0}))


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    settings(folder)
    with ServedPages(None, folder, ORGANISATION, desk=Workspace(folder)) as served:
        yield served


def call(pages, route, **headers):
    method, path = route.split()
    path = re.sub(r"{([^}]+)}", lambda name: EXAMPLES.get(name[1], "x"), path)
    return pages.ask(method, path, None if method == "GET" else "", **headers)


def test_route_table_matches_the_roles_of_every_endpoint(pages):
    """A new route must be listed in ROUTES, and its endpoint wrapped in `for_role`."""
    assert routes_of(pages) == {route: may - ANYBODY - READS for route, may in ROUTES.items()}


def test_every_route_with_a_file_or_draft_declares_whose_table_it_takes():
    assert {route for route in ROUTES if re.search(r"/files?$|{draft}", route)} - TABLES.keys() == {
        "GET /tasks/new/files"  # a task's own files
    }
    assert TABLES.keys() <= ROUTES.keys()


def test_api_has_only_get_routes(pages):
    described = pages.get("/api/v1/openapi.json").json["paths"]
    assert {method for path in described.values() for method in path} == {"get"}


def test_local_user_without_a_login_can_only_read(pages):
    refused = {route for route in NEED_A_ROLE if "FL-PAGE-" in call(pages, route).text}

    assert refused == {route for route, may in NEED_A_ROLE.items() if "local" not in may}


def test_request_for_a_public_host_name_reaches_only_the_login_routes(tmp_path):
    """For example, through a tunnel that passes TLS on and is otherwise indistinguishable from a local user."""
    settings(tmp_path)
    with ServedPages(
        None, tmp_path, ORGANISATION, tls=True, desk=Workspace(tmp_path), called="fl.hospital.example"
    ) as own:
        through = {"Host": "fl.hospital.example"}
        let_in = {route for route in ROUTES if "FL-PAGE-STRANGER" not in call(own, route, **through).text}
        assert own.get("/tasks").status == 200

    assert let_in == {route for route, may in ROUTES.items() if may == ANYBODY}


def test_proxied_request_without_a_login_reaches_only_the_login_routes(pages):
    through = {"X_Forwarded_For": "192.0.2.1"}
    let_in = {route for route in ROUTES if "FL-PAGE-STRANGER" not in call(pages, route, **through).text}

    assert let_in == {route for route, may in ROUTES.items() if may == ANYBODY}


def test_an_administrator_decides_whether_approvals_are_needed(tmp_path):
    settings(tmp_path)
    with ServedPages(None, tmp_path, ORGANISATION, desk=Workspace(tmp_path)) as pages:
        owner = Visitor(pages, pages.log_in().token)
        for sent, said in (({"needed": "yes"}, True), ({}, False)):
            assert owner.send("/people/approval", **sent).status == 303
            assert is_approval_required(tmp_path) is said
            assert ParticipantFile.load(tmp_path / "participant.json").alone == 0  # what else it says stays


def test_anonymous_user_of_a_closed_page_reaches_only_the_login_routes(tmp_path):
    settings(tmp_path)
    with ServedPages(None, tmp_path, ORGANISATION, open_=False, desk=Workspace(tmp_path)) as pages:
        let_in = {route for route in ROUTES if call(pages, route).status != 401}

    assert let_in == {route for route, may in ROUTES.items() if may == ANYBODY}


@pytest.mark.parametrize("role", ROLES)
def test_colleague_is_denied_the_routes_of_other_roles(pages, role):
    colleague = Visitor(pages).come_in(f"The {role}", role)
    token = {"X_Form_Token": pages.people.form_token(colleague.session), **colleague.headers()}
    others = {route for route, may in NEED_A_ROLE.items() if role not in may}

    refused = {route for route in others if "FL-PAGE-ROLE" in call(pages, route, **token).text}
    assert refused == others
