"""Print layout: a result and an approval each fit on two pages."""

import re

import pytest
from approvals import ask
from browser import browser, needs_chromium
from committedstudy import commit, study
from contract.contract_scenario import ORG1
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.blobs import BlobStore
from fabric_fl.workspace.approvals import Approvals
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

pytestmark = needs_chromium


@pytest.fixture
def pages(tmp_path):
    scenario, desk = RecordedScenario(), Workspace(tmp_path)
    commit(scenario.ledger, BlobStore(tmp_path / "store"), "risk", *study("logistic", columns=["age", "stage"]))
    ask(desk, "risk")
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path, organisation, desk=desk) as served:
        yield served


def test_answer_and_approval_have_a_button_that_prints_them_on_two_pages(pages, tmp_path):
    asked = Approvals(Workspace(tmp_path)).require_request("risk")
    with browser(tmp_path / "browser") as window:
        page = window.new_page()
        page.add_init_script("window.print = () => { document.title = 'printed'; }")
        page.goto(pages.log_in().link)
        page.get_by_role("button", name="Continue").click()
        for path, kept, left_out in (
            ("/tasks/risk", "With the data of", "What would you like to do?"),
            ("/tasks/risk/approval", asked.digest, "Decline"),
        ):
            page.goto(pages.url + path)
            page.get_by_role("button", name="Print").click()
            assert page.title() == "printed"
            sheets = page.pdf(format="A4")
            assert len(re.findall(rb"/Type\s*/Page\b", sheets)) in (1, 2)

            page.emulate_media(media="print")
            page.evaluate("dispatchEvent(new Event('beforeprint'))")
            assert page.get_by_text(kept).first.is_visible()
            assert not page.get_by_text(left_out, exact=True).first.is_visible()
            assert page.evaluate(
                "[...document.querySelectorAll('.table')].every((a) => a.scrollWidth <= a.clientWidth)"
            )
            axis = page.locator(".forest text").all()
            assert all(text.bounding_box()["height"] > 9 for text in axis)
            assert bool(axis) == (path == "/tasks/risk")
            page.evaluate("dispatchEvent(new Event('afterprint'))")
            page.emulate_media(media="screen")
            assert page.locator("details[data-paper][open]").count() == 0
