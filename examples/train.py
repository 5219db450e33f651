"""A hospital's training job, started as `python train.py .network/org1 cancer hospital-1.npz`."""

import sys

import numpy as np

import fabric_fl as fl

profile, task, path = sys.argv[1:]
data = np.load(path)

with fl.connect(profile) as me:
    result = me.train(task, (data["x"], data["y"]), holdout=(data["x_holdout"], data["y_holdout"]))
    print(f"{me.msp_id}: model {result.number}, {result.digest}")
    print(result.scores[me.msp_id])
