"""common-errors.md: each mistake is made here, and gets the message that the page shows below its heading."""

import re
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from pages import Page

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.testing import Network

SHOWN = {block.heading: block.text for block in Page.read("common-errors.md").blocks("text")}
X = np.random.default_rng(0).normal(size=(100, 3))
DATA = (X, X[:, 0])
SCHEMA = "columns:\n- {name: age, kind: number, low: 18, high: 100}\n- {name: sick, kind: yes-no}\ntarget: sick\n"


def build():
    return {"w": np.zeros(3)}


def fit(model, job):
    model["w"] += 1


def fit_with_data(model, data):
    _x, _y = data


def raised(call, *arguments, **options):
    """Return a call's error with its notes, which end its traceback. A remedy is such a note."""
    with pytest.raises((fl.FabricFLError, TypeError)) as error:
        call(*arguments, **options)
    return "\n".join([str(error.value), *error.value.__notes__])


def trained(me, task, **options):
    me.create_task(task, fl.weights_of(build), rounds=1, masking=False)
    return raised(me.train, task, DATA, **{"model": build, "fit": fit} | options)


def typed(me, command, **files):
    for name, text in files.items():
        Path(name.replace("_", ".")).write_text(text)
    result = CliRunner().invoke(main, command.split(), env={"FABRIC_FL_PROFILE": str(me.profile)})
    assert result.exit_code != 0
    return result.stderr


def changed_task(me):
    me.create_task("digits", fl.weights_of(build), rounds=3, masking=False)
    return raised(me.create_task, "digits", fl.weights_of(build), rounds=5, masking=False)


MISTAKES = {
    "Too few organisations for masks": lambda me: raised(me.create_task, "hidden", fl.weights_of(build), masking=True),
    "No tokens for the reward": lambda me: raised(
        me.create_task, "paid", fl.weights_of(build), budget=900, masking=False
    ),
    "The task exists with other settings": changed_task,
    "`weights_of` is missing": lambda me: raised(me.create_task, "line", build()),
    "`fit` takes a job, not data": lambda me: trained(me, "job", fit=fit_with_data),
    "Your model differs from the task's": lambda me: trained(me, "shape", model={"w": np.zeros(4)}),
    "A column has another name": lambda me: typed(
        me,
        "data read patients.csv --schema schema.yaml",
        patients_csv="Lebensjahre,sick\n64,no\n51,yes\n",
        schema_yaml=SCHEMA,
    ),
}


@pytest.fixture(scope="module")
def north():
    """The only one of three organisations that has registered."""
    with Network(3, command=None) as network:
        with network.gateway("org1") as gateway:
            gateway.network("fl").contract("fl").submit("consortium:Init")
        with fl.connect(network.organization("org1")) as me:
            me.ledger.register("North")
            yield me


def test_the_page_shows_these_mistakes():
    assert list(SHOWN) == list(MISTAKES)


@pytest.mark.parametrize("heading", MISTAKES)
def test_a_mistake_gets_the_message_that_the_page_shows(north, heading, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    message = " ".join(MISTAKES[heading](north).split())

    parts = " ".join(SHOWN[heading].split()).split("…")
    assert re.fullmatch(".*".join(map(re.escape, parts)), message), message
