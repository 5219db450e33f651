"""One organisation's job. After any interruption, the same command continues the task."""

import argparse
import os

from data import load
from model import build, evaluate, fit

import fabric_fl as fl

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("profile", nargs="?", help="the organisation's folder; FABRIC_FL_PROFILE by default")
parser.add_argument("part", type=int, help="which data to load: 0, 1 or 2")
parser.add_argument("--task", default=os.environ.get("FABRIC_FL_TASK", "digits"), help="the task's ID")
parser.add_argument("--create", action="store_true", help="create the task first; one organisation does this")
arguments = parser.parse_args()
task, data = arguments.task, load(arguments.part)

with fl.connect(arguments.profile) as me:
    if arguments.create:  # Masks hide each organisation's update from the others.
        me.create_task(task, fl.weights_of(build), rounds=3)
    result = me.train(task, data, holdout=0.2, model=build, fit=fit, evaluate=evaluate, wait=True)
    file = result.save(f"{task}-{arguments.part}.npz")

print(result.history)
print(f"model {result.number} is in {file}: {result.digest}")
