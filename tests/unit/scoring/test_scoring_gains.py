"""The gains that `merit` and `standing` score, compared with a slow, literal implementation of the formulas."""

import math
from dataclasses import replace

import numpy as np
import pytest
from masked_rounds import MaskedRound, members
from rounds_on_disk import make_round, random_model, write_update

from fabric_fl.aggregation import ModelBlob, Tensors, aggregate, read_model
from fabric_fl.scoring import gains, score_gains
from fabric_fl.scoring.gains import Differences, Movements
from fabric_fl.scoring.updates import Held, Updates

F = 24


def bowl(target):
    """A loss whose gradient is known: half the squared distance from a point."""

    def evaluate(model):
        return {"loss": 0.5 * float(np.sum((model.tensors.flat().astype(np.float64) - target) ** 2))}

    def gradient(model):
        return Tensors({name: array.astype(np.float64) - target for name, array in model.tensors.items()})

    return evaluate, gradient


def slow(deltas, earlier, base, target):
    """The formulas over plain vectors: every d_i, every new_i, the gradient halfway."""
    moves = [-np.asarray(delta, float) for delta in deltas]
    k, lengths = len(moves), [float(np.linalg.norm(move)) for move in moves]
    middle = float(np.median(lengths))
    d = [move * min(1, 1.5 * middle / length if length else 1) / k for move, length in zip(moves, lengths, strict=True)]
    g = base + 0.5 * sum(d) - target
    gained = []
    for move in d:
        new = move
        if earlier:
            known = -np.array(earlier, float).T
            new = move - known @ np.linalg.lstsq(known, move, rcond=None)[0]
        gained.append(min(-g @ move, -g @ new))
    return gained


def rows(*deltas):
    return Updates([(0, np.array([np.rint(np.asarray(delta) * 2**F) for delta in deltas], np.float32))])


def blob(*weights):
    return ModelBlob(Tensors.in_order([("w", np.array(weights, np.float32))]))


def test_gains_match_an_example_worked_out_by_hand():
    # From 0 towards 4: movements of 2 and 1, halved because there are two. Halfway is 0.75, where the slope is -3.25.
    evaluate, gradient = bowl(4.0)
    gained = gains(rows([-2.0], [-1.0]), 2, F, blob(0.0), lambda model: evaluate(model)["loss"], gradient)
    assert gained == pytest.approx([3.25, 1.625])
    assert sum(gained) == pytest.approx(8 - 0.5 * 2.5**2)  # on a bowl the gains add up to what the round gained


@pytest.mark.parametrize("known", [0, 1, 3])
@pytest.mark.parametrize("seed", range(5))
def test_gains_are_those_of_the_formulas(seed, known):
    generator = np.random.default_rng(seed)
    deltas, earlier = generator.normal(size=(4, 30)), generator.normal(size=(known, 30))
    deltas[seed % 4] *= 10  # one that is much too long
    base = generator.normal(size=30).astype(np.float32)
    evaluate, gradient = bowl(0.5)
    gained = gains(rows(*deltas, *earlier), 4, F, blob(*base), lambda model: evaluate(model)["loss"], gradient)
    assert gained == pytest.approx(slow(deltas, list(earlier), base, 0.5), abs=1e-5)


def small_round(known=2):
    """Four updates that are short beside the way to the bowl's bottom, as in training; and their exact scores."""
    generator = np.random.default_rng(known)
    deltas, earlier = 0.02 * generator.normal(size=(4, 30)), 0.02 * generator.normal(size=(known, 30))
    base = generator.normal(size=30).astype(np.float32)
    movements = Movements(rows(*deltas, *earlier), 4, F, blob(*base), model_is_known=True)
    return movements, np.array([slow(deltas, [], base, 0.5), slow(deltas, [*earlier, base], base, 0.5)])


def counted_loss(seen=lambda weights: weights, returned=lambda loss: loss):
    """The bowl's loss, perhaps with rounding, and the list of the models that it was called with."""
    calls = []

    def loss(model):
        calls.append(model)
        return returned(bowl(0.5)[0](blob(*seen(model.tensors.flat())))["loss"])

    return loss, calls


@pytest.mark.parametrize("known", [0, 2])
def test_merit_treats_the_base_model_like_an_earlier_update(known):
    movements, exact = small_round(known)
    assert np.array(movements.scores(None, bowl(0.5)[1])) == pytest.approx(exact, abs=1e-6)


@pytest.mark.parametrize("gradient", [None, lambda model: None])
def test_without_a_gradient_each_movement_costs_one_evaluation(gradient):
    (movements, exact), (loss, calls) = small_round(), counted_loss()
    assert np.array(movements.scores(loss, gradient)) == pytest.approx(exact, abs=0.002 * abs(exact).max())
    assert len(calls) == 2 * 4 + 2


def test_an_update_that_is_wholly_new_is_evaluated_once():
    loss, calls = counted_loss()
    # Halfway is 0.15, where the slope is -0.35. A step of a twentieth adds a fortieth of the movement's square.
    assert gains(rows([-0.4], [-0.2]), 2, F, blob(0.0), loss) == pytest.approx([0.069, 0.03475], abs=1e-6)
    assert len(calls) == 2 + 2


@pytest.mark.parametrize(
    "rounding",
    [{"seen": np.float16}, {"returned": lambda loss: round(loss, 3)}, {"returned": lambda loss: round(loss, 2)}],
    ids=["weights in 16 bits", "three decimals", "two decimals"],
)
def test_a_coarse_loss_is_compared_between_both_ends_of_each_movement(rounding):
    (movements, exact), (loss, calls), differences = small_round(), counted_loss(**rounding), Differences()
    counts = []
    for _ in range(3):
        calls.clear()
        assert np.array(movements.scores(loss, None, differences)) == pytest.approx(exact, abs=0.2 * abs(exact).max())
        counts.append(len(calls))
    assert counts[0] == counts[1] > counts[2] == 4 * 4  # Small steps are tried in two rounds.


@pytest.mark.parametrize("largest", [1e-3, 1e-4, 3e-5])
def test_gains_that_are_tiny_beside_a_float32_loss_keep_their_shares(largest):
    exact = largest * np.linspace(0.1, 1, 10)
    gained = Differences().gains(lambda offset: float(np.float32(2.3 - offset[0])), exact[:, None])
    assert abs(gained / gained.sum() - exact / exact.sum()).sum() / 2 < 0.005


def test_one_coarse_round_does_not_end_the_small_steps():
    movements, differences = small_round()[0], Differences()
    for _ in range(3):
        movements.scores(lambda model: 1.0, None, differences)
        loss, calls = counted_loss()
        movements.scores(loss, None, differences)
        assert len(calls) == 2 * 4 + 2


def test_shrinking_the_initial_model_helps_but_has_no_novelty():
    # The weights go from (3, 4) half the way to the best ones, (0, 0): the loss falls from 12.5 to 3.125.
    _, gradient = bowl(0.0)
    helped, new = Movements(rows([1.5, 2.0]), 1, F, blob(3.0, 4.0), model_is_known=True).scores(None, gradient)
    assert (helped, new) == ([pytest.approx(9.375)], [pytest.approx(0, abs=1e-6)])


def test_copies_of_last_rounds_updates_gain_nothing():
    generator = np.random.default_rng(6)
    earlier = generator.normal(size=(3, 30))
    copies = [earlier[1], earlier.mean(axis=0), 0.3 * earlier[0] + 0.4 * earlier[2]]
    _, gradient = bowl(10.0)
    gained = gains(rows(*copies, *earlier), 3, F, blob(*np.zeros(30)), lambda model: 0.0, gradient)
    assert max(gained) < 1e-5


def test_gains_ignore_duplicate_and_zero_updates_of_the_last_round():
    generator = np.random.default_rng(7)
    honest, known = generator.normal(size=(2, 30))
    _, gradient = bowl(1.0)
    one, three = (
        gains(rows(honest, *([known] * times), *([0 * known] * times)), 1, F, blob(*np.zeros(30)), None, gradient)
        for times in (1, 3)
    )
    assert one == pytest.approx(three, abs=1e-6)


def test_zero_update_gains_nothing():
    _, gradient = bowl(4.0)
    gained = gains(rows([-2.0], [-2.0], [0.0]), 3, F, blob(0.0), None, gradient)
    assert gained[2] == 0
    assert gained[0] == gained[1] > 0


def test_gains_are_none_if_the_loss_is_nan():
    assert gains(rows([-2.0], [-1.0]), 2, F, blob(0.0), lambda model: math.nan) is None


def committed(directory, inputs):
    generator, layout = np.random.default_rng(9), random_model(np.random.default_rng(0))
    drawn = Tensors(
        {name: generator.integers(-999, 999, array.shape).astype(np.int32) for name, array in layout.items()}
    )
    return write_update(directory, "Org9MSP", drawn, 10)


@pytest.mark.parametrize("held", [0, 1 << 24])
def test_a_round_on_disk_is_scored_whether_it_fits_into_memory_or_not(tmp_path, monkeypatch, held):
    monkeypatch.setattr("fabric_fl.scoring.updates.MAX_CACHED_ELEMENTS", held)
    monkeypatch.setattr("fabric_fl.scoring.updates.BLOCK", 7)
    inputs = make_round(tmp_path, bound=1 << 20, count=4)
    refused = replace(inputs.updates[3], num_examples=0)  # the fourth claims no examples and is left out
    inputs = replace(inputs, updates=(*inputs.updates[:3], refused))
    result, earlier = aggregate(inputs, tmp_path), committed(tmp_path, inputs)
    evaluate, gradient = bowl(3.0)

    scores = score_gains(inputs, result, [(earlier,)], evaluate, gradient)

    def values(file):
        return np.frombuffer(file.path.read_bytes()[-4 * 41 :], "<i4") * 2.0**-F

    base = read_model(inputs.model.path, inputs.model.digest, inputs.model.size).tensors.flat()
    expected = slow([values(update) for update in inputs.updates[:3]], [values(earlier)], base, 3.0)
    assert list(scores.scores) == ["Org1MSP", "Org2MSP", "Org3MSP"]
    assert list(scores.scores.values()) == pytest.approx([1e6 * gain for gain in expected], abs=5)
    assert scores == score_gains(inputs, result, [(earlier,)], evaluate, gradient)  # again the same integers
    after = read_model(result.model.path, result.model.digest, result.model.size)
    assert scores.metrics == {"loss": round(1e6 * evaluate(after)["loss"])}


def test_after_aborted_runs_each_member_is_credited_with_its_first_update(tmp_path):
    inputs = make_round(tmp_path, bound=1 << 20, count=3)
    first, second = (make_round(tmp_path / str(seed), bound=1 << 20, count=3, seed=seed).updates for seed in (1, 2))
    result, earlier = aggregate(inputs, tmp_path), committed(tmp_path, inputs)
    base = read_model(inputs.model.path, inputs.model.digest, inputs.model.size).tensors.flat().astype(float)

    # Org1MSP delivered in both aborted runs, Org2MSP only in the second, and Org3MSP in neither.
    scores = score_gains(inputs, result, [(earlier,)], *bowl(0.0), merit=True, aborted=[first[:1], second[:2]])

    def move(file):
        return np.frombuffer(file.path.read_bytes()[-4 * 41 :], "<i4") * -(2.0**-F) / 3

    def gain(update, *readable):
        known = np.array([base, *map(move, (earlier, *readable))]).T
        return -slope @ (move(update) - known @ np.linalg.lstsq(known, move(update), rcond=None)[0])

    slope = base + 0.5 * sum(map(move, inputs.updates))
    helped = [-slope @ move(update) for update in inputs.updates]
    new = [gain(first[0]), gain(second[1], first[0]), gain(inputs.updates[2], first[0], second[1])]
    assert list(scores.scores.values()) == pytest.approx(1e6 * np.array(helped), abs=5)
    assert list(scores.new.values()) == pytest.approx(1e6 * np.minimum(helped, new), abs=5)


def test_cached_updates_of_the_last_round_are_not_read_again(tmp_path):
    evaluate, gradient = bowl(3.0)
    held, earlier = Held(), []
    for number, count in enumerate((3, 5, 2, 4, 4)):
        inputs = make_round(tmp_path / str(number), bound=1 << 20, count=count, seed=number)
        result = aggregate(inputs, tmp_path / str(number))
        expected = score_gains(inputs, result, earlier, evaluate, gradient)
        for (update,) in earlier:
            update.path.unlink()
        assert score_gains(inputs, result, earlier, evaluate, gradient, held) == expected
        assert len(set(expected.scores.values())) == count
        earlier = inputs.rows(inputs.updates)


def test_round_with_an_infinite_loss_has_metrics_but_no_scores(tmp_path):
    inputs = make_round(tmp_path, bound=1 << 20)
    result = aggregate(inputs, tmp_path)
    scores = score_gains(inputs, result, [], lambda model: {"loss": math.inf, "accuracy": 0.5})
    assert scores.to_record() == {"scores": {}, "metrics": {"accuracy": 500_000, "loss": 10**12}}


def masked_gains(folder, groups):
    people = members(6, (10, 20, 30, 40, 50, 60))
    round_ = MaskedRound.of(people, groups)
    deltas = np.random.default_rng(3).uniform(-1, 1, (6, 5)).astype(np.float32)
    inputs = round_.inputs(folder, deltas, [person.name for person in people])
    evaluate, gradient = bowl(1.0)
    return round_, deltas, score_gains(inputs, aggregate(inputs, folder), [], evaluate, gradient)


def test_masked_round_scores_the_mean_of_each_group(tmp_path):
    round_, deltas, scores = masked_gains(tmp_path, 2)
    names = [member.name for member in round_.members]
    means = [
        np.average([deltas[names.index(name)] for name in group], axis=0, weights=list(group.values()))
        for group in round_.weights()
    ]
    expected = {min(group): 1e6 * gain for group, gain in zip(round_.weights(), slow(means, [], 0, 1.0), strict=True)}
    assert scores.scores == pytest.approx(expected, abs=20)


def test_single_masked_group_gets_no_score(tmp_path):
    _, _, scores = masked_gains(tmp_path, 1)
    assert scores.scores == {}
    assert set(scores.metrics) == {"loss"}
