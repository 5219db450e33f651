"""The baseline of the round benchmarks: FedAvg in plain TensorFlow Federated, in memory.

    python -m bench.reference

It runs as a separate process, and reads one JSON request per line from standard input.
"""

from __future__ import annotations

import json
import signal
import sys
import time
from pathlib import Path
from typing import Any

from bench.workload import EXAMPLES, LOSS, ORGANISATIONS, SIZES, TRAINING, Size, examples, keras_model
from fabric_fl.aggregation import write
from fabric_fl.learning import describe_keras_model
from fabric_fl.learning.tff.model import make_optimizer, model_fn
from fabric_fl.learning.tff.runtime import libraries, tensorflow


class Reference:
    """Times FedAvg rounds in plain TensorFlow Federated (TFF), as the baseline of the round benchmarks.

    It keeps one TFF learning process, from `build_weighted_fed_avg`, for each model size.
    """

    def __init__(self) -> None:
        self._processes: dict[str, Any] = {}
        self._states: dict[str, Any] = {}

    def describe(self, size: Size, path: Path) -> dict[str, Any]:
        """Write a Keras model's initial weights to `path`, and return the `model` field of a task specification."""
        description = describe_keras_model(keras_model(size), LOSS)
        return description.to_spec(write(description.initial, path))

    def rounds(self, size: Size, count: int) -> list[float]:
        """Run `count` FedAvg rounds in TensorFlow Federated, and return the seconds of each.

        The first call for a model size also runs two warm-up rounds, which are not returned.
        """
        libs = libraries()
        warm_up = 0
        if size.label not in self._processes:
            warm_up = 2
            spec = (libs.tf.TensorSpec((None, 64), libs.tf.float32), libs.tf.TensorSpec((None,), libs.tf.int32))
            architecture = keras_model(size).to_json()
            process = libs.tff.learning.algorithms.build_weighted_fed_avg(
                model_fn(architecture, LOSS, spec),
                client_optimizer_fn=make_optimizer(TRAINING["optimizer"], TRAINING["learning_rate"]),
            )
            self._processes[size.label], self._states[size.label] = process, process.initialize()
        process, state = self._processes[size.label], self._states[size.label]
        data = [self._client_dataset(index) for index in range(ORGANISATIONS)]
        seconds = []
        for _ in range(warm_up + count):
            began = time.perf_counter()
            state = process.next(state, data).state
            seconds.append(time.perf_counter() - began)
        self._states[size.label] = state
        return seconds[warm_up:]

    def _client_dataset(self, index: int) -> Any:
        """Return the shuffled and batched `tf.data.Dataset` of the simulated client with this index."""
        dataset = tensorflow().data.Dataset.from_tensor_slices(examples(index, EXAMPLES))
        return dataset.shuffle(EXAMPLES, seed=index).repeat(TRAINING["epochs"]).batch(TRAINING["batch_size"])


def main() -> None:
    """Answer JSON requests on stdin: describe a model, or time its rounds in TensorFlow Federated."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Otherwise TFF's own subprocess would keep running.
    reference, sizes = Reference(), {size.label: size for size in SIZES}
    libraries()
    for line in sys.stdin:
        request = json.loads(line)
        size = sizes[request["size"]]
        if "path" in request:
            answer: Any = reference.describe(size, Path(request["path"]))
        else:
            answer = reference.rounds(size, request["rounds"])
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
