"""An analysis repeated over four quarters on devnet: when it starts, and what its results reveal together."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from click.testing import CliRunner
from living import HOSPITALS, SCHEMA, fewest

from fabric_fl import Participant
from fabric_fl.analyses.counts.creation import count_data
from fabric_fl.cli import main
from fabric_fl.cli.support.session import open_session
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.learning import NumpyTrainer
from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import Consortium
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.taskfile import read_task_file
from hlf.profile import ConnectionProfile

FIRST = (*HOSPITALS,)[:3]


class Hospitals:
    """Four hospitals on a network, each with a table that grows.

    Args:
        folder: For their tables.
        profiles: Their folders, by MSP id.
    """

    def __init__(self, folder: Path, profiles: dict[str, Path]) -> None:
        self.folder, self.profiles = folder, profiles
        self.patients = dict.fromkeys(HOSPITALS, 0)
        self.told: dict[str, list[str]] = {msp_id: [] for msp_id in HOSPITALS}
        self.opened: list[dict[str, dict[tuple[str, int], int]]] = []
        (folder / "schema.yaml").write_text(SCHEMA)
        (folder / "shock.yaml").write_text(
            f"schema: 1\nid: shock\ntrainers: [{', '.join(FIRST)}]\ndata: schema.yaml\nmodel: {{kind: linear}}\n"
        )

    def admit(self, **new: int) -> None:
        """Write down new patients below the others."""
        for msp_id, count in new.items():
            self.patients[msp_id] += count
            age, shock, chance = np.random.default_rng(int(msp_id[3])).random((400, 3))[: self.patients[msp_id]].T
            frame = pd.DataFrame({"patient": [f"P{number}" for number in range(len(age))]})
            frame["days"] = (8 + 6 * age + 8 * (shock < 0.4) + 10 * chance).astype(int)
            frame["age"], frame["shock"] = (30 + 60 * age).astype(int), (shock < 0.4).astype(int)
            frame.to_csv(self.folder / f"{msp_id}.csv", index=False)

    def command(self, *words: str, who: str = "Org1MSP") -> Any:
        return CliRunner().invoke(main, [*words, "--profile", str(self.profiles[who])])

    def take_part(self, task: str, who: tuple[str, ...] = FIRST, until: Callable[[], bool] = lambda: False) -> None:
        """Let them take part until the study has ended, or something has come about."""
        stop, failures = threading.Event(), list[BaseException]()
        participants = [
            Participant.connect(
                self.profiles[msp_id],
                trainer=NumpyTrainer(self.folder / f"{msp_id}.csv"),
                on_wait=self.told[msp_id].append,
            )
            for msp_id in who
        ]

        def run(me: Participant) -> None:
            try:
                me.run(task, stop=stop)
            except BaseException as failure:  # told below, in the test's own thread
                failures.append(failure)

        threads = [threading.Thread(target=run, args=(me,), daemon=True) for me in participants]
        for thread in threads:
            thread.start()
        deadline = time.monotonic() + 300
        while any(thread.is_alive() for thread in threads) and not until() and not failures:
            assert time.monotonic() < deadline, self.told
            time.sleep(0.1)
        stop.set()
        for thread in threads:
            thread.join(timeout=60)
        for me in participants:
            me.close()
        assert not failures, failures

    def ask(self) -> None:
        """Count, and create the first study."""
        draft = read_task_file(self.folder / "shock.yaml")
        with open_session(self.profiles["Org1MSP"]) as session:
            place = (session.ledger, session.store, session.reader, draft)
            assert count_data(*place) is None
            self.take_part("shock", until=lambda: count_data(*place) is not None)
            ready = count_data(*place)
            assert ready is not None
            create_task(session.ledger, session.store, session.msp_id, ready)

    def remember(self, who: tuple[str, ...] = FIRST) -> None:
        """Write down who took part in the newest study with which values, as each hospital's own notes have it."""
        by_column: dict[str, dict[tuple[str, int], int]] = {}
        for msp_id in who:
            newest = DifferencingGuard(ConnectionProfile.load(self.profiles[msp_id]).participant.private).newest("")
            assert newest is not None
            for name, values in newest.read.columns.items():
                part = by_column.setdefault(name, {})
                people = newest.read.patients.tolist()
                part |= {(msp_id, person): value for person, value in zip(people, values.tolist(), strict=True)}
        self.opened.append(by_column)


@pytest.fixture
def hospitals(tmp_path: Path) -> Iterator[Hospitals]:
    home = tmp_path / "network"
    try:
        profiles = lifecycle.up(
            Consortium.default(4).on_free_ports(), home=home, engine="devnet", timeout_s=300
        ).profiles()
        yield Hospitals(tmp_path, dict(zip(HOSPITALS, profiles, strict=True)))
    finally:
        lifecycle.down(home, wipe=True)


@pytest.mark.timeout(1200)
def test_a_quarterly_analysis_never_reveals_a_small_group_by_differencing(hospitals: Hospitals) -> None:
    everybody = (*HOSPITALS,)
    for msp_id, name in HOSPITALS.items():
        assert hospitals.command("participant", "register", name, who=msp_id).exit_code == 0
    hospitals.admit(**dict.fromkeys(HOSPITALS, 60))
    hospitals.ask()
    hospitals.take_part("shock")
    hospitals.remember()
    assert "days: 180 records of 3 organisations" in hospitals.command("results", "shock").output

    # the second quarter: two hospitals have new patients
    hospitals.admit(Org1MSP=12, Org2MSP=11, Org3MSP=4)
    without = hospitals.command("task", "next", "shock", "other", "--without", "North Clinic", "--with", "St. Lukas")
    assert "FL-TASK-SERIES: fewer than 3 of its trainers took part before: begin a new study" in without.output
    assert hospitals.command("task", "next", "shock", "shock-2").exit_code == 0
    hospitals.take_part("shock-2", until=lambda: all("newest table" in "".join(hospitals.told[who]) for who in FIRST))
    waits = (
        "City Hospital (Org1MSP) and St. Anna (Org2MSP) have records of at least ten new people, and a third "
        "organisation is needed. "
        "Until then shock is the newest table."
    )
    assert f"It waits: {waits}" in hospitals.command("task", "show", "shock-2").output
    assert hospitals.told["Org3MSP"][-1] == (
        f"shock-2 waits: {waits} When your table has new ones, stop this program and start it again"
    )
    assert (
        "FL-TASK-SERIES: task shock-2 starts automatically, once three organisations have new patients"
        in hospitals.command("task", "start", "shock-2").output
    )
    assert "there are no totals yet" in hospitals.command("results", "shock-2").output

    # the third quarter: the third one has some, too
    hospitals.admit(Org3MSP=8)
    hospitals.take_part("shock-2")
    hospitals.remember()
    assert "days: 215 records of 3 organisations" in hospitals.command("results", "shock-2").output

    # the fourth quarter: a new hospital
    hospitals.admit(Org1MSP=10, Org2MSP=10, Org3MSP=10)
    assert hospitals.command("task", "next", "shock-2", "shock-3", "--with", "St. Lukas").exit_code == 0
    hospitals.take_part("shock-3", everybody)
    hospitals.remember(everybody)
    assert "days: 305 records of 4 organisations" in hospitals.command("results", "shock-3").output

    for column in hospitals.opened[0]:
        tells = fewest([study[column] for study in hospitals.opened])
        assert tells == (12 + 11 + 12, 3)  # the new patients of the second study
