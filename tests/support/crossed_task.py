"""A bank, an insurer, a telecom operator and a university on one ledger in memory, with tables of the same people."""

from __future__ import annotations

import csv
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import numpy as np
from studies import statsmodels

from fabric_fl import CommittedModel, Participant
from fabric_fl.aggregation import AggregationWorker
from fabric_fl.blobs import BlobStore
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.learning import NoData, NumpyTrainer
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.tasks.resolve import resolve

NAMES = {"Org1MSP": "Bank", "Org2MSP": "Insurer", "Org3MSP": "Telecom", "Org4MSP": "University"}
TASK = "joint"
PARTS = {
    "Bank": """
- {name: income, kind: number, unit: EUR, low: 0, high: 100000, cuts: [1500, 3000]}
- {name: default, kind: yes-no}
target: default
""",
    "Insurer": "\n- {name: claims, kind: yes-no}\n- {name: age, kind: number, low: 0, high: 120, cuts: [40, 60]}\n",
    "Telecom": "\n- {name: home, kind: category, levels: [village, town, city]}\n",
}
TASK_FILE = """
id: joint
trainers: [Bank, Insurer, Telecom, University]
data: [Bank.yaml, Insurer.yaml, Telecom.yaml]
link:
  words: {insured: number, family: name, born: date}
  by: [[insured], [family, born]]
model: {kind: logistic}
patience_s: 2
"""


def people(count: int, seed: int = 0) -> dict[str, Any]:
    """Return columns of people who are all alike but for chance."""
    random = np.random.default_rng(seed)
    income, age = np.exp(random.normal(7.7, 0.5, count)).round(), random.integers(18, 90, count)
    claims, home = random.random(count) < 0.3, random.choice(["village", "town", "city"], count)
    odds = -0.8 + 0.02 * (age - 50) - 0.0003 * (income - 2200) + 0.6 * claims + 0.4 * (home == "city")
    default = random.random(count) < 1 / (1 + np.exp(-odds))
    return {"income": income, "age": age, "claims": claims, "home": home, "default": default}


def write_files(folder: Path, columns: Mapping[str, Any], count: int) -> None:
    """Write tables that lack some people, each with its own spelling, and the sponsor's files."""
    words = {"claims": ("yes", "no"), "default": ("ja", "nein")}
    for number, (name, part) in enumerate(PARTS.items()):
        own = [column for column in columns if f"name: {column}," in part]
        with (folder / f"{name}.csv").open("w", newline="") as file:
            rows = csv.writer(file)
            rows.writerow(["Nr", "Surname", "Born", *own])
            for person in range(count):
                if person % 40 == number:  # whom this table lacks
                    continue
                insured = "" if person % 10 == number else f"{'0' * number}{person + 1}"
                born = f"{person % 28 + 1:02d}.{person % 12 + 1:02d}.{1950 + person % 50}"
                values = [columns[column][person] for column in own]
                cells = [
                    words[column][not value] if column in words else value
                    for column, value in zip(own, values, strict=True)
                ]
                rows.writerow([insured, f"{'Mü' if number else 'MUE'}ller{person}", born, *cells])
        people_ = "people: {insured: Nr, family: Surname, born: Born}"
        (folder / f"{name}.yaml").write_text(f"from: {name}\nrecords: {count}\n{people_}\ncolumns:{part}")
    (folder / "task.yaml").write_text(TASK_FILE)


def common(count: int) -> list[int]:
    """Return who is in all tables: everybody, but for those whom one lacks."""
    return [person for person in range(count) if person % 40 > 2]


def joined(columns: Mapping[str, Any], count: int) -> tuple[Any, Any]:
    """Return the coefficients of the joined table and their standard errors, as another program finds them."""
    everywhere = common(count)
    income, age, claims, home, default = (
        columns[name][everywhere] for name in ("income", "age", "claims", "home", "default")
    )
    values = [np.ones(len(everywhere)), (income >= 1500) & (income < 3000), income >= 3000, claims]
    values += [(age >= 40) & (age < 60), age >= 60, home == "town", home == "city"]
    fitted = statsmodels.Logit(default * 1.0, np.stack(values, axis=1).astype(float)).fit(disp=0)
    return fitted.params, fitted.bse


class Four:
    """The four and their folders.

    Attributes:
        told: What each was told, by MSP id.
        steps: What each has done.
        ended: What `run` returned or raised.
    """

    def __init__(self, folder: Path, worker: AggregationWorker, count: int = 1100, **changes: Any) -> None:
        self.folder, self._worker = folder, worker
        self.columns = people(count) | changes
        self.chain = MemoryLedger(tuple(NAMES))
        self.ledgers = {msp_id: self.chain.client(msp_id) for msp_id in NAMES}
        self.stores = {msp_id: BlobStore(folder / msp_id / "store") for msp_id in NAMES}
        self.told: dict[str, list[str]] = {msp_id: [] for msp_id in NAMES}
        self.steps: dict[str, list[str]] = {msp_id: [] for msp_id in NAMES}
        self.stop = threading.Event()
        self.ended: dict[str, CommittedModel | BaseException] = {}
        folder.mkdir(exist_ok=True)
        write_files(folder, self.columns, count)
        self.ledgers["Org1MSP"].init_consortium()
        for msp_id, ledger in self.ledgers.items():
            ledger.register(NAMES[msp_id])
        draft = resolve(self.ledgers["Org1MSP"], read_task_file(folder / "task.yaml"))
        self.task = create_task(self.ledgers["Org1MSP"], self.stores["Org1MSP"], "Org1MSP", draft)

    def participant(self, msp_id: str, on_step: Callable[[str], None] | None = None) -> Participant:
        table = self.folder / f"{NAMES[msp_id]}.csv"

        def note(step: str, _task: str, _round: int) -> None:
            self.steps[msp_id].append(step)
            if on_step is not None:
                on_step(step)

        return Participant(
            msp_id,
            self.ledgers[msp_id],
            private=self.folder / msp_id / "private",
            store=self.stores[msp_id],
            others=dict(self.stores),
            trainer=NumpyTrainer(table) if table.exists() else NoData(),
            on_step=note,
            on_wait=self.told[msp_id].append,
            worker=self._worker,
        )

    def start(self, *members: str, on_step: Callable[[str], None] | None = None) -> list[threading.Thread]:
        """Let some take part, each in a thread; all unless they are named."""

        def run(msp_id: str) -> None:
            me = self.participant(msp_id, on_step)
            try:
                self.ended[msp_id] = me.run(TASK, stop=self.stop)
            except BaseException as error:
                self.ended[msp_id] = error
            finally:
                me.close()

        threads = [threading.Thread(target=run, args=(msp_id,), daemon=True) for msp_id in members or NAMES]
        for thread in threads:
            thread.start()
        return threads

    def run(self) -> list[CommittedModel]:
        """Let all take part to the end; where one fails, the others have some seconds to end, too."""
        threads = self.start()
        self.finish(threads)
        for ended in self.ended.values():
            if isinstance(ended, BaseException):
                raise ended
        assert self.ended.keys() == NAMES.keys()
        return [ended for ended in self.ended.values() if isinstance(ended, CommittedModel)]

    def finish(self, threads: list[threading.Thread], seconds: float = 100) -> None:
        """Wait until all have ended; where one has failed, the others read why, which a busy machine delays."""
        deadline = time.monotonic() + seconds
        while any(thread.is_alive() for thread in threads) and time.monotonic() < deadline:
            time.sleep(0.05)
            if any(isinstance(ended, BaseException) for ended in list(self.ended.values())):
                deadline = min(deadline, time.monotonic() + 60)
        self.stop.set()
        for thread in threads:
            thread.join(timeout=20)
