"""Three organisations train a PyTorch module with their own loop, differential privacy and masked updates.

The data are the Breast Cancer Wisconsin (Diagnostic) records of Wolberg, Street and Mangasarian, from scikit-learn.
"""

import torch
from sklearn.datasets import load_breast_cancer
from sklearn.preprocessing import scale
from torch import nn

import fabric_fl as fl
from fabric_fl.testing import check_private_loop

features, labels = load_breast_cancer(return_X_y=True)
features = scale(features).astype("float32")  # In real use, agree on a scale that does not come from the records.
names = ["North", "South", "East"]
data = {name: (features[n:450:3], labels[n:450:3]) for n, name in enumerate(names)}
net = nn.Linear(30, 2)


def fit(net, job):
    """Take the task's noisy steps with Adam."""
    optimizer = torch.optim.Adam(net.parameters(), 0.02)
    optimizer, batches = job.private(net, optimizer, job.data)
    for x, y in batches:
        optimizer.zero_grad()
        nn.functional.cross_entropy(net(x), y).backward()
        optimizer.step()


print(check_private_loop(net, data["North"], fit=fit))

with fl.local_network(names) as network:
    network.declare("care", data, epsilon=3)
    private = {"purpose": "care", "privacy": {"epsilon": 3}}
    network["North"].create_task("cancer", fl.weights_of(net), scoring={"rule": "none"}, **private)
    result = network.train("cancer", data, model=net, fit=fit)

predicted = result.model(torch.tensor(features[450:])).argmax(1).numpy()
print(f"accuracy on other patients: {(predicted == labels[450:]).mean():.2f}")
