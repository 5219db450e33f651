"""The model, and how an organisation trains and evaluates it. Replace these functions by your own."""

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset


def build():
    """Return the module. All organisations must build the same layers."""
    return nn.Sequential(nn.Linear(64, 32), nn.ReLU(), nn.Linear(32, 10))


def fit(net, job):
    """Train for one round. The module has the committed weights, and what it learns here is sent as the update."""
    batches = DataLoader(TensorDataset(*map(torch.as_tensor, job.data)), job.batch_size, shuffle=True)
    optimizer = torch.optim.Adam(net.parameters(), 0.01)
    for _ in range(job.epochs):
        for x, y in batches:
            optimizer.zero_grad()
            loss = nn.functional.cross_entropy(net(x), y)
            loss.backward()
            optimizer.step()
    job.log(train_loss=loss)


def evaluate(net, data):
    """Return the loss and the accuracy on held-out data. The updates are scored by this loss."""
    x, y = map(torch.as_tensor, data)
    with torch.no_grad():
        outputs = net(x)
    return {"loss": nn.functional.cross_entropy(outputs, y), "accuracy": (outputs.argmax(1) == y).float().mean()}
