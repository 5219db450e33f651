"""Measure the peak memory of a job that trains and scores a large model with its own code.

`.venv-libraries/bin/python -m bench.scoring_memory` records it for two rounds of a model of 400 MB, and needs 8 GB of
memory and 12 GB of disk. With options, it records nothing.

The organisations train in separate processes. Three of them also score, the fewest for a score exchange.
Training only adds noise in place, so all memory beyond the model and its library is the job's own.
"""

from __future__ import annotations

import argparse
import json
import os
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

import fabric_fl as fl
from bench import line_model, results
from bench.child import Child
from bench.usage import peak_memory

WEIGHTS = 100_000_000
_TASK, _SIDE = "large", 1000
_SCORERS = 3
_TARGET = 3.5


class _Code(NamedTuple):
    """An organisation's model, held-out data and functions, as `train` takes them."""

    model: Any
    holdout: Any
    fit: Callable[[Any, Any], None]
    evaluate: Callable[[Any, Any], dict[str, float]]
    loss: Callable[[Any, Any], Any] | None = None


def _arrays(weights: int) -> _Code:
    """Return a model of numpy arrays, which has no gradient and so is scored by differences."""

    def evaluate(model: list[np.ndarray], places: np.ndarray) -> dict[str, float]:
        return {"loss": float(np.mean([(array[places].astype(float) - 0.02) ** 2 for array in model]))}

    return _Code(
        line_model.initial(weights), np.arange(20), lambda model, job: line_model.train(model, job.data[0]), evaluate
    )


def _module(weights: int) -> _Code:
    """Return a PyTorch module, which is scored by its gradient over two batches."""
    import torch

    class Wide(torch.nn.Module):
        def __init__(self) -> None:
            super().__init__()
            shape, count = (_SIDE, _SIDE), weights // _SIDE**2
            self.layers = torch.nn.ParameterList(torch.full(shape, 0.01, dtype=kind) for _ in range(count))

        def forward(self, x: torch.Tensor) -> torch.Tensor:
            return sum((x @ layer).float() for layer in self.layers) / len(self.layers)

    @torch.no_grad()
    def fit(model: Wide, job: Any) -> None:
        noise = torch.from_numpy(np.random.default_rng(job.data[0]).normal(0, 0.001, (_SIDE, _SIDE))).to(kind)
        for layer in model.layers:
            layer.add_(noise)

    def loss(model: Wide, batch: Any) -> torch.Tensor:
        return torch.nn.functional.mse_loss(model(batch[0]), batch[1])

    @torch.no_grad()
    def evaluate(model: Wide, batches: Any) -> dict[str, float]:
        return {"loss": float(np.mean([loss(model, batch) for batch in batches]))}

    kind, random = torch.bfloat16, torch.Generator().manual_seed(0)
    inputs = torch.randn((2, 1, _SIDE), generator=random).to(kind)
    return _Code(Wide(), [(x, torch.ones(x.shape)) for x in inputs], fit, evaluate, loss)


_CODES: dict[str, Callable[[int], _Code]] = {"float32 arrays": _arrays, "bfloat16 in PyTorch": _module}


def measure(kind: str, weights: int, rounds: int, *, is_masked: bool) -> list[results.Result]:
    """Return the peak memory of a trainer and of a scorer, beyond their model and libraries."""
    names = [f"Org {number}" for number in range(1, _SCORERS + 2)]
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="fabric-fl-bench-")))
        network = stack.enter_context(fl.local_network(names, directory=folder))
        creator = network[names[0]]
        settings = {"validators": names[:_SCORERS], "horizon_rounds": 2, "patience_s": 3600}
        settings |= {"scoring": {"rule": "merit"}} if is_masked else {"masking": False, "min_updates": len(names)}
        creator.create_task(_TASK, fl.weights_of(_CODES[kind](weights).model), rounds=rounds, **settings)
        jobs = [stack.enter_context(Child(__spec__.name, "--job")) for _ in names]
        for number, (job, name) in enumerate(zip(jobs, names, strict=True)):
            job.send(profile=os.fspath(network[name].profile), number=number, kind=kind, weights=weights)
        *scorers, trainer = (job.receive() / (4 * weights) for job in jobs)
        opening = creator.ledger.attestation(_TASK, rounds, creator.msp_id).opening
        if opening is None or not opening.scores:
            raise RuntimeError("the job has given no scores")
    row = f"scoring memory: {kind}: a {'masked' if is_masked else 'plain'} job that"
    note = f"M is {4 * weights / 1e9:g} GB. The figures are a process's peak memory beyond its model and libraries."
    return [
        results.Result(f"{row} only trains", round(trainer, 1), 3, "M", note),
        results.Result(f"{row} trains and scores", round(max(scorers), 1), _TARGET, "M"),
    ]


def _take_part(profile: str, number: int, kind: str, weights: int) -> int:
    """Run one organisation's job, and return the bytes by which that has raised the process's peak memory."""
    code = _CODES[kind](weights)
    scoring = {} if number >= _SCORERS else {"holdout": code.holdout, "evaluate": code.evaluate, "loss": code.loss}
    with fl.connect(profile) as me:
        before = peak_memory()
        me.train(
            _TASK, [number] * 100, model=code.model, fit=code.fit, progress=False, accept="plain-updates", **scoring
        )
    return peak_memory() - before


def main() -> None:
    """Measure each kind of model, or run one job of such a measurement."""
    parser = argparse.ArgumentParser(prog="python -m bench.scoring_memory", description=__doc__)
    parser.add_argument("--weights", type=int, default=WEIGHTS, help="the model's weights, a multiple of a million")
    parser.add_argument("--rounds", type=int, default=2, help="the task's number of rounds")
    parser.add_argument("--job", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.job:
        print(_take_part(**json.loads(input())))
        return
    runs = [(kind, is_masked) for is_masked in (True, False) for kind in _CODES]
    measured = [
        each for kind, is_masked in runs for each in measure(kind, given.weights, given.rounds, is_masked=is_masked)
    ]
    for result in measured:
        print(f"{result.name}: {result.value} {result.unit}")
    if given == parser.parse_args([]):
        results.save("scoring memory", measured)
        results.write_costs()


if __name__ == "__main__":
    main()
