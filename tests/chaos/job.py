"""One company's training program: `python -m chaos.job PROFILE COMPANY TASK FOLDER`.

In each round, it moves the weights halfway to the mean of its records, so the oracle can compute every model by hand.
"""

from __future__ import annotations

import json
import sys
import time
from contextlib import suppress
from pathlib import Path

import numpy as np

import fabric_fl as fl
from hlf.osutil.polling import poll_until

COLUMNS = 128
"""Enough weights for a paid task of four rounds to have scores under masks."""
RESULT, ERROR, BARE_ERROR = "result:", "error:", "bare error:"
"""The words that begin a job's last line."""
_HOLD_S = 10.0


def initial_model(task: str) -> dict[str, np.ndarray]:
    """Return a task's own weights. From a masked task's, two plain updates would reveal the third."""
    return {"w": np.random.default_rng(list(task.encode())).normal(size=COLUMNS).astype(np.float32)}


def records_of(company: int, *, held_out: bool = False) -> np.ndarray:
    """Return a company's records. Companies differ in their number and in their mean."""
    mean = 4 + np.random.default_rng(company).normal(size=COLUMNS)
    return np.random.default_rng([company, held_out]).normal(mean, size=(20 + 40 * company, COLUMNS))


def fit(model: dict[str, np.ndarray], job: fl.Job) -> dict[str, np.ndarray]:
    return {"w": ((model["w"] + job.data.mean(axis=0)) / 2).astype(np.float32)}


def evaluate(model: dict[str, np.ndarray], records: np.ndarray) -> dict[str, float]:
    return {"loss": float(np.mean((records - model["w"]) ** 2))}


def begin_bursts(folder: Path, company: int, step: str, number: int) -> None:
    """Rename the file of each burst that is due, and wait until its first faults are in place.

    A job does not take every step in every round, so any step of a later round also counts.
    """
    for file in folder.glob("*.burst"):
        with suppress(FileNotFoundError):  # Another job has begun it.
            companies, due_step, due_round = json.loads(file.read_text())
            if company in companies and (number > due_round or (step, number) == (due_step, due_round)):
                begun = file.rename(file.with_suffix(".begun"))
                poll_until(lambda begun=begun: not begun.exists(), 0.02, _HOLD_S)


def main(profile: str, company: int, task: str, folder: Path) -> None:
    def say(text: str) -> None:
        print(time.strftime("%H:%M:%S"), text, flush=True)

    def on_step(step: str, _task: str, number: int) -> None:
        say(f"{step} in round {number}")
        begin_bursts(folder, company, step, number)

    try:
        with fl.connect(profile, on_step=on_step, on_wait=say) as me:
            holdout = records_of(company, held_out=True)
            own = {"model": initial_model(task), "fit": fit, "evaluate": evaluate}
            result = me.train(task, records_of(company), holdout=holdout, accept="plain-updates", **own)
            print(RESULT, result.digest, flush=True)
    except Exception as error:
        print(ERROR if isinstance(error, fl.FabricFLError) else BARE_ERROR, repr(error), flush=True)
        raise


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), sys.argv[3], Path(sys.argv[4]))
