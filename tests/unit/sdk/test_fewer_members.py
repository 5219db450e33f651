"""After a task of four members, three start a new one without the fourth, of which nothing shows."""

import numpy as np
import pandas as pd
import pytest
from separate_jobs import NAMES, separate_jobs, table

from fabric_fl.analyses.counts.creation import count_for_replacement
from fabric_fl.analyses.counts.task import as_sent, totals_of
from fabric_fl.data import DataSpec
from fabric_fl.disclosure.sums.masked_weights import MaskedTasks
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger.taskgroup import Question
from fabric_fl.tasks.taskfile import read_task_file

THREE = NAMES[:3]
COLUMNS = {
    "age": "{name: age, kind: number, low: 0, high: 120, decimals: 1}",
    "debt": "{name: debt, kind: number, low: 0, high: 100, decimals: 1}",
    "rent": "{name: rent, kind: number, low: 0, high: 100, decimals: 1}",
    "late": "{name: late, kind: yes-no}",
    "moved": "{name: moved, kind: yes-no}",
}
BUILT_IN = {name: {"model": None, "fit": None} for name in NAMES}


def customers(seed, columns):
    random = np.random.default_rng(seed)
    numbers = {name: random.normal(45, 6, 120).round(1) for name in ("age", "debt", "rent")}
    return pd.DataFrame(numbers | {name: random.choice(["yes", "no"], 120) for name in ("late", "moved")})[columns]


@pytest.fixture
def jobs(tmp_path):
    with separate_jobs(tmp_path) as started:
        yield started


@pytest.fixture
def train(jobs, tmp_path):
    """Trains a task on these columns, of which the last is predicted. Returns its data specification."""

    def run(task, members, *columns, **fields):
        schema = tmp_path / f"{task}.yaml"
        schema.write_text(f"columns: [{', '.join(map(COLUMNS.get, columns))}]\ntarget: {columns[-1]}\n")
        fields |= {"data": schema, "rounds": 1, "trainers": members, "validators": members}
        jobs.creator.create_task(task, {"kind": "numpy-mlp"}, **fields)
        assert jobs.run(task, {name: customers(NAMES.index(name), list(columns)) for name in members}, **BUILT_IN) == {}
        assert jobs.creator.create_task(task, {"kind": "numpy-mlp"}, **fields) == jobs.ledger.task(task)
        assert jobs.ledger.head(task).j == 1
        return DataSpec.from_text(jobs.ledger.task(task).data)

    return run


@pytest.mark.parametrize("masking", [True, False])
def test_the_same_columns_are_scaled_by_the_earlier_counts_and_get_other_weights(jobs, train, masking):
    first = train("four", NAMES, "age", "debt", "late")
    second = train("three", THREE, "age", "debt", "late", masking=masking)

    assert (Question(jobs.ledger, "three").counts, second.counted, second.counts) == (None, "four-data", first.counts)
    assert jobs.ledger.task("three").model.initial != jobs.ledger.task("four").model.initial


def test_another_outcome_borrows_the_counts_of_the_numbers_and_other_numbers_are_counted_alone(jobs, train):
    first = train("four", NAMES, "age", "debt", "late")

    borrowed = train("moving", THREE, "age", "moved")
    assert (borrowed.counts["age"], any(borrowed.counts["moved"])) == (first.counts["age"], False)

    other = train("renting", THREE, "age", "rent", "moved")
    published = totals_of(jobs.creator.model("renting-data", 1), 3, other.schema)
    assert [sum(published[name]) for name in ("age", "rent")] == [0, 360]
    assert other.scaling["age"] == ("60", "30")
    assert float(other.scaling["rent"][0]) == pytest.approx(45, abs=1.5)
    assert MaskedTasks(jobs.ledger).exposed(jobs.ledger.task("renting-data")) == ()


def test_a_task_with_borrowed_counts_keeps_them_when_it_is_replaced(jobs, train, tmp_path):
    train("four", NAMES, "age", "debt", "late")
    borrowed = train("moving", THREE, "age", "moved")
    (file := tmp_path / "task.yaml").write_text(
        "{id: moving, model: {kind: numpy-mlp}, data: moving.yaml, rounds: 2, trainers: [Org1MSP, Org2MSP, Org3MSP]}"
    )

    ready = count_for_replacement(jobs.ledger, None, jobs.creator._member.reader, read_task_file(file))

    assert DataSpec.from_text(ready.spec["data"]) == borrowed


def test_a_column_that_the_comparison_takes_for_left_out_is_not_sent_under_another_spelling():
    assert as_sent({"age": (0, 7), "rent": (0, 9)}, '{"without": ["AGE"]}') == {"age": (0, 0), "rent": (0, 9)}


def test_the_same_members_still_start_from_the_default_weights(jobs, train):
    train("first", THREE, "age", "late")
    assert train("second", THREE, "age", "late").counted == "second-data"
    assert jobs.ledger.task("second").model.initial == jobs.ledger.task("first").model.initial


def test_a_network_from_python_keeps_its_weights_and_another_seed_needs_no_consent(jobs):
    def create(task, members, **seed):
        model = describe_mlp([3, 1], "mean_squared_error", **seed)
        return jobs.create(task, model, trainers=members, validators=members).model.initial

    first = create("four", NAMES)
    assert jobs.run("four", **BUILT_IN) == {}

    assert create("three", THREE, seed=1) != first
    assert jobs.run("three", jobs.only(*THREE), **BUILT_IN) == {}
    assert create("same", THREE) == first
    assert jobs.said("other initial weights")


def test_from_the_users_own_first_model_the_jobs_decide_by_their_records(jobs):
    jobs.train("four")
    jobs.create("same", trainers=THREE, validators=THREE)
    assert jobs.said("task next --restart")
    assert {error.code for error in jobs.run("same", jobs.only(*THREE)).values()} == {"FL-MASK-SHOWN"}
    assert jobs.ledger.updates("same", 1) == ()

    jobs.train("grown", {name: table(seed, 200) for seed, name in enumerate(THREE)})
