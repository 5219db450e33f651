"""Each field of a task needs two decisions: whether a continuing task inherits it, and whether people are shown it."""

from dataclasses import fields
from types import SimpleNamespace
from typing import Any, NamedTuple

import numpy as np
import pytest

from fabric_fl import weights_of
from fabric_fl.aggregation import decode_model
from fabric_fl.data import DataSpec
from fabric_fl.data.schemafile import schema_of
from fabric_fl.learning import describe_mlp
from fabric_fl.models import CommittedModel
from fabric_fl.reporting.task_text import sentences
from fabric_fl.tasks.arguments import draft_of
from fabric_fl.tasks.continuation import next_task
from fl_chaincode.records import Task
from hlf.osutil.strictyaml import loads

TRAINERS = [f"Org{number}MSP" for number in range(1, 6)]
USUAL = draft_of(
    describe_mlp([2, 1]), {"id": "first", "trainers": TRAINERS, "guard": False, "masking": False, "min_updates": 5}
)
RECORD = Task.from_json(USUAL.spec | {"sponsor": "Org1MSP", "budget": 100}).to_json() | {"sending": None, "start": None}
GUARD = draft_of(describe_mlp([2, 1]), {"id": "first", "trainers": TRAINERS}).spec["guard"]
SCHEMA = "{target: sick, columns: [{name: smokes, kind: yes-no}, {name: sick, kind: yes-no}]}"


class Decision(NamedTuple):
    """What becomes of a field that has an unusual value.

    Attributes:
        value: The value in the earlier task, as the ledger has it.
        inherited_by: "from" for a task that starts from the earlier one's model, and "next" for `task next`.
        is_described: Whether the sentences of `task show`, the task's page and approvals depend on it.
    """

    value: Any
    inherited_by: tuple[str, ...]
    is_described: bool


BOTH, NEXT, NEITHER = ("from", "next"), ("next",), ()
DECISIONS = {
    "id": Decision("another", NEITHER, is_described=False),
    "sponsor": Decision("Org2MSP", NEITHER, is_described=False),
    "trainers": Decision([*TRAINERS, "Org6MSP"], BOTH, is_described=True),
    "validators": Decision(TRAINERS[:4], BOTH, is_described=True),
    "q": Decision(4, BOTH, is_described=True),
    "k": Decision(4, BOTH, is_described=True),
    "min_updates": Decision(4, BOTH, is_described=False),
    "rounds": Decision(7, BOTH, is_described=True),
    "patience_s": Decision(17, BOTH, is_described=False),
    "model": Decision(RECORD["model"] | {"kind": weights_of([np.ones(2, np.float32)]).kind}, BOTH, is_described=True),
    "training": Decision(RECORD["training"] | {"epochs": 3}, BOTH, is_described=True),
    "server": Decision({"step": "fedavgm", "learning_rate": "1", "momentum": "0.5"}, BOTH, is_described=True),
    "quantisation": Decision(RECORD["quantisation"] | {"f": 20}, BOTH, is_described=False),
    "max_examples": Decision(77, BOTH, is_described=False),
    "aggregation": Decision({"rule": "none", "heaviest": 5}, BOTH, is_described=True),
    "scoring": Decision(RECORD["scoring"] | {"checking_percent": 30}, BOTH, is_described=True),
    "budget": Decision(1000, NEXT, is_described=True),
    "horizon_rounds": Decision(3, BOTH, is_described=False),
    "purpose": Decision("research", BOTH, is_described=True),
    "stop": Decision(
        {"metric": "loss", "direction": "min", "target": 5, "patience": 2, "min_delta": 0},
        BOTH,
        is_described=True,
    ),
    "data": Decision(DataSpec(schema_of(loads(SCHEMA, "schema", ValueError))).to_text(), BOTH, is_described=True),
    "unit": Decision("column", BOTH, is_described=False),
    "start": Decision("joined", BOTH, is_described=False),
    "masking": Decision({"groups": 1}, BOTH, is_described=True),
    "metrics": Decision(["accuracy"], BOTH, is_described=False),
    "worst": Decision(9, BOTH, is_described=False),
    "privacy": Decision({"batches": 4, "clip": "1", "noise": "2"}, BOTH, is_described=True),
    "crossing": Decision({"v": 1}, NEXT, is_described=True),
    "worth": Decision("none", BOTH, is_described=True),
    "series": Decision("earliest", NEXT, is_described=True),
    "seed": Decision(42, BOTH, is_described=False),
    "own": Decision(["*bias"], BOTH, is_described=True),
    "sending": Decision("sealed", BOTH, is_described=False),
    "bits": Decision(8, BOTH, is_described=False),
    "config": Decision('{"depth":3}', BOTH, is_described=True),
    "guard": Decision(GUARD, BOTH, is_described=True),
}


def task_with(**changes: Any) -> Task:
    return Task.from_json({name: value for name, value in (RECORD | changes).items() if value is not None})


def test_each_field_has_a_decision() -> None:
    assert {field.name for field in fields(Task)} == set(DECISIONS), "give each field of Task a row in DECISIONS"


@pytest.mark.parametrize("name", DECISIONS)
def test_a_continuing_task_inherits_a_field_as_decided(name: str) -> None:
    value, inherited_by, _ = DECISIONS[name]
    earlier = task_with(**{name: value})
    model = CommittedModel(earlier, 0, earlier.model.initial, decode_model(USUAL.initial))
    head = SimpleNamespace(j=0, model=model.digest)
    given = {"id": "second", "trainers": earlier.trainers, "masking": None if earlier.masking else False}

    drafts = {
        "from": draft_of({"from": earlier.id}, given, lambda *_: model),
        "next": next_task(earlier, head, USUAL.initial, "second"),
    }

    assert value != RECORD.get(name)
    assert tuple(way for way, draft in drafts.items() if draft.spec.get(name) == value) == inherited_by


@pytest.mark.parametrize("name", DECISIONS)
def test_the_description_shows_a_field_as_decided(name: str) -> None:
    value, _, is_described = DECISIONS[name]

    assert (sentences(task_with(**{name: value}).to_json()) != sentences(task_with().to_json())) == is_described
