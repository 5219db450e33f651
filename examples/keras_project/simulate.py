"""Three organisations train the model, on a network that runs on this computer."""

from data import load
from model import build, evaluate, fit

import fabric_fl as fl

names = ["North", "South", "East"]
data = {name: load(part) for part, name in enumerate(names)}

with fl.local_network(names, tokens=900) as network:
    network["North"].create_task("digits", fl.weights_of(build), rounds=3, budget=900)
    result = network.train("digits", data, holdout=0.2, model=build, fit=fit, evaluate=evaluate)

print(result.scores)
print(f"accuracy on held-out data: {result.history[-1]['accuracy']:.2f}")
