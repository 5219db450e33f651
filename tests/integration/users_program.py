"""A user's program that runs on the previous release and on this one, because it needs only the manual's names.

    python users_program.py PROFILE create TASK SETTINGS
    python users_program.py PROFILE train TASK [ROUND]

SETTINGS are arguments of `create_task`, as JSON. With ROUND, the job stops after that round.
"""

import json
import sys
import threading
import time

import numpy as np

import fabric_fl as fl


def build():
    return {"w": np.ones(8, np.float32)}


def fit(model, job):
    time.sleep(1)  # This leaves the machine to the network.
    return {"w": ((model["w"] + job.data.mean(axis=0)) / 2).astype(np.float32)}


def evaluate(model, records):
    return {"loss": float(np.mean((records - model["w"]) ** 2))}


def train(me, task, last_round="inf"):
    records, held_out = np.random.default_rng(list(me.msp_id.encode())).normal(4, size=(2, 50, 8))
    stop = threading.Event()

    def on_round(round_):
        if round_.number >= float(last_round):
            stop.set()

    own = {"model": build, "fit": fit, "evaluate": evaluate}
    print(me.train(task, records, holdout=held_out, on_round=on_round, stop=stop, **own).digest)


def create(me, task, settings):
    me.create_task(task, fl.weights_of(build), **json.loads(settings))


if __name__ == "__main__":
    profile, action, *arguments = sys.argv[1:]
    with fl.connect(profile) as member:
        {"create": create, "train": train}[action](member, *arguments)
