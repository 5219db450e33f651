"""What the pages show of contributions: a table, a chart over the rounds, and each calculation."""

import re

import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario
from mirrored import RecordedLedger
from served_pages import ATTRIBUTES, ServedPages

from hlf.devnet.identity import Organization


class RecordedScenario(Scenario):
    LEDGER = RecordedLedger


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    scenario = RecordedScenario()
    scenario.create(budget=900, rounds=3, scoring={"rule": "merit"})
    scenario.create(id="masked", min_updates=3, scoring={"rule": "merit"}, masking={"groups": 1})
    # All scorers agree, so contributions are the sums' shares: 3 : 2 : 1 after round 1, and 4 : 4 : 0 after round 2.
    for number, scores in enumerate(({ORG1: 300, ORG2: 200, ORG3: 100}, {ORG1: 100, ORG2: 200, ORG3: -100}), start=1):
        scenario.submit_and_reveal(number)
        for scorer in scores:
            scenario.attest(scorer, number, scores=scores, new=scores)
        scenario.call(ORG1, "rounds:Commit", TASK, number, scenario.aggregate(number))
        for scorer in scores:
            opening = scenario.score_opening(scorer, number, scores) | {"new": scores}
            scenario.call(scorer, "scores:Open", TASK, number, opening)
        scenario.call(ORG1, "rounds:Settle", TASK, number)
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path_factory.mktemp("pages"), organisation) as served:
        yield served


@pytest.mark.parametrize("path", [f"/tasks/{TASK}", f"/tasks/{TASK}/pay"])
def test_contributions_are_drawn_over_the_rounds(pages, path):
    chart = pages.get(path).text.partition("<b>Contribution</b>")[2].partition("</figure>")[0]
    assert re.findall(r'data-values="(.*?)"', chart) == ["1.50 1.50", "1.00 1.50", "0.50 0.00"]
    assert '<span class="name">average</span>' in chart


def test_the_table_has_each_contribution_and_leads_to_its_calculation(pages):
    page = pages.get(f"/tasks/{TASK}/pay").text
    assert re.findall(r'<span class="bar"><b>(.*?)<', page) == ["1.50", "1.50", "0.00"]
    assert f'href="/tasks/{TASK}/pay/{ORG3}"' in page
    assert "Training: 225 x 0.00 / 3 = 0 tokens." in pages.get(f"/tasks/{TASK}/pay/{ORG3}").text


def test_a_task_without_scores_says_why(pages):
    page = pages.get("/tasks/masked/pay").text
    assert "this masked task computes none" in page
    assert "<svg" not in page.partition('id="shares"')[2]
