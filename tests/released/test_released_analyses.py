"""Analyses of released versions print the same table, also if they are continued with this version."""

import base64
import json
from pathlib import Path

import numpy as np
import pytest
from studies import lifelines, run, settled, tables_of

from fabric_fl.analyses.registry import read_study
from fabric_fl.cli.results import report_lines
from fabric_fl.data import DataSpec

STUDIES = json.loads((Path(__file__).parent / "d8f2175" / "studies.json").read_text())

pytestmark = pytest.mark.filterwarnings("ignore")  # of the program that brings the records


@pytest.fixture(params=STUDIES)
def released(request):
    """A study as a task's record describes it, and what that version left of it."""
    left = STUDIES[request.param]
    return read_study(request.param, left["architecture"], DataSpec.from_text(left["data"])), left


def test_a_committed_model_prints_the_same_table(released):
    study, left = released
    model = np.frombuffer(base64.b64decode(left["model"]), "<f4")
    assert list(report_lines(study.report(model))) == left["table"]
    assert study.architecture == left["architecture"]


def test_an_unfinished_analysis_continues_to_the_same_table(released):
    study, left = released
    people = lifelines.datasets.load_rossi()
    tables = tables_of([people[people.index % 3 == site] for site in range(3)], study.terms.schema)
    model, rounds = run(study, tables) if study.kind in ("linear", "summary") else settled(study, tables)
    assert (list(report_lines(study.report(model))), rounds) == (left["table"], left["rounds"])
