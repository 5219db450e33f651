"""Time the masking in Flower's SecAgg+ client, from its published package, as a baseline.

    PYTHON bench/flower.py SIZE MEMBERS REPEATS

PYTHON is the interpreter of a separate environment with `flwr`, whose dependencies conflict with fabric-fl's. The
script imports nothing from fabric-fl. It prints Flower's version, and the seconds that each masking of an update of
SIZE bytes for MEMBERS took.
"""

from __future__ import annotations

import json
import os
import sys
import time
from importlib import import_module
from importlib.metadata import version

import numpy as np

os.environ["FLWR_TELEMETRY_ENABLED"] = "0"  # before flwr is imported, which reads it then

EXAMPLES = 1000


def main(size: int, members: int, repeats: int) -> None:
    """Time how long Flower's SecAgg+ client takes to mask an update, and print the result as JSON."""
    from flwr.common import ndarrays_to_parameters  # type: ignore[import-not-found]
    from flwr.common.secure_aggregation.secaggplus_constants import Key  # type: ignore[import-not-found]

    # Its package shadows it with a function.
    client = import_module("flwr.client.mod.secure_aggregation.secaggplus_mod")
    setup = {  # the defaults of Flower's SecAggPlusWorkflow
        Key.SAMPLE_NUMBER: members,
        Key.SHARE_NUMBER: members,
        Key.THRESHOLD: members // 2 + 1,
        Key.CLIPPING_RANGE: 8.0,
        Key.TARGET_RANGE: 1 << 22,
        Key.MOD_RANGE: 1 << 32,
        Key.MAX_WEIGHT: float(EXAMPLES),
    }
    states = {number: client.SecAggPlusState(nid=number) for number in range(1, members + 1)}
    keys = {}
    for number, state in states.items():
        public = client._setup(state, dict(setup))
        keys[str(number)] = [public[Key.PUBLIC_KEY_1], public[Key.PUBLIC_KEY_2]]
    shares = {number: client._share_keys(state, dict(keys)) for number, state in states.items()}
    received = {
        Key.SOURCE_LIST: [number for number in states if number != 1],
        Key.CIPHERTEXT_LIST: [
            share[Key.CIPHERTEXT_LIST][share[Key.DESTINATION_LIST].index(1)]
            for number, share in shares.items()
            if number != 1
        ],
    }
    delta = np.random.default_rng(1).normal(0, 0.01, size // 4).astype(np.float32)
    parameters, seconds = ndarrays_to_parameters([delta]), []
    for _ in range(repeats):
        began = time.perf_counter()
        client._collect_masked_vectors(states[1], received, EXAMPLES, parameters)
        seconds.append(time.perf_counter() - began)
    print(json.dumps({"version": version("flwr"), "seconds": seconds}))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
