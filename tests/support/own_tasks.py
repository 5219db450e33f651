"""Trainers for own code, without a ledger."""

import itertools
import subprocess
import sys
from pathlib import Path

import numpy as np
from expected_warnings import require_expected_warnings

import fabric_fl as fl
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning import TrainingTask
from fabric_fl.learning.factory import trainer_for_task
from fabric_fl.learning.local_state import LocalState
from fabric_fl.learning.own_code.local_metrics import LocalMetrics
from fabric_fl.learning.own_code.site import Site
from fabric_fl.tasks.arguments import draft_of
from fl_chaincode import canonical
from fl_chaincode.training.spec_parser import specification

EXAMPLES = Path(__file__).parents[2] / "examples"
_SEEDS = itertools.count(1000)


class OwnTask:
    """A task from `weights_of(model, **patterns)` with these fields, whose private folder is `private`."""

    def __init__(self, private, model, patterns=None, **fields):
        described = fl.weights_of(model, **patterns or {})
        draft = draft_of(described, {"id": "own", "trainers": ["Org1MSP", "Org2MSP", "Org3MSP"], **fields})
        self.record = specification("task", canonical.encode(draft.spec).decode())
        self.training, self.initial = TrainingTask.from_spec(self.record), described.initial
        self.site = Site("North", LocalMetrics(private, "own"), local=LocalState(private / "local"))
        self.notes = draft.notes

    @property
    def names(self):
        return [name.partition(":")[2] for name in self.initial.tensors]

    def trainer(self, data=None, holdout=None, **options):
        """Return a trainer that has passed the checks before joining."""
        trainer = trainer_for_task(self.record, data, holdout, options, lambda: self.site)
        trainer.check(self.training, self.initial)
        return trainer

    def update(self, data=None, holdout=None, seed=1, **options):
        return self.trainer(data, holdout, **options).train(self.training, self.initial, seed)

    def rounds(self, count, data=None, holdout=None, **options):
        """Return the updates of one trainer in several rounds, each from the initial model and with its own seed."""
        trainer = self.trainer(data, holdout, **options)
        numbers = range(1, count + 1)
        return [trainer.train(self.training.for_round(j), self.initial, next(_SEEDS)).delta for j in numbers]

    def slopes(self, holdout, **options):
        """Return the held-out loss's slope along a random direction in each array, by gradient and by `evaluate`.

        The first is None if the trainer has no gradient.
        """
        trainer = self.trainer(holdout, holdout, fit=print, examples=1, **options)
        generator, step = np.random.default_rng(0), 1e-3
        start = {name: array + generator.uniform(0, 0.2, array.shape) for name, array in self.initial.tensors.items()}
        directions = {name: generator.normal(size=array.shape) for name, array in start.items()}

        def moved(name, length):
            arrays = start | {name: start[name] + length * directions[name]}
            return ModelBlob(Tensors({name: array.astype("f4") for name, array in arrays.items()}))

        def loss(name, length):
            return trainer.evaluate(self.training, moved(name, length))["loss"]

        gradient = trainer.holdout_gradient(self.training, moved(next(iter(start)), 0))
        slopes = None if gradient is None else [np.vdot(gradient[name], directions[name]) for name in start]
        return slopes, [(loss(name, step) - loss(name, -step)) / (2 * step) for name in start]


def accuracy_of_example(name):
    """Run an example as it is printed, and return the last number of its output."""
    done = subprocess.run([sys.executable, EXAMPLES / name], capture_output=True, text=True, check=False, timeout=500)
    assert done.returncode == 0, done.stderr
    require_expected_warnings([f"examples/{name}"], done.stderr)
    return float(done.stdout.split()[-1])
