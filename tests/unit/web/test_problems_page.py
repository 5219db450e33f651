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


@pytest.fixture
def pages(scenario, tmp_path):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path, organisation) as served:
        yield served


def test_the_page_shows_the_finding_and_the_command(pages):
    html = pages.get("/tasks/heart").text

    assert html.count("Model 40 is far worse on the held-out records of Lakeview Medical Centre") == 1
    assert f"fabric-fl task next heart heart-2 --best --without {ORG3} --profile " in html


def test_metrics_count_a_running_tasks_problems_by_kind(pages):
    lines = pages.get("/metrics").text.splitlines()

    assert f"{MISFIT} 1.0" in lines
    assert 'fabric_fl_task_problems{kind="diverges",task="heart"} 0.0' in lines
