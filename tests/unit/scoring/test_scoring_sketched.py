"""Scores from sketches, against the formula with an explicit matrix and against the scores of plain updates."""

import math

import numpy as np
import pytest
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from masked_rounds import MaskedRound, members

from fabric_fl.aggregation import ModelBlob, Tensors, aggregate
from fabric_fl.aggregation.masking.sketch import Projection
from fabric_fl.scoring.sketched import SketchedMovements, score_sketches

K, SIZE = 64, 3000
EXAMPLES = (100, 150, 200, 50)
SEED = bytes(range(32))


def matrix(seed, size=SIZE):
    stream = Cipher(algorithms.AES(seed), modes.CTR(bytes(16))).encryptor().update(bytes(2 * size))
    cells = np.frombuffer(stream, "<u2") % (2 * K)
    signs = np.zeros((K, size))
    signs[cells % K, np.arange(size)] = np.where(cells < K, 1, -1)
    return signs


def bowl(target):
    def loss(model):
        return 0.5 * float(np.sum((model.tensors.flat().astype(np.float64) - target) ** 2))

    return loss, lambda model: Tensors({name: array - target for name, array in model.tensors.items()})


def drawn():
    """Return four updates, of which the last is clipped, the last mean update, the model and the loss's minimum."""
    common, last, model, *own = np.random.default_rng(1).normal(size=(7, SIZE)) / SIZE**0.5
    updates = (common + 0.5 * last + np.array(own)) * [[1], [0.8], [1.1], [5]]
    return updates, last, model, model - 3 * common - own[0] - last


def estimate(updates, last, model, seed=SEED, is_late=()):
    means = [np.average(updates, axis=0, weights=EXAMPLES).astype(np.float32), last.astype(np.float32)]
    base = ModelBlob(Tensors.in_order([("w", model.astype(np.float32))]))
    return SketchedMovements(Projection(seed, K), updates @ matrix(seed).T, EXAMPLES, means, base, is_late)


def without(vector, known):
    return vector - known.T @ np.linalg.lstsq(known.T, vector, rcond=None)[0]


def slow(updates, known, slope):
    """Return `helped` and `new` by the formula. The first row of `known` is this round's mean update."""
    signs, factor = matrix(SEED), K / (K - len(known))
    fits = [np.linalg.lstsq(signs @ known.T, signs @ update, rcond=None)[0] for update in updates]
    rests = [signs @ (update - c @ known) for update, c in zip(updates, fits, strict=True)]
    lengths = [math.sqrt((c @ known) @ (c @ known) + factor * r @ r) for c, r in zip(fits, rests, strict=True)]
    clipped = np.minimum(1, 1.5 * np.median(lengths) / np.array(lengths)) / len(updates)

    def products(v):
        return clipped * [c @ known @ v + factor * r @ (signs @ v) for c, r in zip(fits, rests, strict=True)]

    return products(slope), np.minimum(products(slope), products(without(slope, known[1:])))


@pytest.mark.parametrize("has_gradient", [True, False])
def test_scores_follow_the_formula_with_or_without_a_gradient(has_gradient):
    updates, last, model, target = drawn()
    mean = np.average(updates, axis=0, weights=EXAMPLES)
    loss, gradient = bowl(target)
    scores = estimate(updates, last, model).scores(loss, gradient if has_gradient else None)
    expected = slow(updates, np.array([mean, last, model]), model - mean / 2 - target)
    assert np.array(scores) == pytest.approx(np.array(expected), abs=1e-4)
    assert (expected[1] < expected[0] - 0.01).all()


def test_over_many_seeds_the_estimate_is_the_true_product():
    updates, last, model, target = drawn()
    updates[3] /= 5
    slope = model - np.average(updates, axis=0, weights=EXAMPLES) / 2 - target
    found = [estimate(updates, last, model, bytes([seed] * 32)).scores_by_slope(slope)[0] for seed in range(100)]
    assert np.mean(found, axis=0) == pytest.approx(updates @ slope / 4, abs=0.02)
    assert np.ptp(updates @ slope / 4) > 0.2


@pytest.mark.parametrize("has_gradient", [True, False])
@pytest.mark.parametrize(("of_last", "of_model"), [(1, 0), (0.5, 0.1), (0, 0)])
def test_what_all_knew_has_nothing_new(has_gradient, of_last, of_model):
    updates, last, model, target = drawn()
    updates[0] = of_last * last + of_model * model
    loss, gradient = bowl(target)
    helped, new = estimate(updates, last, model).scores(loss, gradient if has_gradient else None)
    assert new[0] == pytest.approx(0, abs=1e-5)
    assert min(new[1:]) > 0.1
    assert (helped[0] > 0.01) == bool(of_last)


def test_a_late_member_gets_nothing_for_the_sum_of_the_others():
    updates, last, model, target = drawn()
    updates[0] = np.average(updates[1:], axis=0, weights=EXAMPLES[1:])
    punctual, late = (
        estimate(updates, last, model, is_late=[is_late, False, False, False]).scores(*bowl(target))[1]
        for is_late in (False, True)
    )
    assert punctual[0] > 0.1
    assert late == pytest.approx([0, *punctual[1:]], abs=1e-5)


@pytest.mark.parametrize("has_gradient", [True, False])
def test_zeros_throughout_score_zero(has_gradient):
    loss, gradient = bowl(1.0)
    zeros = np.zeros(SIZE)
    scores = estimate(np.zeros((4, SIZE)), zeros, zeros).scores(loss, gradient if has_gradient else None)
    assert scores == ([0] * 4, [0] * 4)


def test_a_model_whose_squares_overflow_counts_as_unknown():
    updates, last, _, slope = drawn()
    scores = estimate(updates, last, np.full(SIZE, 1e30)).scores_by_slope(slope)
    known = np.array([np.average(updates, axis=0, weights=EXAMPLES), last])
    assert np.array(scores) == pytest.approx(np.array(slow(updates, known, slope)), abs=1e-4)


def test_a_round_of_masked_files_is_scored_by_member(tmp_path):
    updates, last, _, target = drawn()
    people = members(4, EXAMPLES)
    names = [person.name for person in people]
    for folder in ("1", "2"):
        (tmp_path / folder).mkdir()
    before = MaskedRound.of(people).inputs(tmp_path / "1", np.tile(last, (4, 1)).astype(np.float32), names)
    round_ = MaskedRound.of(people, number=2)
    inputs = round_.inputs(tmp_path / "2", updates.astype(np.float32), names)
    weighted = (
        round_.weighing(person).weigh(Tensors.in_order([("k", update.astype(np.float32))])).flat()
        for person, update in zip(people, updates, strict=True)
    )
    sketches = {name: (matrix(SEED) @ x).astype(np.int32) for name, x in zip(names, weighted, strict=True)}
    arguments = (inputs, aggregate(inputs, tmp_path), before.rows(before.updates), Projection(SEED, K), sketches)
    loss, gradient = bowl(target)

    scores = score_sketches(*arguments, lambda model: {"loss": loss(model)}, gradient, scale=2.0)

    mean = np.average(updates, axis=0, weights=EXAMPLES)
    helped, new = slow(updates, np.array([mean, last]), -mean / 2 - target)  # The model is zero.
    assert scores.scores == pytest.approx(dict(zip(names, 2e6 * helped, strict=True)), abs=200)
    assert scores.new == pytest.approx(dict(zip(names, 2e6 * new, strict=True)), abs=200)
    assert scores.metrics["loss"] == pytest.approx(0.5e6 * np.sum((mean + target) ** 2), abs=200)
    unscored = score_sketches(*arguments, lambda model: {"loss": math.inf, "accuracy": 0.5})
    assert unscored.to_record() == {"scores": {}, "metrics": {"accuracy": 500_000, "loss": 10**12}}
