"""The records that an organisation contributes to a linked analysis."""

from __future__ import annotations

import dataclasses

import pytest
from crossed_task import PARTS, people, write_files

from fabric_fl.analyses.jobs.linked_trainer import LinkedTrainer
from fabric_fl.learning import DataError, NoData, NumpyTrainer, TrainingTask
from fabric_fl.tasks.taskfile import read_task_file

PEOPLE = 1100


@pytest.fixture
def task(tmp_path):
    write_files(tmp_path, people(PEOPLE), PEOPLE)
    for name in PARTS:
        part = tmp_path / f"{name}.yaml"
        part.write_text(part.read_text().replace(f"records: {PEOPLE}", f"records: {2 * PEOPLE}"))
    draft = read_task_file(tmp_path / "task.yaml")
    architecture = draft.spec["model"]["architecture"]
    return TrainingTask(
        "crossed-logistic", architecture, "none", "sgd", "1", 1, 1, 1, data=draft.spec["data"], id="joint"
    )


def brought(folder, task, name="Insurer"):
    return LinkedTrainer(NumpyTrainer(folder / f"{name}.csv"), folder / "private").holder_input(task, name)


def with_rows(folder, count):
    file = folder / "Insurer.csv"
    text = file.read_text()
    start = 9000 + text.count("\n")
    file.write_text(text + "".join(f"{start + row},New{row},01.01.1990,{30 + row},yes\n" for row in range(count)))


def test_a_few_new_people_wait_so_that_the_difference_of_two_studies_does_not_show_them(task, tmp_path):
    first = brought(tmp_path, task)
    with_rows(tmp_path, 3)
    second = brought(tmp_path, dataclasses.replace(task, id="again"))
    with_rows(tmp_path, 9)
    third = brought(tmp_path, dataclasses.replace(task, id="once more"))

    assert len(first.keys) == len(second.keys)
    assert len(third.keys) == len(first.keys) + 12


def test_records_that_cannot_be_linked_are_reported_as_excluded(task, tmp_path, caplog):
    file = tmp_path / "Insurer.csv"
    file.write_text(file.read_text() + "9001,Twice,01.01.1990,30,yes\n" * 2 + ",,,30,yes\n")

    brought(tmp_path, task)

    assert "3 of 1075 records are excluded" in caplog.text


def test_linked_task_rejects_a_table_that_changed_after_it_began(task, tmp_path):
    first = brought(tmp_path, task)
    assert brought(tmp_path, task).columns.tolist() == first.columns.tolist()
    file = tmp_path / "Insurer.csv"
    file.write_text(file.read_text().replace("yes", "no", 1))
    with pytest.raises(DataError) as caught:
        brought(tmp_path, task)
    assert caught.value.code == "FL-DATA-CHANGED"


def test_only_parties_that_provide_columns_need_a_table(task, tmp_path):
    trainer = LinkedTrainer(NoData(), tmp_path / "private")

    assert trainer.holder_input(task, "University") is None
    with pytest.raises(DataError, match="Telecom provides home for joint, but no table was given"):
        trainer.holder_input(task, "Telecom")
    assert set(PARTS) == {"Bank", "Insurer", "Telecom"}
