"""A task's page and /metrics show its problems."""

import pytest
from scenes import ORG1, ORG3, Consortium
from served_pages import ATTRIBUTES, ServedPages

from hlf.devnet.identity import Organization

MISFIT = 'fabric_fl_task_problems{kind="misfit",task="heart"}'


@pytest.fixture(scope="module")
def scenario():
    """A task that still runs, and whose model has become far worse on the third hospital's records."""
    scenario = Consortium(worse=ORG3)
    scenario.play_task("heart", 50, 40)
    return scenario


def served(scenario, folder):
    return ServedPages(scenario.ledger, folder, Organization.create("org1", ORG1, client_attributes=ATTRIBUTES))


@pytest.fixture
def pages(scenario, tmp_path):
    with served(scenario, tmp_path) as pages:
        yield pages


def test_the_page_shows_the_finding_and_suggests_no_exclusion(pages):
    html = pages.get("/tasks/heart").text

    assert html.count("Model 40 is far worse on the held-out records of Lakeview Medical Centre") == 1
    assert "--without" not in html


class Diverging(Consortium):
    def metrics_of(self, who, number):
        return super().metrics_of(who, number) | {"loss": 10**6 * 10**number}


def test_the_page_shows_a_problems_command(tmp_path):
    scenario = Diverging()
    scenario.play_task("heart", 5, 3)

    with served(scenario, tmp_path) as pages:
        assert "fabric-fl task next heart heart-2 --best --profile " in pages.get("/tasks/heart").text


def test_metrics_count_a_running_tasks_problems_by_kind(pages):
    lines = pages.get("/metrics").text.splitlines()

    assert f"{MISFIT} 1.0" in lines
    assert 'fabric_fl_task_problems{kind="diverges",task="heart"} 0.0' in lines
