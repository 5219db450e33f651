"""Run a program of docs/train/recipes.md unchanged, store the batches that it trains on, and kill North's job twice.

Usage: watched_recipe.py job.py RECIPE PROFILE NAME. Each call of `fit` writes its batches to NAME-ROUND-CALL.npz.
"""

import os
import runpy
import signal
import sys
from functools import wraps
from importlib import import_module
from itertools import count
from pathlib import Path

import numpy as np

KILLED = "North"
ROUND_KILLED_IN_THE_MIDDLE, ROUND_KILLED_AFTER_ITS_CHECKPOINT = 2, 3
STEPS = {  # by recipe: the function that gets each batch, and where its arguments have the images and the labels
    "lightning": ("Classifier", "training_step", lambda *given: given[1]),
    "transformers": ("Trainer", "training_step", lambda *given: (given[2]["pixel_values"], given[2]["labels"])),
    "jax": (None, "step", lambda *given: given[2:]),
}


def watch(task, name):
    recipe = import_module(f"with_{task}")
    kind, function, batch_of = STEPS[task]
    owner = getattr(recipe, kind) if kind else recipe
    fit, step = recipe.fit, getattr(owner, function)

    def watched_fit(model, job):
        call = next(call for call in count(1) if not Path(f"{name}-{job.round}-{call}.npz").exists())
        arrays, is_killed = [], name == KILLED and call == 1

        def save(*, then_kill):
            np.savez(f"{name}-{job.round}-{call}.npz", *arrays)
            if then_kill:
                os.kill(os.getpid(), signal.SIGKILL)

        @wraps(step)  # Lightning reads the signature.
        def watched_step(*arguments):
            arrays.extend(map(np.asarray, batch_of(*arguments)))
            if is_killed and job.round == ROUND_KILLED_IN_THE_MIDDLE and len(arrays) == 10:
                save(then_kill=True)
            return step(*arguments)

        setattr(owner, function, watched_step)
        trained = fit(model, job)
        save(then_kill=is_killed and job.round == ROUND_KILLED_AFTER_ITS_CHECKPOINT)
        return trained

    recipe.fit = watched_fit


if __name__ == "__main__":
    del sys.argv[0]
    sys.path.insert(0, str(Path.cwd()))
    watch(sys.argv[1], sys.argv[3])
    runpy.run_path(sys.argv[0], run_name="__main__")
