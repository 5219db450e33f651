"""The result of a repeated analysis leads to the newest one."""

import re
from dataclasses import replace

from committedstudy import commit, study
from contract.contract_scenario import ORG1, caller
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.blobs import BlobStore
from hlf.devnet.identity import Organization


def test_an_earlier_result_links_to_the_newest_one(tmp_path):
    scenario, store, made = RecordedScenario(), BlobStore(tmp_path / "store"), study("logistic", columns=["age"])
    series = {"may": None, "june": "may", "july": "may", "other": None}
    for name, first in series.items():
        task = replace(commit(scenario.ledger, store, name, *made), series=first)
        planted = scenario.ledger.endorse(caller(ORG1), "consortium:Read")
        planted.state.put(task.key, task.encode())
        scenario.ledger.commit(planted)

    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path, organisation) as pages:
        links = {name: re.findall(r'(\w+)">Read the newer result', pages.get(f"/tasks/{name}").text) for name in series}

    assert links == {"may": ["july"], "june": ["july"], "july": [], "other": []}
