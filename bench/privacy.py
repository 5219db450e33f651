"""`python -m bench.privacy`: try to reconstruct patients' records from updates and their sums (gradient leakage).

The first layer of a dense network reveals its input: after one step on one patient, each of a neuron's weights has
changed by the patient's measurement times the change of its bias (Phong et al. 2018). The recovered input is compared
with every patient, and identifies one if the 30 measurements correlate by more than 0.99. See the manual.

References:
    Phong et al. 2018, Privacy-Preserving Deep Learning via Additively Homomorphic Encryption, section 3.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from bench import patients
from fabric_fl.aggregation import Tensors, UpdateHeader, quantise
from fabric_fl.aggregation.masking.keys import ROUND
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.self_test import MEMBERS, sample_key
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, masked_blob
from fabric_fl.learning import NumpyTrainer, TrainingTask, TrainResult, describe_mlp

F, BOUND = 24, 1 << 30
MASKED = 100
FOUND = 0.99
Array = np.ndarray[Any, Any]


def trained(x: Array, y: Array, seed: int = 0, epochs: int = 1) -> TrainResult:
    """Train a small network on these patients, and return the training result with its update."""
    described = describe_mlp([30, 16, 1], seed=0)
    task = TrainingTask("numpy-mlp", described.architecture, described.loss, "sgd", "0.1", epochs, 16, 1000)
    return NumpyTrainer((x, y)).train(task, described.initial, seed)


def recovered(update: Tensors) -> Array:
    """Reconstruct a training input from an update, as a neuron's weight changes divided by its bias change."""
    weights, biases = (array.astype(np.float64) for array in update.arrays()[:2])
    neuron = int(np.abs(biases).argmax())
    return np.asarray(weights[:, neuron] / biases[neuron])


def max_correlation(change: Array, everybody: Array) -> float:
    """Return the largest absolute correlation between a reconstructed input and any patient's measurements."""
    return float(max(abs(np.corrcoef(change, example)[0, 1]) for example in everybody))


def masked(x: Array, y: Array, number: int) -> Tensors:
    """Train on these patients, and return the update with the secure aggregation masks of round `number` added.

    This is all that the other members see of an individual update.
    """
    keys = {name: sample_key(name) for name in MEMBERS}  # fixed keys, for reproducible results
    others = {name: key.public for name, key in keys.items() if name != "Org1MSP"}
    secrets = keys["Org1MSP"].secrets(ROUND, "t", number, "Org1MSP", others)
    weighing = UpdateWeighting(1, 3, F, BOUND, {"rule": "none"})
    delta = trained(x, y).delta
    header = UpdateHeader("t", number, "Org1MSP", "0" * 64, 1, F)
    return masked_blob(header, weighing, delta, PairMask.of("Org1MSP", secrets)).tensors


def likeness_to_sum(sizes: Sequence[int], x: Array, y: Array) -> float:
    """Return the cosine similarity between the largest member's update and the weighted sum of all members' updates.

    It shows how much the sum reveals about that update. `sizes` are the members' numbers of records, largest first. The
    result is the median over ten random splits of the records.
    """
    cosines = []
    for seed in range(10):
        rows = np.random.default_rng(seed).permutation(len(x))
        parts, start = [], 0
        for size in sizes:
            mine = rows[start : start + size]
            parts.append(size * trained(x[mine], y[mine], seed, epochs=2).delta.flat().astype(np.float64))
            start += size
        total = np.sum(parts, axis=0)
        cosines.append(float(parts[0] @ total / np.linalg.norm(parts[0]) / np.linalg.norm(total)))
    return float(np.median(cosines))


def main() -> None:
    """Print how well patients can be reconstructed from plain updates, masked updates and their sums."""
    hospitals, test = patients.load()
    parts = [part for hospital in hospitals.values() for part in (hospital.train, hospital.holdout)] + [test]
    x, y = np.concatenate([part.x for part in parts]), np.concatenate([part.y for part in parts])
    first = slice(0, 1)
    plain = max_correlation(recovered(quantise(trained(x[first], y[first]).delta, F, BOUND)), x)
    hidden = [max_correlation(recovered(masked(x[first], y[first], number)), x) for number in range(1, MASKED + 1)]
    print(f"one patient, one step: the plain update shows the patient (correlation {plain:.4f});")
    print(f"{sum(value > FOUND for value in hidden)} of {MASKED} masked ones do (at most {max(hidden):.2f})\n")
    total = np.sum([trained(x[[row]], y[[row]]).delta.flat().astype(np.float64) for row in range(3)], axis=0)
    summed = trained(x[first], y[first]).delta.layout.split(total)
    print(f"the sum of three such updates: correlation {max_correlation(recovered(summed), x):.2f}\n")
    print("| examples of the members | cosine of the largest member's update with the sum |\n|---|--:|")
    for sizes in ((50, 50, 50), (150, 50, 50), (200, 20, 20), (50,) * 5, (50,) * 9):
        print(f"| {' : '.join(map(str, sizes))} | {likeness_to_sum(sizes, x, y):.3f} |")


if __name__ == "__main__":
    main()
