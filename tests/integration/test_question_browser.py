"""Questions and results in Chromium, operated by keyboard and by accessible names."""

import os
from pathlib import Path

import pytest
from answers import ANSWERED, questions
from browser import browser, needs_chromium, tab_to
from contract.contract_scenario import ORG1
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.blobs import BlobStore
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

pytestmark = needs_chromium

PICTURES = os.environ.get("PICTURES")
STATES = ("", *ANSWERED, "sent", "later", "yours", "declined", "lapsed", "heart")


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    scenario = questions(BlobStore(folder / "store"))
    scenario.play_task("heart", 20, 20, budget=2000)
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation, signs=True, desk=Workspace(folder)) as served:
        yield served


@pytest.fixture(scope="module")
def page(pages, tmp_path_factory):
    with browser(tmp_path_factory.mktemp("browser")) as window:
        opened = window.new_page()
        opened.goto(pages.log_in().link)
        opened.get_by_role("button", name="Continue").click()
        opened.wait_for_url(f"{pages.url}/")
        yield opened


def test_every_state_fits_a_phone_and_all_its_controls_have_names(pages, page):
    tools = page.context.new_cdp_session(page)
    for state in STATES:
        assert page.goto(f"{pages.url}/tasks/{state}".rstrip("/")).ok
        for width in (390, 1280):
            page.set_viewport_size({"width": width, "height": 900})
            if PICTURES:
                page.screenshot(path=Path(PICTURES) / f"{state or 'questions'}-{width}.png", full_page=True)
            assert page.evaluate("document.documentElement.scrollWidth") <= width, state
        page.evaluate("document.querySelectorAll('details').forEach((part) => { part.open = true; })")
        spoken = [node for node in tools.send("Accessibility.getFullAXTree")["nodes"] if not node["ignored"]]
        roles = ("button", "link", "textbox", "searchbox", "combobox", "checkbox", "image", "DisclosureTriangle")
        assert [node for node in spoken if node["role"]["value"] in roles and not node["name"]["value"]] == [], state
        assert page.get_by_role("heading", level=1).count() == 1


def test_a_question_is_found_and_its_calculator_used(pages, page):
    page.goto(f"{pages.url}/tasks")
    tab_to(page, page.get_by_role("searchbox", name="Find a question"))
    page.keyboard.type("wilms")
    assert page.get_by_role("search").get_by_role("status").text_content().startswith("1 of ")
    tab_to(page, page.get_by_role("link", name="How likely is relapse"))
    page.keyboard.press("Enter")
    page.wait_for_url("**/tasks/prediction")

    tab_to(page, page.get_by_role("combobox", name="Stage"))
    page.keyboard.press("Home")
    first = float(page.locator("#said").get_attribute("data-value"))
    page.keyboard.press("End")
    assert float(page.locator("#said").get_attribute("data-value")) > first + 0.1


def test_a_training_task_leads_from_its_curve_to_the_round_that_differed(pages, page):
    page.goto(f"{pages.url}/tasks/heart")
    headings = page.get_by_role("heading", level=2).all_text_contents()
    assert headings[:3] == ["The global model", "Contributions and payments", "Who checked each round"]

    row = page.get_by_role("region", name="What each organisation got").get_by_role("row", name="Lakeview")
    assert "The same in 19 of 20" in row.text_content()
    tab_to(page, row.get_by_role("link", name="2", exact=True))
    page.keyboard.press("Enter")
    page.wait_for_url("**/tasks/heart/rounds/2")


@pytest.mark.parametrize(("name", "what"), [("later", "question"), ("no-difference", "result")])
def test_a_question_is_withdrawn_with_a_reason_that_a_refresh_does_not_erase(pages, page, name, what):
    page.goto(f"{pages.url}/tasks/{name}")
    tab_to(page, page.locator("summary", has_text="Withdraw th"))
    page.keyboard.press("Enter")
    tab_to(page, page.get_by_role("textbox", name="Why?"))
    page.keyboard.type("A <b>unit</b>")
    with page.expect_response(f"{pages.url}/tasks/{name}"):
        pages.service.changes.notify(immediately=True)
    page.keyboard.type(" was wrong.", delay=20)
    page.keyboard.press("Enter")

    page.get_by_role("heading", name=f"This {what} has been withdrawn.").wait_for()
    assert "“A <b>unit</b> was wrong.”" in page.get_by_role("main").text_content()
    assert pages.service.has_ended(name)
