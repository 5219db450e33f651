"""The task field `config`, and the server step's `bias_correction`: the two fields that Flower's users need."""

import numpy as np
import pytest
from network_in_memory import network_in_memory

from fabric_fl import FabricFLError, weights_of
from fabric_fl.learning.task_config import config_of
from fabric_fl.tasks.taskfile import read_task_file

ALONE = {"trainers": ["North"], "scoring": {"rule": "none"}}
SETTINGS = {"lr": 1.2345678901234e-13, "whole": 1.0, "epochs": 2, "augment": False, "name": "Zürich", "a.b-c": ""}


@pytest.fixture(scope="module")
def north(tmp_path_factory):
    with network_in_memory(tmp_path_factory.mktemp("config"), []) as started:
        yield started["North"]


def typed(table):
    return {name: (type(value), value) for name, value in table.items()}


def test_fit_gets_every_value_with_its_type_and_all_digits_also_in_a_task_that_continues(north):
    seen = []

    def fit(model, job):
        seen.append(typed(job.config))
        return [model[0] + 1]

    north.create_task("first", weights_of([np.zeros(1)]), rounds=1, config=SETTINGS | {"epochs": np.int64(2)}, **ALONE)
    north.train("first", model=[np.zeros(1)], fit=fit, examples=1)
    for name, config in ("inherits", None), ("without", False):
        north.create_task(name, {"from": "first"}, config=config)
        north.train(name, model=[np.zeros(1)], fit=fit, examples=1)

    assert seen == [typed(SETTINGS), typed(SETTINGS), {}]
    assert "config" not in north.ledger.task("without").to_json()


def test_a_clients_config_has_the_settings_but_the_creator_cannot_change_its_round(north):
    seen = []

    class Client:
        def fit(self, parameters, config):
            seen.append((config["server_round"], config["batch_size"], config["lr"]))
            return [parameters[0] + 1], 1, {}

    config = {"server_round": 9, "batch_size": 5, "lr": 0.5}
    north.create_task("client", weights_of([np.zeros(1)]), rounds=2, config=config, **ALONE)
    north.train("client", client=Client())

    assert seen == [(1, 5, 0.5), (2, 5, 0.5)]


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"layers": [1, 2]}, r"\[1, 2\] under the name 'layers'"),
        ({"lr": float("nan")}, "nan under the name 'lr'"),
        ({"lr": None}, "None under the name 'lr'"),
        ({1: 2}, "2 under the name 1"),
        ("lr=1", "a str, not a table"),
        ({"text": "x" * 16_374}, "16,385 characters, and the limit is 16,384"),
    ],
)
def test_a_config_that_is_no_small_table_of_scalars_is_rejected_before_the_task_exists(north, config, message):
    with pytest.raises(FabricFLError, match=message):
        north.create_task("wrong", weights_of([np.zeros(1)]), config=config, **ALONE)

    assert north.ledger.find_task("wrong") is None


def test_the_contract_accepts_a_config_of_the_largest_size(north):
    task = north.create_task("largest", weights_of([np.zeros(1)]), config={"text": "x" * 16_373}, **ALONE)

    assert len(task.config) == 16_384


@pytest.mark.parametrize("text", ["lr", "[1]", '{"a":{}}', '{"a":NaN}', "[" * 16_000])
def test_other_text_on_the_ledger_is_an_error_of_ours(text):
    with pytest.raises(FabricFLError, match="`config`"):
        config_of(text)


def test_a_task_file_has_a_config(tmp_path):
    (tmp_path / "schema.yaml").write_text("columns: [{name: a, kind: yes-no}, {name: b, kind: yes-no}]\ntarget: b")
    config = "{lr: 0.5, epochs: 2, augment: true, name: x}"
    (tmp_path / "task.yaml").write_text(f"id: t\ntrainers: [North]\ndata: schema.yaml\nconfig: {config}")

    assert read_task_file(tmp_path / "task.yaml").spec["config"] == '{"augment":true,"epochs":2,"lr":0.5,"name":"x"}'


def test_fedadam_with_the_correction_of_its_paper_moves_by_the_learning_rate_under_a_constant_update(north):
    server = {"step": "fedadam", "learning_rate": 0.25, "epsilon": 1e-12, "initial_preconditioner_value": 0}
    north.create_task("adam", weights_of([np.zeros(1)]), rounds=3, server=server | {"bias_correction": 1}, **ALONE)
    north.train("adam", model=[np.zeros(1)], fit=lambda model, job: [model[0] + 2], examples=1)

    assert [north.model("adam", j).tensors.arrays()[0].item() for j in (1, 2, 3)] == [0.25, 0.5, 0.75]


@pytest.mark.parametrize(
    "server", [{"step": "fedyogi", "bias_correction": 1}, {"step": "fedadam", "bias_correction": 3}]
)
def test_only_fedadam_corrects_the_bias_from_step_1_or_2(north, server):
    with pytest.raises(FabricFLError, match="bias_correction"):
        north.create_task("wrong", weights_of([np.zeros(1)]), server=server, **ALONE)
