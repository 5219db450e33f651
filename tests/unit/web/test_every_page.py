"""No page shows a Python or Jinja object in place of a text."""

import html
import re
from functools import partial

from committedstudy import commit, study
from contract.contract_scenario import ORG1
from pilot import Pilot
from scenes import RUNNING, consortium
from served_pages import ATTRIBUTES, ServedPages, routes_of
from unit.web.test_routes_and_roles import settings
from unit.web.test_web_secrets import CELL, TABLE, take_part
from visitors import Visitor

from fabric_fl.blobs import BlobStore
from fabric_fl.network.consortium import Address, Organisation
from fabric_fl.network.membership.invitation import Invitation, Request
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

PLACES = [Address("localhost", port) for port in (9051, 9054, 9052)]
ENTRY = Organisation("guest", "GuestMSP", (PLACES[0],), *PLACES[1:])
NO_PAGES = {"/changes", "/tasks/new/files", "/tasks/{task}/audit", "/tasks/{task}/model", "/tasks/{task}/paper.zip"}
OBJECT = re.compile(
    r"<(Macro|function|bound method|built-in|class|module|generator|Template\w*|LoopContext|Namespace)\b| at 0x"
    r"|\b(Undefined|Markup\(|dict_\w+\(|frozenset\(|Decimal\(|\w*Path\(|np\.\w+\()|\b[A-Z]\w+\([a-z_]+="
    r"|(?<![\w(])[\[({]'\w|\{\{|\{%"
    r"|[\w:,] None\b"
)


def test_no_page_shows_an_object(tmp_path, monkeypatch):
    settings(tmp_path)
    scenario = consortium()
    scenario.declare(ORG1, purpose="research")
    ledger = scenario.ledger
    commit(ledger, BlobStore(tmp_path / "store"), "risk", *study("logistic", columns=["age", "stage"]))
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    members = partial(Pilot(tmp_path, monkeypatch).members, organisation)
    with ServedPages(
        ledger, tmp_path, organisation, signs=True, desk=Workspace(tmp_path), approval=True, members=members
    ) as pages:
        owner = Visitor(pages, pages.log_in().token)
        draft = owner.send("/ask", file=owner.add(TABLE.replace(CELL, "40"))).headers["Location"]
        owner.send(draft, kind="along", target="died", patients="Ward 3")
        take_part(owner)
        invitation = Invitation.from_bytes(owner.send("/members/invite", guest="Guest", contact="123").body)
        request = Request(invitation.digest, "Guest", "", ENTRY)
        owner.send("/members/asks", content=request.text)
        queries = {
            "/training/compare": f"?task=heart&task={RUNNING}",
            "/login/invited": f"?word={pages.people.users.invite('Reader', (), 'Owner')[1]}",
        }
        names = {
            "msp_id": ORG1,
            "who": request.motion,
            "number": 1,
            "draft": draft.rpartition("/")[2],
            "decision": "transfer",
            "purpose": "research",
        }
        routes = {route[4:].replace(":int", "") for route in routes_of(pages) if route.startswith("GET")} - NO_PAGES
        opened, objects = set(), {}
        for route in routes:
            for path in {
                route.format(task=task, **names) + queries.get(route, "")
                for task in ("heart", "stroke", "risk", RUNNING)
            }:
                for answer in (owner.get(path), pages.get(path)):
                    opened |= {route} if answer.status < 400 else set()
                    if "html" in answer.headers.get("Content-Type", ""):
                        text = html.unescape(re.sub(r"(?s)<(script|style).*?</\1>", "", answer.text))
                        objects |= {
                            (path, match[0]): text[match.start() - 30 :][:90] for match in OBJECT.finditer(text)
                        }

    assert objects == {}
    assert routes - opened == set()
