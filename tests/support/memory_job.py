"""One organisation's job with own code: `memory_job.py PROFILE TASK FORM`. It prints its peak memory in models."""

import gc
import sys
import tracemalloc

import numpy as np

import fabric_fl as fl
from fabric_fl.scoring import updates
from hlf.osutil.portability import cores

ARRAYS = 16
LENGTH = 300_000 if cores() <= 2 else 500_000  # Each core has buffers, which must be much smaller than the model.


def model():
    return [np.zeros(LENGTH, np.float32) for _ in range(ARRAYS)]


def fit(arrays, job=None):
    for array in arrays:
        array[:] += np.random.default_rng().random(LENGTH, np.float32) / 100


def evaluate(arrays, places):
    return {"loss": float(np.mean([(array[places].astype(float) - 1) ** 2 for array in arrays]))}


class Client:
    def fit(self, parameters, config):
        fit(parameters)
        return parameters, 10, {}


def main(profile, task, form):
    options = {"client": Client()} if form == "client" else {"model": model(), "fit": fit, "examples": 10}
    if form == "scores":
        updates.MAX_CACHED_ELEMENTS = 0  # as for a model of more than 64 MB
        options |= {"holdout": np.arange(20), "evaluate": evaluate}
    with fl.connect(profile) as me:
        if form != "unmeasured":  # Tracing is slow.
            gc.set_threshold(700, 10, 10)  # Python 3.11's default, which CI has raised
            tracemalloc.start()
        me.train(task, accept=("revealed-update", "plain-updates"), **options)
    print(tracemalloc.get_traced_memory()[1] / (4 * ARRAYS * LENGTH))


if __name__ == "__main__":
    main(*sys.argv[1:])
