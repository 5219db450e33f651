"""A linked analysis (vertical federated learning), on devnet and on a real Fabric network."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from crossed_task import NAMES, PARTS, TASK, joined, people, write_files
from fabric_programs import needs_fabric

from fabric_fl import CommittedModel, Participant
from fabric_fl.audit import replay_task
from fabric_fl.cli.support.session import open_session
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.learning import NoData, NumpyTrainer, TrainingTask
from fabric_fl.learning.registry import part_of
from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import Consortium
from fabric_fl.tasks.resolve import resolve

PEOPLE = 1100


@pytest.fixture(params=["devnet", pytest.param("fabric", marks=needs_fabric)])
def profiles(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[dict[str, Path]]:
    """The organisations' folders on a running network, by name."""
    home = tmp_path / "network"
    try:
        consortium = Consortium.default(len(NAMES)).on_free_ports()
        folders = lifecycle.up(consortium, home=home, engine=request.param, timeout_s=300).profiles()
        yield dict(zip(NAMES.values(), folders, strict=True))
    finally:
        lifecycle.down(home, wipe=True)


class KilledError(BaseException):
    """What ends a process at once."""


def test_a_restarted_linked_analysis_matches_the_joined_table_and_replays(
    profiles: dict[str, Path], tmp_path: Path
) -> None:
    columns = people(PEOPLE)
    write_files(tmp_path, columns, PEOPLE)
    for name, profile in profiles.items():
        with open_session(profile) as session:
            session.ledger.register(name)
    with open_session(profiles["Bank"]) as session:
        task = create_task(
            session.ledger,
            session.store,
            session.msp_id,
            resolve(session.ledger, read_task_file(tmp_path / "task.yaml")),
        )
    ended: dict[str, CommittedModel] = {}
    restarts: list[str] = []

    def taking_part(name: str) -> None:
        def leave(step: str, _task: str, _round: int) -> None:
            if name == "Telecom" and not restarts and "people in common" in step:
                restarts.append(step)
                raise KilledError

        while name not in ended:
            trainer = NumpyTrainer(tmp_path / f"{name}.csv") if name in PARTS else NoData()
            with Participant.connect(profiles[name], trainer=trainer, on_step=leave) as me:
                try:
                    ended[name] = me.run(TASK)
                except KilledError:
                    continue

    threads = [threading.Thread(target=taking_part, args=(name,), daemon=True) for name in profiles]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(timeout=400)

    assert len({model.digest for model in ended.values()}) == 1
    assert ended.keys() == profiles.keys()
    assert restarts
    report = part_of(task.model.kind, "results")(TrainingTask.from_spec(task), ended["Bank"].weights)
    coefficients, errors = joined(columns, PEOPLE)
    for record, value, error in zip(report.records, coefficients, errors, strict=True):
        assert abs(record["coefficient"] - value) < 0.001 * error
    with open_session(profiles["University"]) as session:
        assert replay_task(session.ledger, session.reader, TASK, tmp_path / "replay").identical
