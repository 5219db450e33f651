"""One organisation's job. After any interruption, the same command continues the task."""

import argparse

from data import load
from model import build, evaluate, fit

import fabric_fl as fl

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("profile", help="the organisation's folder, such as .network/org1")
parser.add_argument("part", type=int, help="which data to load: 0, 1 or 2")
parser.add_argument("--create", action="store_true", help="create the task first; one organisation does this")
arguments = parser.parse_args()

with fl.connect(arguments.profile) as me:
    if arguments.create:  # Masks hide each organisation's update from the others.
        me.create_task("digits", fl.weights_of(build), rounds=3, masking={"groups": 1})
    result = me.train("digits", load(arguments.part), holdout=0.2, model=build, fit=fit, evaluate=evaluate)

print(f"model {result.number}: {result.digest}")
