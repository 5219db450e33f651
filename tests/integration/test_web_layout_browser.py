"""Every page in a real browser: whether it fits each width, and which accessibility problems axe finds.

PICTURES=folder saves a screenshot of each page, at each width and in each colour scheme. That is the scene with long
names; `-m release` gives the others.
"""

import os
import time
from pathlib import Path

import pytest
from browser import browser, needs_chromium, serious_findings
from contract.contract_scenario import ORG1, ORG2, ORG3
from node_programs import needs_node, node_environment
from release_variants import variants
from scenes import LONG, RUNNING, RecordedScenario, consortium
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.devices.registry import Register
from hlf.devnet.identity import Organization

pytestmark = needs_chromium

PICTURES = os.environ.get("PICTURES")
PAGES = {
    "home": "/",
    "overview": "/network",
    "tasks": "/tasks",
    "training": "/training",
    "compare": f"/training/compare?task=heart&task={RUNNING}",
    "task": "/tasks/heart",
    "data": "/tasks/heart/data",
    "running": f"/tasks/{RUNNING}",
    "rounds": "/tasks/heart/rounds",
    "counting": "/tasks/stroke",
    "round": "/tasks/heart/rounds/2",
    "pay": "/tasks/heart/pay",
    "explained": f"/tasks/{RUNNING}/pay/{ORG1}",
    "proof": "/tasks/heart/proof",
    "new": "/tasks/new?template=heart",
    "members": "/members",
    "leave": "/members/leave",
    "our data": "/data",
    "participant": f"/participants/{ORG2}",
    "todo": "/todo",
    "tokens": "/tokens",
    "devices": "/devices",
    "login": "/login",
    "missing": "/nothing",
}
SIZES = {"desktop": (1440, 900), "telephone": (390, 844)}


SCENES = {
    "": consortium,
    "long-": lambda: consortium(LONG, worse=ORG3),
    "empty-": RecordedScenario,
}
"""By how the names of their pictures begin; on the last one there is no task."""


def register_devices(folder, name):
    with Register(folder) as register:
        for number in range(30):
            register.add(f"{name}-{number}")
            if number > 1:
                register.hear(
                    f"{name}-{number}", 0 if number == 17 else 900 + number, "FL-DATA-LABELS" * (number == 17)
                )
        register.record("round", "heart", 27, {f"{name}-{number}": 900 + 40 * number for number in range(4, 29)})


@pytest.fixture(
    scope="module", params=[pytest.param(name, marks=() if name == "long-" else pytest.mark.release) for name in SCENES]
)
def scene(request, tmp_path_factory):
    """Pages over each ledger, and how their pictures' names begin."""
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    folder = tmp_path_factory.mktemp("scene")
    register = folder / "devices"
    if request.param != "empty-":
        register_devices(register, "m" * 60 if request.param else "press")
    with ServedPages(SCENES[request.param]().ledger, folder, organisation, register=register) as served:
        yield served, request.param


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    folder = tmp_path_factory.mktemp("pages")
    register_devices(folder / "devices", "press")
    with ServedPages(consortium(worse=ORG3).ledger, folder, organisation, register=folder / "devices") as served:
        yield served


@pytest.fixture(scope="module")
def window(tmp_path_factory):
    with browser(tmp_path_factory.mktemp("browser")) as started:
        yield started


@pytest.mark.parametrize("light", ["light", "dark"] if PICTURES else ["light"])  # colours change no width
def test_every_page_fits_its_window(scene, window, light):
    pages, beginning = scene
    page = window.new_page()
    complaints = []
    page.on("console", lambda message: complaints.append(message.text) if message.type == "error" else None)
    page.on("pageerror", lambda error: complaints.append(str(error)))
    page.emulate_media(color_scheme=light)

    for name, path in PAGES.items():
        page.goto(pages.url + path)
        for size, (width, height) in SIZES.items():
            page.set_viewport_size({"width": width, "height": height})
            if PICTURES:
                page.screenshot(path=Path(PICTURES) / f"{beginning}{name}-{size}-{light}.png", full_page=True)
            assert page.evaluate("document.documentElement.scrollWidth") <= width, (name, size)
    page.close()
    # the browser says itself that a page is missing
    assert [complaint for complaint in complaints if "404" not in complaint] == []


@needs_node("whether everybody can use the pages")
@pytest.mark.parametrize("scheme", variants(["light", "dark"], in_ci=["light"]))
def test_axe_finds_no_serious_accessibility_problem(pages, window, scheme):
    modules = node_environment(Path(__file__).parent / "browser", "whether everybody can use the pages")["NODE_PATH"]
    axe = (Path(modules) / "axe-core" / "axe.min.js").read_text()
    page = window.new_page()
    page.emulate_media(color_scheme=scheme)
    options = {"runOnly": ["color-contrast"]} if scheme == "dark" else {}  # Only the colours differ.
    serious = []
    for name, path in PAGES.items():
        page.goto(pages.url + path)
        page.evaluate(axe)
        serious += [(name, *finding) for finding in serious_findings(page, **options)]
    page.close()

    assert serious == []


def test_a_task_can_be_opened_with_the_keyboard_only(pages, window):
    page = window.new_page()
    page.goto(f"{pages.url}/")
    page.keyboard.press("Tab")
    assert page.evaluate("document.activeElement.textContent") == "Skip to the content"
    page.keyboard.press("Enter")
    assert page.evaluate("document.activeElement.id") == "main"
    for _ in range(30):
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement.textContent") == RUNNING:
            break
    page.keyboard.press("Enter")
    page.wait_for_url(f"**/tasks/{RUNNING}")
    page.close()


def test_an_open_page_follows_the_ledger_though_a_script_comes_late(pages, window):
    page = window.new_page()

    def late(route) -> None:
        time.sleep(0.3)
        route.continue_()

    page.route("**/hx-sse.min.js", late)
    with page.expect_request("**/changes*", timeout=10_000):
        page.goto(f"{pages.url}/tasks")
    page.close()


def test_a_chart_shows_its_values_for_pointer_and_keyboard(pages, window):
    page = window.new_page()
    page.goto(f"{pages.url}/tasks/heart")
    chart, told, newest = page.locator("svg.chart").first, page.locator("figure output").first, "Round 40"
    chart.scroll_into_view_if_needed()
    box = chart.bounding_box()

    assert told.text_content() == newest
    page.mouse.move(box["x"] + box["width"] * 56 / 640, box["y"] + box["height"] / 2)
    assert told.text_content() == "Round 1"
    page.mouse.move(1, 1)
    assert told.text_content() == newest
    chart.focus()
    page.keyboard.press("ArrowLeft")
    assert told.text_content() == "Round 39"
    page.close()


def test_a_command_is_copied_and_an_opened_part_stays_open(pages, window):
    window.grant_permissions(["clipboard-read", "clipboard-write"])
    page = window.new_page()
    page.goto(f"{pages.url}/tasks/heart")
    command = page.locator(".command", has_text="fabric-fl models predict heart ")
    command.locator("button.copy").click()
    assert page.evaluate("navigator.clipboard.readText()") == command.locator("code").text_content()

    page.locator("#rounds summary").click()
    page.evaluate("document.querySelector('footer').textContent = 'as before'")
    with page.expect_response(f"{pages.url}/tasks/heart"):
        pages.service.changes.notify(immediately=True)
    page.get_by_role("link", name="Round 39").wait_for()
    page.close()


def test_the_verdict_on_a_new_task_follows_edits_during_a_slow_answer(pages, window):
    page, held = window.new_page(), []
    page.goto(f"{pages.url}/tasks/new?template=heart")
    page.route(lambda url: "id=heart" in url, lambda route: held.append(route))  # noqa: PLW0108 - Playwright marks it
    page.evaluate("document.addEventListener('htmx:config:request', () => window.asked = (window.asked ?? 0) + 1)")
    for number, name in enumerate(("heart", "stroke", "third"), 1):
        page.get_by_label("Name").fill(name)
        while page.evaluate("window.asked ?? 0") < number or not held:
            page.wait_for_timeout(50)
    held[0].continue_()

    page.get_by_text(
        "and your organisation has"
    ).wait_for()  # Only the last name is free, and gets as far as the reward budget.
    page.close()
