"""The pages of an analysis show no loss and no baseline guess, and hide small counts."""

import re

import pytest
from contract.contract_scenario import ORG1
from scenes import COUNTS, SCHEMA, Consortium
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.data import DataSpec
from fabric_fl.reporting.actions import run_command
from hlf.devnet.identity import Organization

FEW = COUNTS | {"diabetes": (3, 485, 12), "sex": (0, 0, 200, 300)}


class Studies(Consortium):
    """Hospitals whose tasks are regressions, with the losses that earlier versions measured."""

    def create(self, **spec):
        return super().create(**spec | {"model": spec["model"] | {"kind": "logistic", "loss": "none"}})


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    scenario = Studies()
    scenario.play_task("heart", 6, 4, data=DataSpec(SCHEMA, FEW, "heart-data-2").to_text())
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path_factory.mktemp("pages"), organisation) as served:
        yield served


def read(pages, path):
    return re.sub(r"\s+", " ", re.sub(r"<[^>]+>", " ", pages.get(path).text))


@pytest.mark.parametrize("path", ["/tasks/heart", "/tasks/heart/report", "/tasks"])
def test_no_page_judges_a_study_by_its_loss(pages, path):
    text = read(pages, path)
    assert "heart" in text
    assert "simplest guess" not in text
    assert "always answering" not in text
    assert "The global model" not in text


def test_the_page_of_its_data_says_fewer_than_20_and_never_none(pages):
    text = read(pages, "/tasks/heart/data")
    assert "Counts are rounded to multiples of three, and those below 20 are not shown." in text
    assert "yes fewer than 20" in text
    assert "Fewer than 20 lack a value" in text
    assert "200" in text


@pytest.mark.parametrize(("counting", "holdout"), [("heart-data", " --holdout 0.2"), ("heart-data-2", "")])
def test_run_command_of_an_analysis_has_no_holdout_option(counting, holdout):
    task = {"id": counting, "model": {"kind": "counts"}, "data": "{}"}
    assert run_command(task) == f"fabric-fl participant run heart --data FILE.csv{holdout}"
