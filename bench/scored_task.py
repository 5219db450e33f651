"""The process of `bench.many` in which all organisations of a local network train a tiny model, with scores.

    python -m bench.scored_task ENGINE ORGANISATIONS BLOCK_MS ROUNDS

It uses only released names, so that it runs with any checkout of fabric-fl. It starts the network, trains and stops the
network. After each of these steps, it prints a line of JSON, and before the last two, it waits for a line.
"""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from typing import Any
from unittest.mock import patch

import numpy as np

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.learning import describe_mlp

_LAYERS = (20, 8, 1)
_EXAMPLES = 100
_TOKENS = 1_000_000
_PATIENCE_S = 900  # No round leaves out a slow organisation.


def main(engine: str, count: int, block_ms: int, rounds: int) -> None:
    """Run the task, and print the network's folder and that of the fabric-fl which runs it."""
    features = np.random.default_rng(0).normal(size=(count, _EXAMPLES, _LAYERS[0])).astype(np.float32)
    data = {f"Shop {number}": (x, (x[:, 0] > 0).astype(int)) for number, x in enumerate(features)}
    usual_up, started = network.up, []

    def up(consortium: network.Consortium, **options: Any) -> network.RunningNetwork:
        started.append(usual_up(replace(consortium, batch=network.Batch(timeout_ms=block_ms)), **options))
        return started[0]

    with patch.object(network, "up", up):  # `local_network` has no argument for the batch timeout.
        local = fl.local_network(list(data), tokens=_TOKENS, engine=engine)
    with local:
        fields = {"k": count, "min_updates": count, "patience_s": _PATIENCE_S, "seed": 0, "budget": _TOKENS}
        local["Shop 0"].create_task("tiny", describe_mlp(_LAYERS), rounds=rounds, masking=False, **fields)
        _answer(profile=str(started[0].profiles()[0]), package=fl.__path__[0])
        if sys.stdin.readline():
            local.train("tiny", data, holdout=0.3, progress=False)
            _answer()
            sys.stdin.readline()
    _answer()


def _answer(**values: str) -> None:
    print(json.dumps(values), flush=True)


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
