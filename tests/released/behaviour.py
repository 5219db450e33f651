"""Run a few small tasks, and print what a program can observe of them, one fact on each line.

    python tests/released/behaviour.py > tests/released/VERSION/behaviour.txt

Facts are exit statuses, keys, types and counts, never sentences. This script must run with every release since 0.6.0.
"""

import json
import logging
import os
import re
import tempfile
from logging.handlers import BufferingHandler
from pathlib import Path

import numpy as np
from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl.cli import main

COMMANDS = (
    *("audit done", "audit unknown", "scores done", "models list done", "round list done", "balances"),
    *("task show done", "task show unknown", "task show", "task list", "participant list", "todo", "data sent"),
    *("approval ask open", "approval show open", "approval paper open --by Approver"),
    *("approval withdraw open --by Approver --why Consent", "participant revoke care 1", "task cancel open"),
    "store free",
)
MODEL = {"w": np.zeros(2, np.float32)}
FEW = np.ones((20, 2)), np.ones(20)


class CountedArray:
    """An array that is read on demand, as HDF5's are, and counts the values that were read."""

    dtype, shape, ndim = np.dtype("float32"), (1000, 2), 2
    read = 0

    def __len__(self):
        return self.shape[0]

    def __getitem__(self, rows):
        part = np.ones(self.shape, self.dtype)[rows]
        self.read += part.size
        return part


def without_numbers(text):
    return re.sub(r"[0-9a-f]{16,}|\d+", "#", str(text))


def keys_and_types(place, value):
    yield f"{place}: {type(value).__name__}"
    if isinstance(value, dict | list):
        for key, each in value.items() if isinstance(value, dict) else enumerate(value):
            yield from keys_and_types(f"{place}.{without_numbers(key)}", each)


def facts_of_training(profile, log):
    facts, notices, features = [], [], CountedArray()

    def note(callback, *arguments):
        for number, argument in enumerate(arguments):
            facts.append(f"{callback} gets as argument {number}: {type(argument).__name__}")

    def fit(model, job):
        note("fit", model, job)
        names = ("data", "round", "epochs", "batch_size", "learning_rate", "seed")
        facts.extend(f"job.{name}: {type(getattr(job, name)).__name__}" for name in names)
        return {"w": model["w"] + 1}

    def evaluate(model, data):
        note("evaluate", model, data)
        return {"loss": 1.0}

    def on_round(round_):
        note("on_round", round_)
        facts.extend(keys_and_types("on_round's metrics", dict(round_.metrics)))

    with fl.connect(profile, on_wait=notices.append) as me:
        me.declare("care", FEW)
        me.create_task("done", fl.weights_of(MODEL), rounds=4, horizon_rounds=2, patience_s=300)
        code = {"model": MODEL, "fit": fit, "evaluate": evaluate, "on_round": on_round}
        result = me.train("done", (features, np.zeros(len(features))), holdout=FEW, **code)
        yield from keys_and_types("result.history", [dict(row) for row in result.history])
    for notice in notices:
        note("on_wait", notice)
    yield from facts
    yield f"passes over the data: {features.read // np.prod(features.shape)}"
    yield f"on_wait's notices are logged: {any(each in record.getMessage() for each in notices for record in log)}"


def facts_of_logging(profile, log):
    log.clear()
    with fl.connect(profile) as me:
        me.create_task("open", fl.weights_of(MODEL), rounds=1, patience_s=300)
    for record in log:
        yield f"{record.name} logs at level: {record.levelname}"
        yield f"a log record's msg has its text: {record.msg[:9] == record.getMessage()[:9]}"
        if hasattr(record, "code"):
            yield f"a log record has the code: {record.code}"


def facts_of_commands(profile):
    for command in COMMANDS:
        words = [*command.split(), "--json", "--profile", str(profile)]
        done = CliRunner().invoke(main, words, input="y\n", catch_exceptions=False)
        yield f"{command} exits with: {done.exit_code}"
        if printed := re.search(r"^[\[{].*", done.stdout, re.DOTALL | re.MULTILINE):
            yield from keys_and_types(command, json.loads(printed[0]))


def facts_of_files(profile):
    for file in (*profile.glob("private/**/*.json"), *profile.glob("desk/**/*.json")):
        yield from keys_and_types(without_numbers(file.relative_to(profile)), json.loads(file.read_bytes()))


def all_facts(home):
    handler = BufferingHandler(10_000)
    logging.root.addHandler(handler)
    with fl.local_network(["North"], directory=home):
        yield from facts_of_training(home / "org1", handler.buffer)
        yield from facts_of_logging(home / "org1", handler.buffer)
        yield from facts_of_commands(home / "org1")
    yield from facts_of_files(home / "org1")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        os.environ["XDG_STATE_HOME"] = folder
        print(*sorted(set(all_facts(Path(folder, "network")))), sep="\n")
