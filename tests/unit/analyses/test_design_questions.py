"""What analysts and data managers are asked before anything is sent, and what their answers rule out."""

import numpy as np
import pandas as pd
import pytest
from studies import schema, tables_of
from studytask import Study

from fabric_fl.analyses.registry import analysis_of, new_study
from fabric_fl.analyses.text.headline import headline
from fabric_fl.analyses.text.plan_text import plan_clauses
from fabric_fl.data import DataSpec, TableError
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.errors import OpenQuestionError
from fabric_fl.tasks.taskfile import TaskFileError, read_task_file

SCHEMA = """columns:
- {name: transplant, kind: yes-no}
- {name: sex, kind: category, levels: [female, male]}
- {name: days, kind: number, low: 0, high: 5000, unit: days}
- {name: relapse, kind: yes-no}
target: relapse
"""
COX = "{kind: cox, time: days, columns: [transplant, sex]}"


def notes(folder, model, plan=""):
    (folder / "schema.yaml").write_text(SCHEMA)
    lines = ["id: a", "trainers: [Org1MSP, Org2MSP, Org3MSP]", "data: schema.yaml", f"model: {model}"]
    (folder / "a.yaml").write_text("\n".join([*lines, *([f"plan: {{question: Why, {plan}}}"] if plan else [])]))
    return [
        note.partition(": ")[2].partition("?")[0].rpartition(": ")[2]
        for note in read_task_file(folder / "a.yaml").notes
    ]


def test_a_task_file_without_answers_runs_with_a_warning_for_each_question(tmp_path):
    competing = "Can anything else end the observation, such as death from another cause"

    assert notes(tmp_path, COX) == ["Were transplant and sex known for everyone on the first day", competing]
    assert notes(tmp_path, COX, "about: transplant, trial: true, design: {competing-events: false}") == [
        "Was sex known for everyone on the first day",
        "Was sex known before randomisation",
    ]
    assert notes(tmp_path, "{kind: logistic}") == ["Was everyone observed for the same length of time"]
    assert notes(tmp_path, COX, "design: {first-day: true, competing-events: true}") == []
    assert notes(tmp_path, "{kind: logistic, columns: [days]}", "design: {same-length: true}") == []


@pytest.mark.parametrize(
    ("model", "plan", "reason"),
    [
        (COX, "about: transplant, design: {first-day: false}", "people who got transplant later had to survive until"),
        ("{kind: logistic}", "design: {same-length: false}", "Ask how soon it occurs"),
        (COX, "design: {firstday: true}", "firstday"),
        ("{kind: numpy-mlp}", "impossible: {sex: male}", "cannot exclude people"),
    ],
)
def test_an_answer_that_rules_the_analysis_out_rejects_the_task_file_at_its_line(tmp_path, model, plan, reason):
    with pytest.raises(TaskFileError, match=f"line 5.*{reason}"):
        notes(tmp_path, model, plan)


def test_a_logistic_regression_does_not_adjust_for_the_time_of_observation():
    terms = DataSpec(schema(SCHEMA))

    assert new_study("logistic", {"organisations": 3}, terms).fields["columns"] == ["transplant", "sex"]


def test_a_column_is_no_time_of_observation_because_the_outcome_has_its_name():
    terms = DataSpec(schema(SCHEMA.replace("relapse", "low_birth_weight").replace("name: days", "name: weight")))

    assert "weight" in new_study("logistic", {"organisations": 3}, terms).fields["columns"]
    assert not list(analysis_of("logistic", {}, terms).questions())


def test_the_plan_of_a_cox_regression_is_not_adjusted_for_the_start_of_a_period():
    start = (
        "- {name: since, kind: number, low: 0, high: 5000, unit: days}\ngroup: {name: patient}\nfrom: since\ntarget:"
    )
    terms = DataSpec(schema(SCHEMA.replace("target:", start)), plan=AnalysisPlan("?", about="transplant"))

    assert analysis_of("cox", {"time": "days"}, terms).planned().endswith("by transplant, adjusted for sex")


def patients(relapse, more=""):
    numbers = np.arange(400)
    sex = np.where(numbers % 4 < 2, "female", "male")
    frame = pd.DataFrame({"transplant": numbers % 2, "sex": sex, "days": numbers, "patient": numbers // 2})
    return tables_of([frame.assign(relapse=relapse(frame) * 1)], schema(SCHEMA + more))[0]


def cox(table, *, design, counts=None):
    plan = AnalysisPlan("?", design={"first-day": True} if design else {})
    return analysis_of("cox", {"time": "days"}, DataSpec(table.schema, counts and {"relapse": counts}, plan=plan))


@pytest.mark.parametrize(
    ("table", "key", "text", "accepted", "rejected"),
    [
        (
            lambda: patients(lambda frame: frame.days % 3 == 0, "group: {name: patient}\n"),
            "several-rows",
            "200 people have several rows. Are these successive periods, or parallel observations, such as two eyes?",
            "parallel",
            "periods",
        ),
        (
            lambda: patients(lambda frame: frame.days < 0),
            "relapse:recorded",
            "Relapse occurred in none of your 400 records. Was it recorded?",
            "yes",
            "no",
        ),
        (
            lambda: patients(lambda frame: (frame.days % 3 == 0) & (frame.sex == "female")),
            "sex:possible",
            "Relapse occurred in none of your 200 records with sex male. Is it possible in them?",
            "yes",
            "no",
        ),
    ],
)
def test_a_data_manager_has_to_answer_unless_the_plan_is_of_an_earlier_version(table, key, text, accepted, rejected):
    table = table()
    analysis = cox(table, design=True)

    (warning,) = cox(table, design=False).check_table(table, {})
    with pytest.raises(OpenQuestionError) as asked:
        analysis.check_table(table, {})
    with pytest.raises(TableError) as refused:
        analysis.check_table(table, {key: rejected})

    assert warning.startswith(f"{text} Answer with --answer {key}=")
    assert (asked.value.message, asked.value.question.key) == (text, key)
    assert refused.value.code == "FL-DATA-DESIGN"
    assert analysis.check_table(table, {key: accepted}) == []


def test_people_in_whom_the_plan_calls_the_outcome_impossible_are_excluded_and_counted(tmp_path, worker):
    numbers = np.arange(720)
    people = pd.DataFrame({"transplant": numbers // 3 % 2, "sex": np.where(numbers < 360, "female", "male"), "days": 1})
    people["relapse"] = ((numbers < 360) & (numbers % 5 == 0)) * 1
    plan = "plan: {question: Why, about: transplant, impossible: {sex: male}}"
    study = Study(tmp_path, worker, f"{{kind: logistic, columns: [transplant, sex]}}\n{plan}", SCHEMA, people)
    task = study.create()
    study.run()
    report = study.report()
    answer = headline(task, report)

    assert report.flow.lines[1:] == (
        ("excluded because the outcome is impossible in their category of sex", "about 360"),
        ("analysed", "360"),
    )
    assert "20 in 100 with transplant, 20 in 100 without transplant" in answer.sentence
    assert answer.cautions[1:] == ("Records with sex male are excluded, because relapse is impossible in them.",)
    assert "records with sex male are excluded, because relapse is impossible in them" in plan_clauses(task)


def test_a_column_with_one_possible_level_is_dropped_with_its_interactions():
    terms = DataSpec(schema(SCHEMA), plan=AnalysisPlan("?", impossible={"sex": ("male",)}))
    options = {"columns": ["transplant", "sex", "transplant:sex"], "reference": {"sex": "male"}}

    assert new_study("logistic", {"organisations": 3, **options}, terms).fields["columns"] == ["transplant"]


def test_an_organisation_is_warned_if_the_outcome_occurred_where_the_plan_calls_it_impossible():
    table = patients(lambda frame: frame.days < 4)
    analysis = analysis_of(
        "cox", {"time": "days"}, DataSpec(table.schema, plan=AnalysisPlan("?", impossible={"sex": ("male",)}))
    )

    (warning,) = analysis.check_table(table, {})

    assert "impossible in people with sex male, but your table has it in 2 such records" in warning


@pytest.mark.parametrize("levels", ["sex: [female, male]", "sex: man", "days: 3", "relapse: yes", "transplant: yes"])
def test_a_plan_that_calls_the_outcome_impossible_in_no_usable_level_is_rejected(tmp_path, levels):
    with pytest.raises(TaskFileError, match="expected some, but not all, levels"):
        notes(tmp_path, COX, f"about: transplant, impossible: {{{levels}}}")


def test_absent_outcome_is_asked_about_only_if_chance_does_not_explain_it():
    table = patients(lambda frame: frame.days < 0)

    (question,) = cox(table, design=True, counts=(0, 1280, 120)).table_questions(table)

    assert question.text == "Relapse occurred in none of your 400 records, but in 12 in 100 elsewhere. Was it recorded?"
    assert not list(cox(table, design=True, counts=(0, 1388, 12)).table_questions(table))  # 0.988^400 is 0.008
