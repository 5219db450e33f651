"""`python -m bench.bits`: fine-tune a pretrained transformer with updates of 32, 16 and 8 bits, and compare the losses.

Three organisations on devnet teach all-MiniLM-L6-v2 which package of Python's standard library a docstring is from.
Half of each one's examples are from one package. They train the upper three of the six layers, and a new head. All
runs have the same initial weights and the same order of examples.

It needs PyTorch and transformers, and downloads the model. The table is in measured.md.
"""

from __future__ import annotations

import ast
import sys
import sysconfig
from pathlib import Path
from typing import Any

import numpy as np

import fabric_fl as fl
from fabric_fl.blobs import packing
from fabric_fl.jobs.stores import own_store
from fabric_fl.sdk.local import LocalNetwork
from hlf.profile import ConnectionProfile

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
PACKAGES = ("asyncio", "email", "logging")
NAMES = ("North", "South", "East")
ROUNDS, BATCH, EXAMPLES, HELD_OUT, TOKENS, RATE = 5, 8, 48, 80, 20, 2e-4
RUNS: dict[int, dict[str, Any]] = {32: {"bits": 32}, 16: {}, 8: {"bits": 8, "masking": False}}
"""A masked model of this size has 16 bits by default."""
ALLOWED = 0.005
"""By how much of the loss with 32 bits the others may differ."""

Examples = list[tuple[str, int]]


def docstrings(package: str) -> list[str]:
    """Return the distinct docstrings of a package's functions, in a fixed random order."""
    files = sorted((Path(sysconfig.get_path("stdlib")) / package).rglob("*.py"))
    nodes = (node for file in files for node in ast.walk(ast.parse(file.read_bytes())))
    texts = sorted({ast.get_docstring(node) or "" for node in nodes if isinstance(node, ast.FunctionDef)} - {""})
    return [texts[index] for index in np.random.default_rng(0).permutation(len(texts))]


def split() -> tuple[dict[str, Examples], Examples]:
    """Return each organisation's examples, half of which are from one package, and the held-out examples."""
    texts = [iter(docstrings(package)) for package in PACKAGES]
    held_out = [(next(texts[label]), label) for label in range(3) for _ in range(HELD_OUT)]
    labels = {name: [site, 0, 1, 2] * (EXAMPLES // 4) for site, name in enumerate(NAMES)}
    return {name: [(next(texts[label]), label) for label in own] for name, own in labels.items()}, held_out


def run(network: LocalNetwork, bits: int) -> tuple[float, float, float, int, int]:
    """Return the held-out loss before and after training, the accuracy, and an update's bytes, stored and sent."""
    import torch
    from transformers import AutoModelForSequenceClassification, AutoTokenizer

    torch.set_num_threads(1)
    tokenise, (data, held_out) = AutoTokenizer.from_pretrained(MODEL), split()

    def build() -> Any:
        torch.manual_seed(0)
        model = AutoModelForSequenceClassification.from_pretrained(MODEL, num_labels=len(PACKAGES))
        model.bert.embeddings.requires_grad_(False)
        model.bert.encoder.layer[:3].requires_grad_(False)
        return model

    def forward(model: Any, examples: Examples) -> Any:
        texts, labels = zip(*examples, strict=True)
        inputs = tokenise(list(texts), padding=True, truncation=True, max_length=TOKENS, return_tensors="pt")
        return model(**inputs, labels=torch.tensor(labels))

    def fit(model: Any, job: Any) -> None:
        torch.manual_seed(job.round)  # for the same dropout in all runs
        model.train()
        optimizer = torch.optim.Adam(model.parameters(), RATE)
        for rows in np.random.default_rng(job.round).permutation(EXAMPLES).reshape(-1, BATCH):
            forward(model, [job.data[row] for row in rows]).loss.backward()
            optimizer.step()
            optimizer.zero_grad()

    def measure(model: Any) -> tuple[float, float]:
        with torch.no_grad():
            output = forward(model.eval(), held_out)
        return float(output.loss), float(np.mean(output.logits.argmax(1).numpy() == [label for _, label in held_out]))

    task, creator, initial = f"bits-{bits}", network[NAMES[0]], build()
    creator.create_task(task, fl.weights_of(initial), rounds=ROUNDS, scoring={"rule": "none"}, **RUNS[bits])
    result = network.train(task, data, model=build, fit=fit)
    updates = creator.ledger.updates(task, creator.ledger.model(task, ROUNDS).round)
    reveal = next(reveal for _, reveal in updates if reveal)
    store = own_store(ConnectionProfile.load(creator.profile).participant)
    with store.path(reveal.digest, reveal.size).open("rb") as file:
        shrinks = packing.is_worthwhile(file, reveal.size)
        file.seek(0)
        sent = len(packing.pack(file.read(), 0)) if shrinks else reveal.size
    return measure(initial)[0], *measure(result.model), reveal.size, sent


def main() -> int:
    """Print the table, and return 1 if a loss differs by more than 0.5% from that with 32 bits."""
    print("| bits | an update | on the line | held-out loss before | after | against 32 bits | accuracy |")
    print("|--:" * 7 + "|")
    losses = {}
    with fl.local_network(NAMES) as network:
        for bits in RUNS:
            before, losses[bits], accuracy, size, sent = run(network, bits)
            cells = f"{before:.4f} | {losses[bits]:.4f} | {losses[bits] / losses[32] - 1:+.2%} | {accuracy:.1%}"
            print(f"| {bits} | {size / 1e6:.1f} MB | {sent / 1e6:.1f} MB | {cells} |", flush=True)
    return int(any(abs(loss / losses[32] - 1) > ALLOWED for loss in losses.values()))


if __name__ == "__main__":
    sys.exit(main())
