"""An ordinary PyTorch program for a task, which leaves its model and a report in its working folder."""

import json
import os
from pathlib import Path

import torch
from torch.utils.data import DataLoader, TensorDataset

import fabric_fl as fl

TASK = os.environ["FABRIC_FL_TASK"]


def build() -> torch.nn.Module:
    return torch.nn.Sequential(torch.nn.AdaptiveAvgPool2d(1), torch.nn.Flatten(), torch.nn.Linear(3, 2))


def main() -> None:
    net = build()
    torch.save(net.state_dict(), "published.pt")
    net.load_state_dict(torch.hub.load_state_dict_from_url(Path("published.pt").absolute().as_uri(), progress=False))

    # Each batch has 39 MB, and the workers hold several in /dev/shm.
    pictures = TensorDataset(torch.rand(256, 3, 224, 224), torch.arange(256) % 2)
    loader = DataLoader(pictures, batch_size=64, num_workers=2, multiprocessing_context="fork")
    with fl.connect() as me:
        for job in me.rounds(TASK, net, examples=len(pictures)):
            optimizer = torch.optim.SGD(net.parameters(), lr=job.learning_rate)
            for x, y in list(loader):
                optimizer.zero_grad()
                torch.nn.functional.cross_entropy(net(x), y).backward()
                optimizer.step()
    torch.save(net.state_dict(), f"{TASK}.pt")
    report = {
        "variables": dict(os.environ),
        "cache": torch.hub.get_dir(),
        "status": Path("/proc/self/status").read_text(),
    }
    Path(f"{TASK}.json").write_text(json.dumps(report))


if __name__ == "__main__":
    main()
