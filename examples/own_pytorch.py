"""Three organisations train a PyTorch module, each with its own loader and an ordinary training loop."""

import torch
from sklearn.datasets import load_digits
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import fabric_fl as fl

images, labels = map(torch.tensor, load_digits(return_X_y=True))
images = images.float().reshape(-1, 1, 8, 8) / 16
names = ["North", "South", "East"]
parts = {name: TensorDataset(images[n:1500:3], labels[n:1500:3]) for n, name in enumerate(names)}
data = {name: DataLoader(part, batch_size=32, shuffle=True) for name, part in parts.items()}
net = nn.Sequential(nn.Conv2d(1, 8, 3), nn.BatchNorm2d(8), nn.ReLU(), nn.Flatten(), nn.Linear(288, 10))


def fit(net, job):
    """Train the network for one epoch of SGD on the organisation's data, and log the last loss."""
    optimizer = torch.optim.SGD(net.parameters(), job.learning_rate, weight_decay=1e-4)
    for x, y in job.data:
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(net(x), y, label_smoothing=0.1)
        loss.backward()
        optimizer.step()
    job.log(train_loss=loss)


@torch.no_grad()
def evaluate(net, batches):
    """Return the network's loss and accuracy on the given batches."""
    outputs, y = map(torch.cat, zip(*((net(x), y) for x, y in batches), strict=True))
    return {"loss": nn.functional.cross_entropy(outputs, y), "accuracy": (outputs.argmax(1) == y).float().mean()}


def test(round_):
    """Print the accuracy of a round's model on images that no organisation has."""
    accuracy = evaluate(round_.model, [(images[1500:], labels[1500:])])["accuracy"]
    print(f"model {round_.number}, accuracy on other images: {accuracy:.2f}")


with fl.local_network(names) as network:
    network["North"].create_task("digits", fl.weights_of(net), rounds=3)
    result = network.train("digits", data, holdout=0.2, model=net, fit=fit, evaluate=evaluate, on_round=test)
