"""Votes, declarations, privacy budgets and leaving, in a real browser and without any command."""

from pathlib import Path

import pytest
from browser import browser, needs_chromium, serious_findings
from contract.contract_scenario import ORG1, ORG2, ORG3
from node_programs import needs_node, node_environment
from scenes import consortium
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import TableStore
from hlf.devnet.identity import Organization

pytestmark = needs_chromium
TABLE = b"age;died\n" + b"".join(b"%d;%s\n" % (40 + row, (b"no", b"yes")[row % 2]) for row in range(20))


@pytest.fixture
def scenario():
    scenario = consortium()
    scenario.call(ORG2, "consortium:Vote", {"request_id": "out", "kind": "suspend", "subject": ORG3})
    return scenario


@pytest.fixture
def pages(scenario, tmp_path):
    desk = Workspace(tmp_path)
    with TableStore(desk).receive("Heart 2026.csv", "Anna") as table:
        table.write(TABLE)
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path, organisation, signs=True, desk=desk) as served:
        yield served


@pytest.fixture
def page(pages, tmp_path):
    """A page of somebody who has logged in."""
    with browser(tmp_path / "browser") as window:
        opened = window.new_page()
        opened.goto(pages.log_in().link)
        opened.get_by_role("button", name="Continue").click()
        opened.wait_for_url(f"{pages.url}/")
        yield opened


def test_a_person_votes_declares_sets_a_budget_and_leaves(pages, page, scenario):
    page.get_by_role("link", name="Members", exact=True).click()
    page.get_by_role("button", name="Agree").focus()
    page.keyboard.press("Enter")  # the keyboard is enough
    page.get_by_text("for it are Riverside Hospital, University Clinic North; carried.").wait_for()

    page.get_by_text("Change your name or contact").click()
    page.get_by_label("Whom can they contact?").fill("Dr. Weber")
    with page.expect_response(f"{pages.url}/members*"):
        pages.service.changes.notify(immediately=True)  # what is typed stays though the page follows the ledger
    page.get_by_role("button", name="Save").click()
    page.get_by_role("cell", name="Dr. Weber").wait_for()

    page.get_by_role("link", name="Our data").click()
    page.get_by_label("Purpose", exact=True).first.fill("heart")
    page.get_by_role("button", name="Declare", exact=True).click()
    page.get_by_text("Declaration 1 for heart: 20 examples, without an end").wait_for()
    page.get_by_text("Set a budget").click()
    page.get_by_label("Purpose", exact=True).last.fill("heart")
    page.get_by_role("button", name="Set the budget").click()
    page.get_by_text("trains without noise in").wait_for()  # a refusal says why
    assert scenario.read("declarations:List", ORG1)[0]["num_examples"] == 20

    page.get_by_role("link", name="Members", exact=True).click()
    page.get_by_role("link", name="Leave for good").click()
    page.get_by_role("button", name="Leave for good").click()
    assert page.evaluate("document.querySelector('input:invalid') !== null")  # nobody leaves without having read
    page.get_by_label("I have read what stays").check()
    page.get_by_role("button", name="Leave for good").click()
    page.get_by_role("heading", name="Riverside Hospital has left").wait_for()
    assert scenario.read("participants:Read", ORG1)["status"] == "withdrawn"


@needs_node("whether everybody can press the buttons")
def test_axe_finds_no_serious_accessibility_problem_after_login(pages, page):
    folder, why = Path(__file__).parent / "browser", "whether everybody can press the buttons"
    axe = (Path(node_environment(folder, why)["NODE_PATH"]) / "axe-core" / "axe.min.js").read_text()
    serious = []
    for path in ("/", "/members", "/members/leave", "/data", "/tasks/heart", "/todo"):
        page.goto(pages.url + path)
        page.evaluate("document.querySelectorAll('details').forEach((part) => { part.open = true; })")
        page.evaluate(axe)
        serious += [(path, *finding) for finding in serious_findings(page)]
    assert serious == []
