"""`python -m bench.sketches`: its estimate against the formula, and its partner and payments on made-up updates."""

import math
from types import SimpleNamespace

import numpy as np
import pytest
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from bench.fashion.data import Examples
from bench.sketches import pay
from bench.sketches.estimate import SketchedMovements
from bench.sketches.partner import Partner, cosines, owners_found
from bench.sketches.sketching import projection, sketch
from bench.sketches.training import Run
from fabric_fl.aggregation import ModelBlob, Tensors

pytestmark = pytest.mark.filterwarnings("ignore:np.find_common_type:DeprecationWarning")  # raised inside scipy 1.9

K, SIZE = 64, 3000
EXAMPLES = (100, 150, 200, 50)
SEED = bytes(range(32))


def matrix(seed, size=SIZE):
    stream = Cipher(algorithms.AES(seed), modes.CTR(bytes(16))).encryptor().update(bytes(2 * size))
    cells = np.frombuffer(stream, "<u2") % (2 * K)
    signs = np.zeros((K, size))
    signs[cells % K, np.arange(size)] = np.where(cells < K, 1, -1)
    return signs


def scores_in_a_bowl(movements, target, has_gradient):
    """Return the scores if the loss is half the squared distance from the target."""
    if has_gradient:
        return movements.scores_by_slope(movements.halfway().tensors.flat() - target)
    return movements.scores_by_losses(lambda model: 0.5 * float(np.sum((model.tensors.flat() - target) ** 2)))


def drawn():
    """Return four updates, of which the last is clipped, the last mean update, the model and the loss's minimum."""
    common, last, model, *own = np.random.default_rng(1).normal(size=(7, SIZE)) / SIZE**0.5
    updates = (common + 0.5 * last + np.array(own)) * [[1], [0.8], [1.1], [5]]
    return updates, last, model, model - 3 * common - own[0] - last


def estimate(updates, last, model, seed=SEED):
    means = [np.average(updates, axis=0, weights=EXAMPLES).astype(np.float32), last.astype(np.float32)]
    base = ModelBlob(Tensors.in_order([("w", model.astype(np.float32))]))
    return SketchedMovements(projection(seed, SIZE), updates @ matrix(seed).T, means, base)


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
    scores = scores_in_a_bowl(estimate(updates, last, model), target, has_gradient)
    expected = slow(updates, np.array([mean, last, model]), model - mean / 2 - target)
    assert np.array(scores) == pytest.approx(np.array(expected), abs=1e-4)
    assert (expected[1] < expected[0] - 0.01).all()


def test_over_many_seeds_the_estimate_is_the_true_product():
    updates, last, model, target = drawn()
    updates[3] /= 5
    slope = model - np.average(updates, axis=0, weights=EXAMPLES) / 2 - target
    estimates = [estimate(updates, last, model, bytes([seed] * 32)).scores_by_slope(slope)[0] for seed in range(100)]
    assert np.mean(estimates, axis=0) == pytest.approx(updates @ slope / 4, abs=0.02)
    assert np.ptp(updates @ slope / 4) > 0.2


@pytest.mark.parametrize("has_gradient", [True, False])
@pytest.mark.parametrize(("of_last", "of_model"), [(1, 0), (0.5, 0.1), (0, 0)])
def test_what_all_knew_has_nothing_new(has_gradient, of_last, of_model):
    updates, last, model, target = drawn()
    updates[0] = of_last * last + of_model * model
    helped, new = scores_in_a_bowl(estimate(updates, last, model), target, has_gradient)
    assert new[0] == pytest.approx(0, abs=1e-5)
    assert min(new[1:]) > 0.1
    assert (helped[0] > 0.01) == bool(of_last)


def run_of(updates):
    """Return a run of these updates, `[rounds, members, weights]`, whose first model is zero."""
    parts = [Examples(np.zeros(size), np.zeros(size)) for size in EXAMPLES]
    means = np.average(updates, axis=1, weights=EXAMPLES).astype(np.float32)
    return Run(parts, parts, means - np.cumsum(means, axis=0), updates.astype(np.float32), means)


def test_a_partner_rebuilds_what_lies_along_its_examples_and_little_else():
    random = np.random.default_rng(2)
    examples, unknown = random.normal(size=(2, 4, SIZE)) / SIZE**0.5

    def cosine(lasting, given):
        run = run_of(np.tile(lasting, (3, 1, 1)))
        partner = Partner(run, sketch(run, 0))
        assert partner.others == [0, 2, 3]
        return cosines(partner.rebuild(given), (run.updates[0] - run.means[0])[partner.others]).mean()

    of_random_sums = (3 * K / SIZE) ** 0.5
    assert cosine(examples, None) == pytest.approx(of_random_sums, abs=0.04)
    assert cosine(examples, examples) > 0.95
    assert cosine(unknown, examples) < of_random_sums


def test_without_sketches_a_partner_knows_updates_that_differ_only_by_their_members_sizes():
    shared, own = np.random.default_rng(4).normal(size=(2, 3, SIZE)) / SIZE**0.5
    updates = shared[:, np.newaxis] * np.array(EXAMPLES)[:, np.newaxis] / 200
    updates[:, 1] = own
    run = run_of(updates)
    partner = Partner(run, sketch(run, 0))
    differences = run.updates.sum(axis=0) - run.means.sum(axis=0)
    assert partner.guess_from_sizes() == pytest.approx(differences[[0, 2, 3]], abs=1e-6)


def test_an_owner_is_found_if_its_loss_is_lower_and_a_tie_counts_half():
    # Each of two members has two records. The first wins both of its own; the second loses one and ties one.
    assert owners_found(np.array([[1, 1, 1, 2], [2, 2, 2, 2]])) == 2.5 / 4


def test_a_member_that_sends_zeros_is_paid_only_in_a_masked_group():
    target = np.full(SIZE, SIZE**-0.5)
    updates = -0.1 * target + np.random.default_rng(3).normal(size=(3, 4, SIZE)) * 0.1 / SIZE**0.5
    updates[:, 0] = 0
    run, bowl = run_of(updates), SimpleNamespace(gradient=lambda weights, _: weights - target)
    assert pay.masked(run) == pytest.approx([1] * 4)
    for paid in (pay.plain(run, bowl), pay.sketched(run, bowl, sketch(run, 0))):
        assert (paid[0], paid.sum()) == pytest.approx((0, 4))
        assert paid[1:].min() > 1
