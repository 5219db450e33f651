"""Everyone is analysed or excluded for one reason, the published numbers add up, and none is small."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from studies import run, schema, tables_of, told_in_threes

from fabric_fl.analyses.jobs.model_kind import requested_study
from fabric_fl.analyses.registry import analysis_of, new_study
from fabric_fl.analyses.report import Report
from fabric_fl.cli.results import as_json
from fabric_fl.data.participant_flow import MISSING, NOT_RECORDED, PROTECTED, Exclusion, Flow, OwnFlow
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.web import tables

SCHEMA = """
columns:
- {name: days, kind: number, low: 0, high: 999}
- {name: age, kind: number, low: 0, high: 120}
- {name: smoker, kind: yes-no}
- {name: ill, kind: yes-no}
target: ill
"""


def people(count, seed=0):
    rng = np.random.default_rng(seed)
    highest = {"days": 900, "age": 99, "smoker": 2, "ill": 2}
    return pd.DataFrame({name: rng.integers(0, high, count).astype(float) for name, high in highest.items()})


def test_a_patient_with_several_records_has_one_reason():
    frame = people(8).assign(patient=[*"aabbccde"], ill=[0, 0, 1, 0, 1, 0, 0, 0])
    frame.loc[[1, 2, 3, 4], "age"] = frame.loc[[3, 6], "smoker"] = np.nan
    (table,) = tables_of([frame], schema(SCHEMA + "group: {name: patient}"))

    flow = OwnFlow.of(table, np.isin(range(8), [0, 7]), {name: ~table.given(name) for name in ("age", "smoker")})

    assert (flow.available, flow.analysed, flow.excluded_with_outcome) == (5, 2, 2)
    assert [each for each in flow.exclusions if each.people] == [
        Exclusion(MISSING, 1, "age"),  # b, who also lacks smoker
        Exclusion(MISSING, 1, "smoker"),  # d
        Exclusion(PROTECTED, 1),  # c, who has a complete record
    ]


@pytest.mark.parametrize(("missing", "protected"), [(0, 0), (1, 0), (3, 4), (3, 7), (11, 2), (20, 10)])
def test_published_exclusion_counts_are_unbiased_and_never_from_one_to_eight(missing, protected):
    own = OwnFlow(50, 50, (Exclusion(MISSING, missing, "age"), Exclusion(PROTECTED, protected)), min(missing, 2))
    published = np.array([own.totals(keyed_uniform(key.to_bytes(2))) for key in range(1000)])

    assert not ((published > 0) & (published < 9)).any()
    assert published[:, 3:].sum(axis=1).mean() == pytest.approx(missing + protected, abs=0.5)
    assert own.totals(keyed_uniform(b"key")) == own.totals(keyed_uniform(b"key"))


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("logistic", {}),
        ("cox", {"time": "days"}),
        ("survival", {"time": "days", "by": "smoker"}),
        ("survival", {"time": "days", "by": "smoker", "step": 100}),
        ("summary", {"by": "ill"}),
        ("trees", {"trees": 1}),
    ],
)
def test_each_kind_of_analysis_says_who_was_excluded(kind, options):
    frames = [people(120, 1), people(120, 2), people(120, 3), people(12, 4)]
    frames[0].loc[:29, "ill"] = frames[3].loc[:5, "ill"] = np.nan
    tables = tables_of(frames, schema(SCHEMA))
    study = requested_study(kind, options, told_in_threes(tables), 4)

    report = study.report(run(study, tables)[0])

    assert [*report.flow] == [
        ("records of 4 organisations", 372),
        ("excluded because their organisation had too few complete records", 12),
        ("excluded because ill was missing", 30),
        ("analysed", 330),
    ]
    assert report.flow.sentence in " ".join([report.title, *report.notes])
    assert "330 of about 372 records of 4 organisations" in " ".join([report.title, *report.notes])


def test_an_analysis_by_an_earlier_version_does_not_claim_that_nobody_was_excluded():
    tables = tables_of([people(60, seed) for seed in range(3)], schema(SCHEMA))
    study = new_study("summary", {"organisations": 3, "v": 2}, told_in_threes(tables))

    report = study.report(run(study, tables)[0])

    assert report.title == f"180 records of 3 organisations. {NOT_RECORDED}"
    assert report.flow.to_json()["available"] is None


def test_many_exclusions_are_a_limitation_of_the_result():
    flow = Flow(876, 876, 3, (Exclusion(MISSING, 124, "age"),), excluded_with_outcome=31)

    assert flow.limitation("death") == (
        "About 124 of 1,000 people were excluded; death occurred in about 31 of them. If they differ from the others, "
        "this result may be wrong."
    )
    assert replace(flow, analysed=2400).limitation("death") == ""


def test_the_flow_of_a_report_is_a_sequence_of_labels_and_numbers_as_in_released_versions():
    flow = Flow(876, 876, 3, (Exclusion(MISSING, 124, "age"),))

    assert (len(flow), flow[0][1], flow[1][1], flow[-1]) == (3, 1000, 124, ("analysed", 876))
    assert len(Flow.not_recorded(876, 3)) == 1
    assert Report("Title", (), (), ()).flow == ()


def test_the_paper_prints_the_plain_flow_of_another_package():
    report = Report("Title", (), (), (), flow=[("all", 1200), ("analysed", 900)])

    assert [table.rows for table in tables.people_tables(report)] == [[("all", "1,200"), ("analysed", "900")]]
    assert "flow" not in as_json(report)


@pytest.mark.parametrize(
    ("group", "noun"), [("", "records"), ("customer_id", "people"), ("engine_id", "machines"), ("week", "groups")]
)
def test_a_regression_says_what_it_counts_and_which_rows_must_be_independent(group, noun):
    frames = [people(60, seed).assign(**{group or "row": range(60)}) for seed in range(3)]
    tables = tables_of(frames, schema(SCHEMA + (group and f"group: {{name: {group}}}")))
    study = requested_study("logistic", {}, told_in_threes(tables), 3)
    report = study.report(run(study, tables)[0])

    assert report.title.endswith(f"excluded ten or more {noun}.")
    limits = " ".join(analysis_of("logistic", study.fields, study.terms).limits(report))
    assert f"assume independent rows{group and f', except for those with the same “{group}”'}." in limits
