"""Standalone HTML files in an offline browser: a report that recomputes its results, and a calculator."""

import re

import pytest
from browser import browser, needs_chromium
from committedstudy import commit, patients, study
from scenes import Consortium
from served_pages import ATTRIBUTES, ServedPages
from studies import tables_of

from fabric_fl.analyses.report import Report
from fabric_fl.blobs import BlobStore
from hlf.devnet.identity import Organization

pytestmark = needs_chromium


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """The files of a logistic regression as its page offers them, with the study and its model."""
    folder = tmp_path_factory.mktemp("files")
    scenario, made = Consortium(), study("logistic", columns=["age", "stage"])
    commit(scenario.ledger, BlobStore(folder / "store"), "risk", *made)
    organisation = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation) as pages:
        for name in ("report", "calculator"):
            (folder / f"{name}.html").write_bytes(pages.get(f"/tasks/risk/{name}.html").body)
    return folder, *made


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    with browser(tmp_path_factory.mktemp("profile")) as context:
        context.set_offline(True)
        context.set_default_timeout(300_000)  # of a machine that is busy
        page = context.new_page()
        page.problems = []
        page.on("console", lambda message: page.problems.append(message.text))
        page.on("pageerror", lambda error: page.problems.append(str(error)))
        yield page


def recomputed(page, file):
    """Press the button, and return which of the three checks hold."""
    page.goto(file.as_uri())
    page.click("#again")
    page.wait_for_selector("#recomputed li")
    return [line.get_attribute("class") == "good" for line in page.query_selector_all("#recomputed li")]


def test_a_report_recomputes_its_results_from_its_totals_and_detects_a_changed_byte(files, page):
    folder, made, model = files
    report: Report = made.report(model)
    text = (folder / "report.html").read_text()
    assert recomputed(page, folder / "report.html") == [True, True, True]
    assert page.problems == []
    page.click("summary >> text=All digits")
    assert page.inner_text("details pre").strip() == report.to_csv().strip()

    def changed(pattern, by):
        match = re.search(pattern, text)
        (folder / "changed.html").write_text(text[: match.start(1)] + by(match[1]) + text[match.end(1) :])
        return recomputed(page, folder / "changed.html")

    def other_digit(digit):
        return str((int(digit) + 1) % 10)

    assert changed(r"\d+ to \d+\.\d(\d)", other_digit) == [True, True, False]  # an interval that people read
    assert changed(r'"ratio":\d+\.\d\d\d(\d)', other_digit) == [True, False, True]
    assert changed(r'"sums":"[^"]{900}(\w)', lambda letter: "B" if letter == "A" else "A")[0] is False


def test_a_calculator_gives_the_models_predictions(files, page):
    folder, made, model = files
    page.goto((folder / "calculator.html").as_uri())
    frame = patients(3, 6)
    (table,) = tables_of([frame], made.terms.schema)
    for row, share in enumerate(made.outputs(model, table)["yes"]):
        page.fill("#f0", str(frame.age[row]))
        page.select_option("#f1", label=frame.stage[row])
        assert float(page.get_attribute("#said", "data-value")) == pytest.approx(share, rel=1e-9)
        assert page.locator(".dots .on").count() == round(100 * share)
    page.fill("#f0", "99")
    assert "fewer than ten people in the data were above" in page.inner_text("#warning")
    page.fill("#f0", "old")
    assert page.get_attribute("#said", "data-value") == ""
    assert page.problems == []
