"""What organisations send holds no record: neither their stores nor the ledger has one."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from organisations import ORGANISATIONS, Consortium

from fabric_fl import Participant
from fabric_fl.data import DataSpec, read_table
from fabric_fl.jobs.privacy_budget import SpentFile
from fabric_fl.learning import NumpyTrainer
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.resolve import resolve
from fabric_fl.tasks.taskfile import read_task_file

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 120, usual: [40, 80]}
- {name: weight, kind: number, low: 0, high: 200, usual: [60, 90]}
- {name: ill, kind: yes-no}
target: ill
group: {name: patient}
"""
TASK = f"id: task-1\ndata: schema.yaml\nrounds: 2\ntrainers: [{', '.join(ORGANISATIONS)}]\n"


def patients(seed: int) -> pd.DataFrame:
    """Return sixty people, with a column that the schema does not name."""
    random = np.random.default_rng(seed)
    age, weight = random.uniform(20, 100, 60).round(5), random.uniform(40, 120, 60).round(5)
    names = [f"K-{seed}{number:05}" for number in range(60)]
    remarks = [f"remark on {name}" for name in names]
    ill = np.where(age + weight > 140, "yes", "no")
    return pd.DataFrame({"patient": names, "age": age, "weight": weight, "remark": remarks, "ill": ill})


def traces(table: pd.DataFrame, terms: DataSpec) -> set[bytes]:
    """Return what would give a record away: its texts, its numbers as text and in bytes, and as a model reads it."""
    texts = {str(cell).encode() for name in ("patient", "age", "weight", "remark") for cell in table[name]}
    numbers = {np.float64(cell).tobytes() for name in ("age", "weight") for cell in table[name]}
    inputs = np.asarray(terms.inputs(read_table(table, terms.schema)), np.float32)
    return texts | numbers | {row.tobytes() for row in inputs}


@pytest.mark.parametrize("masking", ["", "masking: {groups: 1}\n"], ids=["plain", "masked"])
def test_no_record_is_in_what_organisations_send(masking: str, consortium: Consortium, tmp_path: Path) -> None:
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    (tmp_path / "task.yaml").write_text(TASK + masking)
    sponsor = consortium.ledgers["Org1MSP"]
    sponsor.init_consortium()
    for msp_id, ledger in consortium.ledgers.items():
        ledger.register(msp_id)
    draft = resolve(sponsor, read_task_file(tmp_path / "task.yaml"))
    task = create_task(sponsor, consortium.stores["Org1MSP"], "Org1MSP", draft)
    tables = [patients(seed) for seed in (1, 2, 3)]
    consortium.run(
        [
            Participant(
                msp_id,
                consortium.ledgers[msp_id],
                private=consortium.folder / msp_id / "private",
                store=consortium.stores[msp_id],
                others=dict(consortium.stores),
                trainer=NumpyTrainer(table, holdout=0.2),
                worker=consortium._worker,
                spent=SpentFile(consortium.folder / msp_id / "spent.json", consortium.folder / msp_id / "private"),
            )
            for msp_id, table in zip(ORGANISATIONS, tables, strict=True)
        ]
    )
    assert sponsor.latest_model("task-1").j == 2
    history = consortium.chain._chain._history
    sent = [value or b"" for versions in history.values() for _, value in versions]
    stored = [file.read_bytes() for file in consortium.folder.glob("*/store/**/*") if file.is_file()]
    assert min(len(sent), len(stored)) > 6  # each organisation's update in each round, at least
    sent += stored
    assert task.data is not None
    everything, terms = b"\n".join(sent), DataSpec.from_text(task.data)
    assert [trace for table in tables for trace in traces(table, terms) if trace in everything] == []
