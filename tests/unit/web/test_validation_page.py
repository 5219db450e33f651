"""External validation in the browser: a data manager adds the table, and an approver signs the result."""

import re
from html import unescape

import pytest
from committedstudy import commit, patients, study
from contract.contract_scenario import ORG4
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from fabric_fl.blobs import BlobStore
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import TableStore
from hlf.devnet.identity import Organization


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    scenario = RecordedScenario()
    commit(scenario.ledger, BlobStore(folder / "store"), "risk", *study("logistic", columns=["age", "stage"]))
    scenario.add_non_member(ORG4, "outside")
    organisation = Organization.create("org4", ORG4, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation, signs=True, desk=Workspace(folder)) as served:
        served.files = TableStore(Workspace(folder))
        yield served


def words(answer):
    return re.sub(r"\s+", " ", unescape(re.sub(r"<[^>]+>", " ", answer.text)))


def bring(visitor, frame):
    """Drop a table on the page; return what it says then."""
    token = {"X_Form_Token": visitor.pages.people.form_token(visitor.session), **visitor.headers()}
    brought = visitor.pages.ask("PUT", "/files?name=ours.csv", frame.to_csv(index=False).encode(), **token)
    assert brought.status == 201
    return follow(visitor, visitor.send("/tasks/risk/check/file", file=brought.json["id"]))


def follow(visitor, answer):
    return words(visitor.get(answer.headers["Location"]) if answer.status == 303 else answer)


def test_approver_signs_the_validation_result_of_a_data_manager(pages):
    manager, approver = Visitor(pages).come_in("Ann", "data manager"), Visitor(pages).come_in("Bo", "approver")
    said = bring(manager, patients(9))
    assert "Of 100 pairs of your records the model ranks" in said
    assert "An approver of your organisation signs it on this page." in said
    assert "Nothing has been sent yet." in said
    assert pages.files.all() == []  # the table has served

    assert "Sign this result" in words(approver.get("/tasks/risk/check"))
    assert approver.send("/tasks/risk/check/sign").status == 303
    pages.follow()
    signed = words(approver.get("/tasks/risk/check"))
    assert "It is signed." in signed
    assert "Checked in one organisation that did not train it:" in signed


def test_a_table_with_other_headers_and_codes_is_matched_first(pages):
    manager = Visitor(pages).come_in("Cleo", "data manager")
    ours = patients(9).rename(columns={"age": "Alter", "stage": "Stadium", "diabetes": "Status"})
    ours["Status"] += 1
    said = bring(manager, ours)
    assert "Which of your columns is" in said
    matched = {"column.age": "Alter", "column.stage": "Stadium", "column.diabetes": "Status"}
    said = follow(manager, manager.send("/tasks/risk/check", begin="yes", **matched))
    assert "“Status” has 1 and 2. Which one means diabetes?" in said
    said = follow(manager, manager.send("/tasks/risk/check", begin="yes", **matched, **{"yes.diabetes": "2"}))
    assert "Of 100 pairs of your records the model ranks" in said
    assert f"{int(patients(9).diabetes.sum())} of them with the answer yes" in said
    assert pages.files.all() == []


def test_a_table_of_too_few_says_why_and_is_deleted(pages):
    manager = Visitor(pages).come_in("Dan", "data manager")
    frame = patients(9)
    frame = frame[(frame.diabetes == 0) | (frame.diabetes.cumsum() < 5)]
    assert "records with all values say yes, and a check takes 10" in bring(manager, frame)
    assert pages.files.all() == []
