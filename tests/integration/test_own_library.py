"""The package of own-library.md works as printed, and `check_library` finds what is wrong with other ones."""

import re
import subprocess
import sys
import tomllib
from importlib.metadata import MetadataPathFinder
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

import fabric_fl as fl
from fabric_fl.learning import ArrayLibrary, ModelError, library_lookup
from fabric_fl.learning.errors import LearningUnavailableError
from fabric_fl.learning.nested_arrays.library import NestedArrays
from fabric_fl.testing import check_library

ROOT = Path(__file__).parents[2]
FILES = dict(re.findall(r"```\w+\n# (\S+)\n(.*?)```", (ROOT / "docs/extend/own-library.md").read_text(), re.DOTALL))
X = np.random.default_rng(0).normal(size=(80, 2))
DATA = (X, X @ [1, -2] + 3)


def add_entry_points(folder, package, groups):
    """Write what pip writes when it installs a package with these entry points."""
    about = folder / f"{package.replace('-', '_')}-1.0.dist-info"
    about.mkdir()
    (about / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {package}\nVersion: 1.0\n")
    lines = (f"[{group}]\n{name} = {to}\n" for group, entries in groups.items() for name, to in entries.items())
    (about / "entry_points.txt").write_text("".join(lines))


def test_the_pages_package_trains_and_passes_the_check(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    project = tomllib.loads(FILES["pyproject.toml"])["project"]
    add_entry_points(tmp_path, project["name"], project["entry-points"])

    trained, checked = (
        subprocess.run([sys.executable, tmp_path / name], capture_output=True, text=True, check=False)
        for name in ("run.py", "check.py")
    )

    assert (trained.returncode, checked.returncode) == (0, 0), trained.stderr + checked.stderr
    assert float(trained.stdout) > 0.9


class Line:
    """A model that has no weights before its first training."""

    def error(self, x, y):
        return x @ self.slopes + getattr(self, "height", 0) - y


class Lines(ArrayLibrary):
    names = ("slopes", "height")

    def is_model(self, thing):
        return isinstance(thing, Line)

    def arrays(self, model):
        return {name: getattr(model, name) for name in self.names if hasattr(model, name)}

    def with_arrays(self, model, arrays):
        vars(model).update(arrays)
        return model

    def seed(self, model, seed):
        model.seed = seed


class WithoutHeight(Lines):
    names = ("slopes",)


def fit(line, job):
    assert (line.seed, line.slopes.dtype) == (job.seed, np.float64)
    error = line.error(*job.data)
    line.slopes -= 0.5 * job.data[0].T @ error / len(error)
    line.height = getattr(line, "height", 0) - 0.5 * error.mean(keepdims=True)


def evaluate(line, data):
    return np.mean(line.error(*data) ** 2)


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that installs classes of this file as the library for this file's objects."""

    def look_again():
        MetadataPathFinder().invalidate_caches()
        library_lookup._installed.cache_clear()
        library_lookup._load.cache_clear()

    def add(*classes):
        for number, name in enumerate(classes):
            add_entry_points(tmp_path, f"fl-{number}", {"fabric_fl.libraries": {__name__: f"{__name__}:{name}"}})
        look_again()

    monkeypatch.syspath_prepend(tmp_path)
    yield add
    look_again()


def test_a_model_without_weights_starts_from_the_tasks(install):
    install("Lines")
    initial, expected = {"height": np.ones(1), "slopes": np.zeros(2)}, Line()
    vars(expected).update(slopes=np.zeros(2), height=np.ones(1), seed=0)
    for _ in range(2):  # Both organisations have the same data, so the mean of their updates is one of them.
        fit(expected, SimpleNamespace(data=DATA, seed=0))

    line = check_library(Lines, Line, DATA, fit=fit, evaluate=evaluate, holdout=DATA, initial=initial).model

    assert type(line) is Line
    assert [*line.slopes, *line.height] == pytest.approx([*expected.slopes, *expected.height], abs=1e-5)
    with pytest.raises(ModelError, match="no weight that training can change") as raised:
        fl.weights_of(Line())
    assert "as a dict of arrays by name" in raised.value.remedy


def test_the_check_finds_an_array_that_is_left_out(install):
    install("WithoutHeight")

    with pytest.raises(AssertionError, match="must read and replace everything that `fit` changes"):
        check_library(WithoutHeight, Line, DATA, fit=fit, evaluate=evaluate, initial={"slopes": np.zeros(2)})


def test_the_check_names_the_missing_entry_point():
    with pytest.raises(AssertionError, match=f"entry point `{__name__}` in the group fabric_fl.libraries"):
        check_library(Lines, Line, DATA, fit=fit, evaluate=evaluate)


def test_nested_arrays_pass_the_check():
    def step(model, job):
        x, y = job.data
        return {"line": [model["line"][0] - 0.5 * x.T @ (x @ model["line"][0] - y) / len(y)]}

    def loss(model, data):
        return np.mean((data[0] @ model["line"][0] - data[1]) ** 2)

    result = check_library(NestedArrays, lambda: {"line": [np.zeros(2)]}, DATA, fit=step, evaluate=loss)

    assert loss(result.model, DATA) < np.mean(DATA[1] ** 2)


@pytest.mark.parametrize("classes", [["Missing"], ["Line"], ["ArrayLibrary"], ["Lines", "WithoutHeight"]], ids=" ".join)
def test_an_unusable_entry_point_is_named_and_stops_only_its_own_models(install, classes):
    install(*classes)

    with pytest.raises(LearningUnavailableError, match=f"need {__name__}:{classes[0]}"):
        fl.weights_of(Line())
    assert len(fl.weights_of([np.zeros(2)]).initial.tensors) == 1
