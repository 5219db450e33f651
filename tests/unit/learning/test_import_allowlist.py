"""Code that a task names is never imported unless the organisation has allowed exactly that name."""

import importlib.util
import json
import sys

import click
import numpy as np
import pytest
from click.testing import CliRunner

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.cli.support.allow_option import with_allow
from fabric_fl.coordinator import read_task_file
from fabric_fl.data import DataSpec, read_schema
from fabric_fl.learning import ModelError, TrainingTask
from fabric_fl.learning.errors import LearningUnavailableError
from fabric_fl.learning.import_allowlist import allowed_factories, allowing
from fabric_fl.learning.models.prediction import predict
from fabric_fl.learning.torch.module_spec import Probe, Recipe

SCHEMA = """\
columns:
- {name: age, kind: number, low: 18, high: 100}
- {name: sick, kind: yes-no}
target: sick
"""
TASK = """\
id: scans
trainers: [Org1MSP, Org2MSP, Org3MSP]
model:
  kind: torch
  factory: FACTORY
  args: {args: id}
  input: [1, 8, 8]
  loss: mean_squared_error
"""
WEIGHTS = ModelBlob(Tensors({"000:weight": np.zeros(1, np.float32)}))


@pytest.fixture
def trap(tmp_path, monkeypatch):
    """A module that leaves a file behind when somebody imports it."""
    (tmp_path / "trap.py").write_text(f"open({str(tmp_path / 'imported')!r}, 'w')\ndef net(**_): pass\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield tmp_path / "imported"
    assert not (tmp_path / "imported").exists()
    sys.modules.pop("trap", None)


def from_a_file(factory, folder):
    (folder / "task.yaml").write_text(TASK.replace("FACTORY", factory))
    read_task_file(folder / "task.yaml")


def from_the_ledger(factory, folder):
    (folder / "schema.yaml").write_text(SCHEMA)
    terms = DataSpec(read_schema(folder / "schema.yaml")).to_text()
    architecture = Recipe(factory, {"args": "id"}).to_text()
    task = TrainingTask("torch", architecture, "mean_squared_error", "sgd", "0.1", 1, 1, 1, data=terms)
    predict(task, WEIGHTS, {"age": 30})


@pytest.mark.parametrize("factory", ["subprocess:run", "trap:net"])
@pytest.mark.parametrize("use", [from_a_file, from_the_ledger])
def test_factory_is_not_imported_unless_its_exact_name_is_allowed(factory, use, tmp_path, trap):
    for names in ((), ("trap",), ("subprocess",), ("trap:*", "*"), ("trap:network",)):
        with allowing(*names), pytest.raises(ModelError, match=f"{factory}, code that is not allowed here") as refused:
            use(factory, tmp_path)
        assert refused.value.code == "FL-MODEL-UNSAFE"
        assert factory not in refused.value.remedy  # nothing to paste


METHODS = [
    "transformers:AutoModel.from_pretrained",
    "os.path",
    "trap:net()",
    "trap:net; import os",
    "",
    "a b:c",
    ":run",
]


@pytest.mark.parametrize("factory", METHODS)
def test_a_factory_is_one_name_in_a_module(factory, tmp_path):
    with allowing(factory), pytest.raises(Exception, match=r"factory: expected|is not one name"):
        from_a_file(json.dumps(factory), tmp_path)


def test_a_permission_ends_with_its_block_and_its_command():
    @click.command()
    @with_allow
    def command():
        click.echo(sorted(allowed_factories()))

    with allowing("a:b"):
        assert allowed_factories("c:d") == {"a:b", "c:d"}
    assert CliRunner().invoke(command, ["--allow", "a:b", "--allow", "c:d"]).output == "['a:b', 'c:d']\n"
    assert allowed_factories() == frozenset()


GIVEN = {
    "factory": "a:b", "args": {}, "trained": [], "lora": None, "versions": {}, "frozen": "",
    "probe": {"shape": [1], "high": None, "answers": []},
}  # fmt: skip
LARGE = GIVEN | {"probe": {"shape": [1 << 20, 1 << 20], "high": None, "answers": []}}


@pytest.mark.parametrize(
    "text", ["[]", "{}", "null", "no JSON", "[" * 100_000, json.dumps(LARGE), json.dumps(GIVEN | {"more": 1})]
)
def test_recipe_rejects_a_malformed_architecture(text):
    with pytest.raises(ModelError, match="does not describe a PyTorch module"):
        Recipe.from_text(text)


def test_recipe_round_trips_through_text():
    args, lora = {"n": [1, 2.5, None, True]}, {"r": 2, "target_modules": ["q"]}
    recipe = Recipe("a:b", args, ("fc.*",), lora, {"torch": "2.9"}, "f" * 64, Probe((2, 3), 7, (0.5,)))
    assert Recipe.from_text(recipe.to_text()) == recipe
    inputs = recipe.probe.inputs()
    assert inputs.shape == (2, 2, 3)
    assert inputs.min() >= 0
    assert inputs.max() < 7


@pytest.mark.skipif(importlib.util.find_spec("torch") is not None, reason="PyTorch is installed")
def test_missing_pytorch_error_names_the_install_command(tmp_path):
    with allowing("subprocess:run"), pytest.raises(LearningUnavailableError, match="PyTorch is not installed") as told:
        from_a_file("subprocess:run", tmp_path)
    assert "install torch" in told.value.remedy
