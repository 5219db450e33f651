"""A PyTorch script keeps its loop and its optimizer, and takes part in a task with `for job in me.rounds(…)`."""

import torch
from sklearn.datasets import load_digits
from torch import nn

import fabric_fl as fl

images, labels = map(torch.tensor, load_digits(return_X_y=True))
images = images.float() / 16
net = nn.Linear(64, 10)
optimizer = torch.optim.Adam(net.parameters(), 0.02)

with fl.local_network(["North"]) as network:
    me = network["North"]  # In production, each organisation runs this script with `me = fl.connect()`.
    me.create_task("digits", fl.weights_of(net), rounds=3)
    for job in me.rounds("digits", net, examples=1500):  # Each turn begins with the committed weights in `net`.
        for batch in torch.randperm(1500).split(job.batch_size):
            optimizer.zero_grad()
            nn.functional.cross_entropy(net(images[batch]), labels[batch]).backward()
            optimizer.step()

print(f"accuracy on other images: {(net(images[1500:]).argmax(1) == labels[1500:]).float().mean():.2f}")
