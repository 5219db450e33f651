"""Analyses of four organisations on devnet and on Fabric commit the digests that are computed from their files."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from fabric_programs import needs_fabric
from release_variants import variants
from studies import lifelines

from fabric_fl import Participant
from fabric_fl.aggregation import ModelBlob, Tensors, digest, encode
from fabric_fl.analyses.counts.creation import count_data
from fabric_fl.analyses.jobs.model_kind import study_of
from fabric_fl.analyses.jobs.trainer import SumsTrainer
from fabric_fl.audit import replay_task
from fabric_fl.cli.support.session import open_session
from fabric_fl.learning import NumpyTrainer, TrainingTask, training_seed
from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import Consortium
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.taskfile import read_task_file
from fl_chaincode.records import Task

ORGANISATIONS = 4
SCHEMA = """
columns:
- {name: week, kind: number, unit: weeks, low: 0, high: 52}
- {name: fin, kind: yes-no}
- {name: age, kind: number, unit: years, low: 15, high: 50}
- {name: prio, kind: number, low: 0, high: 20}
- {name: arrest, kind: yes-no}
target: TARGET
"""
STUDIES = {
    "odds": ("arrest", "{kind: logistic, columns: [fin, age, prio]}", 6),
    "weeks": ("week", "{kind: linear, columns: [fin, age, prio]}", 3),
    "grown": ("arrest", "{kind: trees, trees: 4, columns: [fin, age, prio]}", 8),
}


@pytest.fixture(scope="module", params=["devnet", pytest.param("fabric", marks=needs_fabric)])
def profiles(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Path]]:
    """The organisations' folders on a running network."""
    home = tmp_path_factory.mktemp(request.param)
    try:
        consortium = Consortium.default(ORGANISATIONS).on_free_ports()
        yield lifecycle.up(consortium, home=home, engine=request.param, timeout_s=300).profiles()
    finally:
        lifecycle.down(home, wipe=True)


def keep_key(private: Path, number: int) -> None:
    """Give an organisation the key that hides its digits, so that every engine commits the same ones."""
    (private / "studies").mkdir(parents=True, exist_ok=True)
    (private / "studies" / "key").write_text(f"{number:064x}")


def expected(task: Task, files: list[Path], models: int, folder: Path) -> list[str]:
    """Return the digests that follow from the files: with four organisations every mean is exact."""
    training = TrainingTask.from_spec(task)
    trainers = []
    for number, file in enumerate(files):
        keep_key(folder / str(number), number)
        trainers.append(SumsTrainer(NumpyTrainer(file), folder / str(number)))
    model = ModelBlob(Tensors.in_order([("sums", np.zeros(study_of(training).size, np.float32))]))
    digests = []
    for j in range(1, models + 1):
        seeds = [training_seed(task.id, j, f"Org{number + 1}MSP") for number in range(len(files))]
        deltas = [trainer.train(training, model, seed).delta for trainer, seed in zip(trainers, seeds, strict=True)]
        (name,) = model.tensors.names
        mean: Any = sum(np.asarray(delta[name], np.float64) for delta in deltas) / len(deltas)
        model = ModelBlob(Tensors({name: (model.tensors[name] - mean).astype(np.float32)}))
        digests.append(digest(encode(model)))
    return digests


@pytest.mark.parametrize("name", variants(STUDIES, in_ci=["odds"]))
@pytest.mark.filterwarnings("ignore")  # of the program that brings the records
def test_an_analysis_commits_the_digests_computed_directly_from_the_files(
    profiles: list[Path], name: str, tmp_path: Path
) -> None:
    target, model, models = STUDIES[name]
    people = lifelines.datasets.load_rossi()
    files = [tmp_path / f"{number}.csv" for number in range(ORGANISATIONS)]
    for number, file in enumerate(files):
        people[people.index % ORGANISATIONS == number].to_csv(file, index=False)
    (tmp_path / "schema.yaml").write_text(SCHEMA.replace("TARGET", target))
    members = ", ".join(f"Org{number + 1}MSP" for number in range(ORGANISATIONS))
    lines = ["schema: 1", f"id: {name}", f"trainers: [{members}]", "data: schema.yaml", f"model: {model}"]
    (tmp_path / "task.yaml").write_text("\n".join(lines))

    participants = []
    for number, (folder, file) in enumerate(zip(profiles, files, strict=True)):
        me = Participant.connect(folder, trainer=NumpyTrainer(file))
        me.register(f"Site {number + 1}")
        keep_key(me._member.private, number)
        participants.append(me)
    threads = [threading.Thread(target=me.run, args=(name,), daemon=True) for me in participants]
    draft = read_task_file(tmp_path / "task.yaml")
    with open_session(profiles[0]) as session:
        count_data(session.ledger, session.store, session.reader, draft)
        for thread in threads:
            thread.start()
        deadline = time.monotonic() + 120
        while (ready := count_data(session.ledger, session.store, session.reader, draft)) is None:
            assert time.monotonic() < deadline
            time.sleep(0.5)
        task = create_task(session.ledger, session.store, session.msp_id, ready)
        for thread in threads:
            thread.join(timeout=240)
        committed = [session.ledger.model(name, j).digest for j in range(1, session.ledger.latest_model(name).j + 1)]
        replayed = replay_task(session.ledger, session.reader, name, tmp_path / "replay")
    for me in participants:
        me.close()
    assert len(committed) >= models  # the stop rule ends a task one or two models later
    assert committed == expected(task, files, len(committed), tmp_path / "memory")
    assert replayed.identical
