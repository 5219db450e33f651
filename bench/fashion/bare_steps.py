"""Time the bare training steps on all cores, as a lower bound on the time that any framework needs.

Each core has a process with one thread, which needs less processor time than any sharing of a step among threads.
Its steps run in one compiled loop, with fabric-fl's settings of oneDNN.
Imports, reading the images and compiling are not timed.
"""

from __future__ import annotations

import multiprocessing
import os
import time
from concurrent.futures import ProcessPoolExecutor
from typing import Any

import numpy as np

from bench.fashion import data
from bench.fashion.runs import Run


def seconds(run: Run) -> float:
    """Return the elapsed seconds of a benchmark run's SGD steps if they are spread evenly over all CPU cores.

    No federated framework is involved, so this is a lower bound on the time that any framework needs.
    """
    cores, context = len(os.sched_getaffinity(0)), multiprocessing.get_context("spawn")
    with context.Manager() as manager, ProcessPoolExecutor(cores, context) as pool:
        start = manager.Barrier(cores)
        return max(pool.map(_share, [run] * cores, [cores] * cores, [start] * cores))


def _share(run: Run, cores: int, start: Any) -> float:
    """Run one core's share of a benchmark run's SGD steps on one thread, and return the seconds that they took."""
    os.environ["TF_MKL_OPTIMIZE_PRIMITIVE_MEMUSE"] = "0"
    import tensorflow as tf

    tf.config.threading.set_intra_op_parallelism_threads(1)
    tf.config.threading.set_inter_op_parallelism_threads(1)
    x, y = (tf.constant(np.concatenate(arrays)) for arrays in zip(*run.examples()[0].values(), strict=True))
    model, loss = data.network(run.seed), tf.keras.losses.SparseCategoricalCrossentropy()
    optimizer = tf.keras.optimizers.legacy.SGD(data.LEARNING_RATE, momentum=data.MOMENTUM)  # one fused operation

    @tf.function(input_signature=[tf.TensorSpec((None, data.BATCH_SIZE), tf.int64)])
    def train(batches: Any) -> None:
        """Take one optimiser step for each batch of image indices."""
        for rows in batches:
            with tf.GradientTape() as tape:
                value = loss(tf.gather(y, rows), model(tf.gather(x, rows), training=True))
            optimizer.apply_gradients(zip(tape.gradient(value, model.weights), model.weights, strict=True))

    steps = run.rounds * len(y) // (data.BATCH_SIZE * cores)
    batches = np.random.default_rng(run.seed).integers(len(y), size=(steps, data.BATCH_SIZE))
    train(batches[:2])
    start.wait()
    began = time.monotonic()
    train(batches)
    return time.monotonic() - began
