"""A model as a calculator: the page, the file for the ward, and why a Cox model has none."""

import re
from html import unescape

import pytest
from committedstudy import commit, study
from contract.contract_scenario import ORG1, ORG4, validation
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.blobs import BlobStore
from hlf.devnet.identity import Organization


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    scenario, store = RecordedScenario(), BlobStore(folder / "store")
    commit(scenario.ledger, store, "risk", *study("logistic", columns=["age", "stage"]))
    commit(scenario.ledger, store, "sooner", *study("cox", time="days", columns=["age"]))
    scenario.add_non_member(ORG4, "outside")
    model = scenario.read("models:Latest", "risk")["digest"]
    for number, pairs in ((1, 84), (2, 76)):
        scenario.call(ORG4, "validations:Submit", "risk", validation(number=number, model=model, pairs=pairs))
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation) as served:
        yield served


def read(pages, path):
    return re.sub(r"\s+", " ", unescape(re.sub(r"<[^>]+>", " ", pages.get(path).text)))


CHECKED = "Checked in one organisation that did not train it: 76 to 84 of 100 pairs ranked correctly."


def test_page_and_file_say_who_has_checked_the_model_and_that_it_is_no_medical_device(pages):
    for path in ("/tasks/risk/calculator", "/tasks/risk/calculator.html"):
        text = read(pages, path)
        assert "How likely is diabetes?" in text
        assert CHECKED in text
        assert "It is not a certified product" in text
    assert CHECKED in read(pages, "/tasks/risk")


def test_the_file_brings_a_policy_that_lets_it_load_and_send_nothing(pages):
    answer = pages.get("/tasks/risk/calculator.html")
    assert 'filename="risk-calculator.html"' in answer.headers["Content-Disposition"]
    (policy,) = re.findall(r'Content-Security-Policy" content="([^"]+)"', answer.text)
    assert unescape(policy).startswith("default-src 'none'; script-src 'sha256-")
    assert "src=" not in answer.text
    assert "href=" not in answer.text


def test_a_cox_model_has_no_calculator_and_the_page_says_why(pages):
    assert "it does not predict a person's own outcome" in read(pages, "/tasks/sooner/calculator")
    assert pages.get("/tasks/sooner/calculator.html").status >= 400
    assert 'href="/tasks/sooner/calculator"' not in pages.get("/tasks/sooner").text  # nobody is sent there
    assert 'href="/tasks/risk/calculator"' in pages.get("/tasks/risk").text


def test_result_page_offers_a_report_and_folds_the_commands_away(pages):
    answer = pages.get("/tasks/sooner").text
    unfolded = re.sub(r"<summary>Use it in a program.*<h2 id=.actions", "", answer, flags=re.DOTALL)
    assert re.findall(r'class="button ?" href="(.*?)"', unfolded) == ["/tasks/sooner/report"]
    assert "--profile" in answer
    assert "--profile" not in unfolded
