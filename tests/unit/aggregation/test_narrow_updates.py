"""Updates with 8 bits, and masked ones with 16: their rounding, their exact sum, and what makes them invalid."""

from dataclasses import replace
from fractions import Fraction

import independent_masking
import independent_round as independent
import numpy as np
import pytest
from masked_rounds import MaskedRound, members
from rounds_on_disk import BASE, TASK, F, make_round, with_bytes

from fabric_fl.aggregation import (
    BlobError,
    ModelBlob,
    StateBlob,
    Tensors,
    UpdateBlob,
    UpdateHeader,
    aggregate,
    decode,
    encode,
    read_model,
    write,
)
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.narrow import NarrowUpdate, last_changes, shared_shifts, widened
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, replace_mask
from fabric_fl.aggregation.narrowing import quantised_values
from fabric_fl.aggregation.quantisation import BLOCK
from fabric_fl.learning import TrainResult, make_update
from fabric_fl.scoring.shapley import shapley_round
from fabric_fl.scoring.updates import Held

SHAPES = ((150_001,), (0, 3), (), (7, 5))
"""More weights than are read at once, so that slices end within blocks and tensors."""
SIZES = (150_001, 0, 1, 35)
BOUND = 2**30


def tensors(values, shapes=None):
    values = np.asarray(values, np.float32)
    shapes = shapes or [values.shape]
    parts = np.split(values, np.cumsum([np.prod(shape, dtype=int) for shape in shapes])[:-1])
    return Tensors.in_order((f"l{i}", part.reshape(shapes[i])) for i, part in enumerate(parts))


def packed(delta, participant="Org1MSP", examples=100, **changes):
    facts = {"task": TASK, "round": 2, "participant": participant, "base": BASE, "f": F, "bound": BOUND, "bits": 8}
    return make_update(TrainResult(delta, examples), **facts | changes)


def values_of(blob, size):
    return np.array(independent.unpacked(blob.tensors.arrays()[0].tobytes(), size))


def plain_round(folder, shapes=SHAPES):
    """Return a round of three updates with 8 bits, and the values that the independent reader finds in them."""
    inputs, size = (
        replace(make_round(folder, shapes=shapes), bits=8, bound=BOUND),
        sum(np.prod(s, dtype=int) for s in shapes),
    )
    values = []
    for index, update in enumerate(inputs.updates):
        delta = np.random.default_rng(index).normal(size=size) * 10.0 ** -(np.arange(size) // 50 % 7)
        blob = packed(tensors(delta, shapes), update.participant, update.num_examples)
        inputs = with_bytes(inputs, index, encode(blob))
        values.append(values_of(blob, size))
    return inputs, np.array(values)


def masked_round(folder, shifts=((9, 0, 3, 12),) * 6):
    """Return a round of two groups of three with 16 bits, and each group's mean from the unmasked integers."""
    round_ = MaskedRound.of(members(6, range(100, 700, 100)), 2, number=2, bound=BOUND)
    inputs = make_round(folder, count=6, shapes=SHAPES)
    inputs, parts = replace(inputs, bits=16, bound=BOUND, f=20, groups=round_.weights()), {}
    for index, member in enumerate(round_.members):
        delta = tensors(np.random.default_rng(index).normal(0, 0.1, sum(SIZES)), SHAPES)
        header = UpdateHeader(TASK, 2, member.name, BASE, member.num_examples, 20, bits=16)
        update = NarrowUpdate.of(header, round_.weighing(member), delta, shifts[index])
        inputs = with_bytes(inputs, index, encode(update.masked(round_.mask(member))))
        parts[member.name] = update.steps.flat() * 2 ** np.repeat(shifts[index], SIZES)
    return inputs, np.array([sum(parts[update.participant] for update in row) for row in inputs.rows(inputs.updates)])


@pytest.fixture(params=[plain_round, masked_round])
def narrow_round(request, tmp_path):
    inputs, values = request.param(tmp_path)
    rows = inputs.rows(inputs.updates)
    return inputs, rows, values, np.array([sum(update.num_examples for update in row) for row in rows])


def test_the_sum_of_narrow_updates_is_exact(narrow_round, tmp_path):
    inputs, _, values, weights = narrow_round

    result = aggregate(inputs, tmp_path)

    assert not result.refused
    assert result.aggregate == independent.aggregate_digest((weights @ values).tolist())


@pytest.mark.parametrize("cached", [0, 1 << 24])
def test_scores_read_the_same_values_as_the_sum(narrow_round, cached, monkeypatch):
    monkeypatch.setattr("fabric_fl.scoring.updates.MAX_CACHED_ELEMENTS", cached)
    inputs, rows, values, _ = narrow_round
    layout = tensors(values[0], SHAPES).layout

    updates = Held().updates(rows, layout.size, BOUND if inputs.groups else None, layout)

    for row, coefficients in zip(values, np.eye(len(rows)), strict=True):
        np.testing.assert_array_equal(updates.combined(coefficients), row.astype(np.float32))


def test_shapley_values_of_narrow_updates_are_their_effects_on_a_linear_loss(narrow_round, tmp_path):
    inputs, _, values, weights = narrow_round
    everyone = [update.participant for update in inputs.updates]

    gains = shapley_round(inputs, everyone, aggregate, lambda model: float(model.tensors.flat()[0]), tmp_path)

    expected = 1e6 * values[:, 0] * weights / weights.sum() / 2**inputs.f
    assert [float(value) for value in gains.values()] == pytest.approx(expected, abs=2)


def test_8_bits_take_65_bytes_for_64_weights_and_the_same_bytes_again():
    delta = tensors(np.random.default_rng(0).normal(size=6400))
    data = encode(packed(delta))

    assert len(data) - 8 - int.from_bytes(data[:8], "little") == 6500
    assert data == encode(packed(delta)) == encode(decode(data))
    assert packed(delta, round=3, task="again").tensors == packed(delta).tensors != packed(delta, "Org2MSP").tensors


def test_rounding_to_8_bits_keeps_the_mean_of_values_below_a_step():
    delta = np.tile([1.0, *[0.001] * 63], 1000)  # The step is 2^-6, which is 15 times the small values.

    q = quantised_values(packed(tensors(delta)), tensors(delta).layout).flat().reshape(-1, 64)[:, 1:] / 2**F

    assert set(q.flat) == {0, 2**-6}
    assert q.mean() == pytest.approx(0.001, rel=0.07)  # over four standard errors


@pytest.mark.parametrize("bound", [1, 127, 1001, 2**30, 2**31 - 1])
def test_rounding_to_8_bits_stays_within_the_bound(bound):
    q = values_of(packed(tensors([200, -200] * 320), bound=bound), 640)

    assert 0.98 * bound <= np.abs(q).min() <= np.abs(q).max() <= bound


@pytest.mark.parametrize("size", [3, 5000])
@pytest.mark.parametrize("seed", range(5))
def test_the_norm_bound_holds_after_rounding_and_costs_little_length(size, seed):
    delta, rule = tensors(np.random.default_rng(seed).normal(size=size)), {"rule": "norm-bound", "norm": "0.1"}
    header = UpdateHeader(TASK, 2, "Org1MSP", BASE, 1, F, bits=16)
    masked = NarrowUpdate.of(header, UpdateWeighting(1, 4, F, BOUND, rule), delta, (10,))

    for q in values_of(packed(delta, rule=rule), size), 4 * masked.weighted().flat():
        assert 0.95 <= sum(int(value) ** 2 for value in q) / (Fraction("0.1") * 2**F) ** 2 <= 1


@pytest.mark.parametrize(("shift", "value"), [(25, 0), (255, 1), (24, 65), (24, 128)])
def test_an_invalid_shift_or_a_value_beyond_the_bound_excludes_an_update_with_8_bits(shift, value, tmp_path):
    inputs, _ = plain_round(tmp_path, [(64,)])
    data = inputs.updates[1].path.read_bytes()[:-65] + bytes([shift, value, *[0] * 63])

    assert aggregate(with_bytes(inputs, 1, data), tmp_path).refused == {"Org2MSP": "FL-BLOB-BOUND"}


def test_an_update_of_another_width_than_the_tasks_is_excluded(tmp_path):
    inputs, _ = plain_round(tmp_path, [(640,)])
    wide = encode(packed(tensors(np.ones(640)), "Org2MSP", 200, bits=32))

    assert aggregate(with_bytes(inputs, 1, wide), tmp_path).refused == {"Org2MSP": "FL-BLOB-SIZE"}


@pytest.mark.parametrize(("bits", "dtype", "shape"), [(16, "i2", (1, 65)), (8, "i4", (1, 65)), (8, "i1", (65,))])
def test_a_plain_update_with_other_tensors_than_its_width_requires_is_rejected(bits, dtype, shape):
    header = UpdateHeader(TASK, 2, "Org1MSP", BASE, 1, F, bits=bits)

    with pytest.raises(BlobError):
        UpdateBlob(header, Tensors({"000:blocks": np.zeros(shape, dtype)}))


def test_a_group_whose_members_state_different_shifts_is_excluded(tmp_path):
    inputs, _ = masked_round(tmp_path, ((9, 0, 3, 11), *((9, 0, 3, 12),) * 5))
    (group,) = (group for group in inputs.groups if "Org1MSP" in group)

    assert aggregate(inputs, tmp_path).refused == dict.fromkeys(sorted(group), "FL-MASK-SUM")


def test_a_group_whose_masks_do_not_cancel_is_excluded(tmp_path):
    inputs, _ = masked_round(tmp_path)
    (group,) = (group for group in inputs.groups if "Org1MSP" in group)
    blob = decode(inputs.updates[0].path.read_bytes())
    wrong = replace_mask(blob, blob.header, PairMask((), ()), PairMask((bytes(32),), ()))

    refused = aggregate(with_bytes(inputs, 0, encode(wrong)), tmp_path).refused

    assert refused == dict.fromkeys(sorted(group), "FL-MASK-SUM")


def test_the_keystream_of_16_bits_continues_across_blocks():
    values = np.zeros(BLOCK + 2, np.int16)

    PairMask((bytes(32),), ()).apply(values)

    assert values[BLOCK:].view("<u4")[0] == next(independent_masking.keystream(bytes(32), BLOCK // 2))


def test_each_arrays_rounding_error_is_that_of_the_values_that_an_independent_reader_finds():
    shapes = ((40,), *SHAPES)
    values = np.random.default_rng(0).normal(0, 0.01, 40 + sum(SIZES))
    values[:40] *= 1000
    values[-36] = 30  # The last array shares a block with this scalar.
    delta, seen = tensors(values, shapes), []

    sent = values_of(packed(delta, on_rounded=seen.append), delta.size)

    exact = np.rint(delta.flat().astype(float) * 2**F)
    for name, start, stop in zip(delta.names, delta.layout.offsets, delta.layout.offsets[1:], strict=False):
        error, length = (np.linalg.norm(each[start:stop]) for each in (sent - exact, exact))
        assert seen[0][name].relative == pytest.approx(error / length if length else 0)
    assert seen[0]["000:l0"].relative < 0.02 < 0.9 < seen[0]["004:l4"].relative


def test_the_rounding_error_of_16_bits_leaves_out_what_was_clipped():
    header = UpdateHeader(TASK, 2, "Org1MSP", BASE, 1, 0, bits=16)
    delta = tensors([10**6, 4, 96, 96], [(2,), (2,)])

    update = NarrowUpdate.of(header, UpdateWeighting(1, 4, 0, BOUND, {"rule": "none"}), delta, (0, 4))

    # A quarter of 96 is 1.5 steps of 16, and becomes 1 or 2.
    assert [sums.relative for sums in update.errors.values()] == [0, pytest.approx(1 / 3)]
    assert update.errors["001:l1"].update == 2 * 96**2


def test_a_member_counts_the_values_beyond_its_share_of_the_range():
    header = UpdateHeader(TASK, 2, "Org1MSP", BASE, 1, 0, bits=16)
    delta = tensors([30_000, 30_004, -(10**6), 8, 40_000], [(4,), (1,)])

    update = NarrowUpdate.of(header, UpdateWeighting(1, 4, 0, BOUND, {"rule": "none"}), delta, (0, 1))

    assert update.steps.flat().tolist() == [7500, 7500, -7500, 2, 5000]
    assert update.clipped == {"000:l0": 2}


@pytest.mark.parametrize(
    ("changes", "shifts"),
    [([1875, 1876, 10**9], (1, 1, 16)), ([0, 1875, 3750, 3751], (1, 1, 1, 2)), ([1875], (0,)), ([0, 0], (16, 16))],
)
def test_shifts_leave_room_for_16_times_the_change_or_the_median_change(changes, shifts):
    assert shared_shifts(changes, 0, BOUND) == shifts


@pytest.mark.parametrize(
    ("server", "expected"),
    [
        ({"learning_rate": "0.5"}, [4, 0.5]),
        ({"learning_rate": "0.5", "statistics": [1]}, [4, 0.25]),
        ({"epsilon": "1"}, [3, 5]),
        ({"epsilon": "1", "beta_2": "0.9999", "statistics": [0]}, [2, 62.5]),
    ],
)
def test_the_last_changes_undo_the_server_step(server, expected, tmp_path):
    shapes = [(2,), (1,)]
    before, after = (write(ModelBlob(tensors(w, shapes)), tmp_path / str(w)) for w in ([1, 1, 1], [0, 3, 1.25]))
    slots = {slot: tensors([9, 4, 25] if slot == "v" else [99] * 3, shapes).astype(float) for slot in "mvw"}
    state = write(StateBlob(slots), tmp_path / "state") if "epsilon" in server else None
    layout = read_model(before.path, before.digest, before.size).layout

    assert last_changes(before, after, state, layout, server) == pytest.approx(expected)


def test_with_a_fallback_both_files_hold_one_update_under_masks_that_share_no_word():
    secrets, examples, group, shifts = {"A": b"a" * 32, "Z": b"z" * 32}, 300, 1000, (9, 4)
    mask, weighting = (
        PairMask.of("M", secrets, has_fallback=True),
        UpdateWeighting(examples, group, 20, BOUND, {"rule": "none"}),
    )
    delta = tensors([3, -7.5, 0.01, 0, 0.2, -0.11, 0.003], [(4,), (3,)])
    narrow = NarrowUpdate.of(UpdateHeader(TASK, 2, "M", BASE, examples, 20, bits=16), weighting, delta, shifts).masked(
        mask
    )

    full = widened(narrow, delta.layout, weighting, mask)

    words = independent_masking.narrow_mask("M", secrets, 7, first_block=2**126)
    x = [
        independent_masking.signed(int(y) - word, 16) for y, word in zip(narrow.tensors.arrays()[1], words, strict=True)
    ]
    e, steps = independent_masking.shift(group, BOUND), [2**9] * 4 + [2**4] * 3
    words = independent_masking.mask("M", secrets, 7)
    sent = [independent_masking.signed(int(y) - word) for y, word in zip(full.tensors.flat(), words, strict=True)]
    assert np.abs(np.array(x) - delta.flat() * 2**20 * examples / group / steps).max() < 1
    assert sent == [round(Fraction(value * step * group, 2**e)) for value, step in zip(x, steps, strict=True)]
    assert (full.shift, full.header.bits, full.tensors.layout) == (e, 32, delta.layout)
