"""The methods paragraph of a survival study names the curves that it has drawn: authors quote it."""

import re
from html import unescape

import pytest
from committedstudy import commit, study
from contract.contract_scenario import ORG1
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.blobs import BlobStore
from hlf.devnet.identity import Organization

INTERVALS = "with Greenwood's 95 % intervals on the log-log scale"
TOLD = {
    "groups": (
        {"by": "stage"},
        f"Life-table (actuarial) curves {INTERVALS}, and the log-rank test with a stratum for each organisation, over",
    ),
    "all": ({}, f"Life-table (actuarial) curves {INTERVALS}, over"),
    "days": ({"by": "stage", "step": 1}, f"Kaplan-Meier curves {INTERVALS}, and the log-rank test, over"),
    "months": ({"step": 30}, f"Kaplan-Meier curves in steps of 30 (days) {INTERVALS}, over"),
    "first": ({"by": "stage", "first": True}, f"Kaplan-Meier curves {INTERVALS}, and the log-rank test, over"),
}


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    scenario, store = RecordedScenario(), BlobStore(folder / "store")
    for name, (options, _) in TOLD.items():
        commit(scenario.ledger, store, name, *study("survival", time="days", **options))
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation) as served:
        yield served


@pytest.mark.parametrize("name", TOLD)
def test_the_closing_report_says_which_curves_were_drawn_and_what_was_tested(pages, name):
    text = re.sub(r"\s+", " ", unescape(re.sub(r"<[^>]+>", " ", pages.get(f"/tasks/{name}/report").text)))

    assert f"Methods, to be quoted {TOLD[name][1]} the records of three organisations" in text
