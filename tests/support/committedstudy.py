"""A study that has ended, on a ledger in memory: the model's numbers are real, the rounds before it are left out."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd
from specifications import specification
from studies import counted, run, schema, tables_of, told_in_threes

from fabric_fl.aggregation import ModelBlob, Tensors, encode
from fabric_fl.analyses.registry import new_study
from fabric_fl.blobs import BlobStore
from fabric_fl.data.analysis_plan import AnalysisPlan
from fl_chaincode.caller import ROLES, ROLES_ATTRIBUTE, Caller
from fl_chaincode.memory import MemoryLedger
from fl_chaincode.records import FINISHED, Head, Model, Task

SCHEMA = """\
columns:
- {name: age, kind: number, unit: years, low: 18, high: 100}
- {name: days, kind: number, low: 0, high: 1000}
- {name: stage, kind: category, levels: [I, II, III]}
- {name: diabetes, kind: yes-no}
target: diabetes
"""


def patients(seed: int, count: int = 300) -> pd.DataFrame:
    """Return people who have diabetes the more often, and the earlier, the older they are and the later the stage."""
    numbers = np.random.default_rng(seed)
    age, stage = numbers.integers(20, 90, count), numbers.integers(0, 3, count)
    ill = numbers.random(count) < 1 / (1 + np.exp(-(age - 65) / 10 - 0.6 * stage))
    days = 950 - 8 * age - 50 * stage + numbers.integers(0, 60, count)
    return pd.DataFrame({"age": age, "days": days, "stage": np.array(["I", "II", "III"])[stage], "diabetes": ill * 1})


def study(
    kind: str, first: bool = False, text: str = SCHEMA, about: str = "", **fields: Any
) -> tuple[Any, npt.NDArray[np.float32]]:
    """Return a study of three organisations and its last model.

    Args:
        kind: Of the study.
        first: Whether it is computed as its first tasks were.
        text: The schema.
        about: The column in question.
        fields: The study's options.
    """
    tables = tables_of([patients(site) for site in range(3)], schema(text))
    terms = counted(tables) if first or kind == "trees" else told_in_threes(tables)
    terms = replace(terms, plan=AnalysisPlan("What differs?", about=about)) if about else terms
    if first:
        from fabric_fl.analyses.registry import study_class

        made: Any = study_class(kind, first=True)(kind, {"organisations": 3, **fields}, terms)
    else:
        made = new_study(kind, {"organisations": 3, **fields}, terms)
    last: list[bool] = []

    def stop(model: Any) -> bool:
        last.append(made.evaluate(model).get("step", 1.0) <= 1e-5)
        return any(last[:-1])

    return made, run(made, tables, stop)[0]


def commit(ledger: MemoryLedger, store: BlobStore, name: str, made: Any, numbers: npt.NDArray[np.float32]) -> Task:
    """Write a finished task with this model into the ledger's state, and the model into a store."""
    blob = encode(ModelBlob(Tensors.in_order([("sums", numbers)])))
    digest, sponsor = store.put(blob).digest, ledger.consortium[0]
    spec = specification(id=name, data=made.terms.to_text())
    spec["model"] |= {"kind": made.kind, "architecture": made.architecture, "loss": "none", "size": len(blob)}
    who = Caller(sponsor, "user", "client", {ROLES_ATTRIBUTE: ",".join(ROLES)})
    created = ledger.endorse(who, "tasks:Create", json.dumps(spec))
    ledger.commit(created)
    task = Task.from_json(json.loads(created.outcome.payload))
    state = ledger.state()
    head = Head.decode(state.get(Head.key_of(name)) or b"")
    first = Model.decode(state.get(Model.key_of(name, 0)) or b"")
    planted = ledger.endorse(who, "consortium:Read")
    model = replace(first, j=1, round=1, base=first.digest, digest=digest, attested_by=(sponsor,))
    for record in (replace(head, status=FINISHED, j=1, model=digest), model):
        planted.state.put(record.key, record.encode())
    ledger.commit(planted)
    return task
