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

POOLED = "curves of the pooled records were computed over “days”"
INTERVALS = "with Greenwood's 95% intervals on the log-log scale."
TESTED = "The groups of stage were compared with the log-rank test"
TOLD = {
    "groups": (
        {"by": "stage", "v": 3},
        f"Life-table (actuarial) {POOLED}, {INTERVALS} {TESTED}, stratified by organisation.",
    ),
    "all": ({"v": 3}, f"Life-table (actuarial) {POOLED}, {INTERVALS}"),
    "days": ({"by": "stage", "step": 1}, f"Kaplan-Meier {POOLED}, {INTERVALS} {TESTED}."),
    "months": ({"step": 30}, f"Kaplan-Meier {POOLED} in steps of 30, {INTERVALS}"),
    "first": ({"by": "stage", "first": True}, f"Kaplan-Meier {POOLED}, {INTERVALS} {TESTED}."),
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

    assert f"Methods, for publication {TOLD[name][1]} The results of three organisations" in text
