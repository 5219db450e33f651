"""Jobs that train a linear model in threads, with all the checks of a real network, on the in-memory ledger."""

import threading
from contextlib import contextmanager

import numpy as np
from network_in_memory import network_in_memory
from waiting import wait_for

import fabric_fl as fl

NAMES = ("North", "South", "East", "West")
ZEROS = {"w": np.zeros(3)}


class SwitchedOffError(Exception):
    """An organisation's machine has gone."""


def table(seed, count=60):
    """Return records whose slopes depend on the seed, so that weights matter. A longer table begins with a shorter."""
    values = np.random.default_rng(seed).normal(size=(count, 4))
    return values[:, :3], values[:, :3] @ [1.0 + seed, -2.0, 0.5] + values[:, 3]


def change(w, data):
    x, y = data
    return -0.3 * x.T @ (x @ w - y) / len(y)


def fit(model, job):
    return {"w": model["w"] + change(model["w"], job.data)}


def gone_in(number):
    """Return a `fit` that ends its job in this round."""

    def failing(model, job):
        if job.round == number:
            raise SwitchedOffError
        return fit(model, job)

    return failing


def averaged(w, tables, weights=None):
    """Return the next model of FedAvg, by default weighted by the numbers of records."""
    own = list(tables.values())
    return w + np.average([change(w, each) for each in own], 0, weights or [len(y) for _, y in own])


class Jobs:
    """Organisations by name. `errors` has the errors of the last `run`, and `notices` all that jobs have reported."""

    def __init__(self, network, notices):
        self.members, self.notices, self.errors = dict(network.items()), notices, {}
        self.creator = next(iter(self.members.values()))
        self.ledger, self._stop, self._threads = self.creator.ledger, threading.Event(), []
        self.tables = {name: table(seed) for seed, name in enumerate(self.members)}

    def create(self, task, model=None, **fields):
        return self.creator.create_task(task, model or fl.weights_of(ZEROS), **{"rounds": 1, "masking": True} | fields)

    def start(self, task, tables=None, **each):
        """Start the jobs of those with a table. A keyword is an organisation's name, with options for its job."""

        def job(name, data, stop):
            options = {"model": lambda: {"w": np.zeros(3)}, "fit": fit} | each.get(name, {})
            try:
                self.members[name].train(task, data, stop=stop, **options)
            except Exception as error:
                if not stop.is_set():
                    self.errors[name] = error

        threads = [threading.Thread(target=job, args=(*own, self._stop)) for own in (tables or self.tables).items()]
        self._threads += threads
        for thread in threads:
            thread.start()

    def run(self, task, tables=None, **each):
        """Run jobs until all have ended or one has failed, and return the errors by organisation."""
        self.errors = {}
        self.start(task, tables, **each)
        wait_for(lambda: self.errors or not self.is_running(), 120)
        self.stop()
        return self.errors

    def is_running(self):
        return any(thread.is_alive() for thread in self._threads)

    def stop(self):
        self._stop.set()
        wait_for(lambda: not self.is_running(), 120)
        self._stop = threading.Event()

    def train(self, task, tables=None, model=None, **fields):
        """Create a task for those with a table, train it, and return its last weights."""
        self.create(task, model, trainers=list(tables or self.tables), validators=list(tables or self.tables), **fields)
        assert self.run(task, tables) == {}
        return self.weights(task)

    def weights(self, task, number=None):
        model = self.creator.latest(task) if number is None else self.creator.model(task, number)
        (array,) = model.tensors.values()
        return array

    def only(self, *names):
        return {name: self.tables[name] for name in names}

    def said(self, words):
        return [notice for notice in self.notices if words in notice]


@contextmanager
def separate_jobs(folder, names=NAMES, **options):
    """Yield `Jobs`, and stop them afterwards."""
    notices = []
    with network_in_memory(folder, notices, names=names, is_simulated=False, **options) as network:
        jobs = Jobs(network, notices)
        try:
            yield jobs
        finally:
            jobs.stop()
