"""Secure aggregation: a complete group reveals its sum, and an incomplete group reveals nothing."""

import random
from dataclasses import replace
from fractions import Fraction
from hashlib import sha256

import independent_masking as independent
import numpy as np
import pytest
from masked_rounds import F, MaskedRound, members
from soaking import times

from fabric_fl.aggregation import (
    AggregationError,
    BlobError,
    MaskedBlob,
    MaskingError,
    Tensors,
    UpdateHeader,
    aggregate,
    decode,
    decode_masked,
    decode_update,
    encode,
    leave_one_out_models,
    pipeline,
)
from fabric_fl.aggregation.masking import self_test
from fabric_fl.aggregation.masking.keys import ROUND, MaskingKey
from fabric_fl.aggregation.masking.keystream import BLOCK, pair_mask
from fabric_fl.aggregation.masking.weighting import masked_blob, replace_mask
from fl_chaincode.canonical import H

ELEMENTS = 6


def clear_sum(round_, deltas, group):
    """What the group's members would have sent without masks, added up."""
    parts = [
        round_.weighing(member).weigh(Tensors.in_order([("k", delta)])).flat().astype(object)
        for member, delta in zip(round_.members, deltas, strict=True)
        if member.name in group
    ]
    return sum(parts)


def digest_of(round_, deltas, whole):
    """The digest of the sum over the whole groups' means, by integers."""
    total = np.zeros(ELEMENTS, object)
    for group in whole:
        weight = sum(member.num_examples for member in round_.members if member.name in group)
        shift = independent.shift(weight, round_.bound)
        sums = clear_sum(round_, deltas, group)
        assert all(independent.possible(element, weight, len(group), round_.bound, shift) for element in sums)
        total += [weight * independent.group_mean(element, weight, round_.bound, shift) for element in sums]
    return H("fl/aggregate/v1", total.astype("<i8").tobytes())


@pytest.mark.soak
def test_complete_groups_reveal_their_sum_and_incomplete_groups_reveal_nothing(tmp_path, record_property):
    seeded = random.Random(21)
    rounds = times(60, 2000)
    record_property("count", rounds)
    record_property("seed", 21)
    for number in range(1, rounds + 1):
        count = seeded.randint(3, 16)
        most = 2 ** seeded.randint(0, 40)
        people = members(16, (seeded.randint(1, most) for _ in range(count)))
        bound = 2 ** seeded.randint(0, 18)
        round_ = MaskedRound.of(people, seeded.randint(1, count // 3), number=number, bound=bound)
        scale = 2 * bound * 2.0**-F
        deltas = np.random.default_rng(number).uniform(-scale, scale, (count, ELEMENTS)).astype(np.float32)
        absent = {person.name for person in people if seeded.random() < seeded.choice((0, 0.1, 0.5))}
        present = {person.name for person in people} - absent
        whole = [group for group in round_.groups if not absent & set(group)]
        inputs = round_.inputs(tmp_path, deltas, present)

        if not whole:
            with pytest.raises(AggregationError, match="FL-AGGREGATE-EMPTY") as caught:
                aggregate(inputs, tmp_path)
            assert caught.value.refused == dict.fromkeys(sorted(present), "FL-MASK-GROUP")
        else:
            result = aggregate(inputs, tmp_path)
            included = {name for group in whole for name in group}
            assert set(result.included) == included
            assert result.refused == dict.fromkeys(sorted(present - included), "FL-MASK-GROUP")
            assert result.invalid == {}
            assert result.aggregate == digest_of(round_, deltas, whole)
        for group in round_.groups:
            if absent & set(group) and present & set(group):
                values = {update.participant: decode_masked(update.path.read_bytes()) for update in inputs.updates}
                opened = sum(values[name].tensors.flat().astype(np.int64) for name in present & set(group))
                clear = clear_sum(round_, deltas, present & set(group))
                assert not np.any((opened - clear.astype(np.int64)) % 2**32 == 0)


def test_the_mean_of_a_group_is_that_of_its_plain_updates(tmp_path):
    bound, people = 1 << 24, members(3, (100, 900, 3000))
    round_ = MaskedRound.of(people, bound=bound)
    deltas = np.random.default_rng(1).standard_normal((3, 1000)).astype(np.float32)
    result = aggregate(round_.inputs(tmp_path, deltas, {person.name for person in people}), tmp_path)

    model = result.model.path.read_bytes()
    means = -np.frombuffer(model[-4000:], "<f4").astype(np.float64)
    weights = np.array([[person.num_examples] for person in people])
    plain = (np.rint(deltas.astype(np.float64) * 2**F) * weights).sum(axis=0) / weights.sum()
    assert np.abs(means * 2**F - plain).max() <= 1 + 3 * bound / 2**30 + 2**F * 2**-24 * np.abs(means).max()


def test_a_group_that_masks_wrongly_is_refused_and_the_others_go_on(tmp_path):
    people = members(6, (10,) * 6)
    round_ = MaskedRound.of(people, 2)
    deltas = np.ones((6, ELEMENTS), np.float32)
    inputs = round_.inputs(tmp_path, deltas, {person.name for person in people})
    wrong = round_.groups[1][2]
    (update,) = (update for update in inputs.updates if update.participant == wrong)
    blob = decode_masked(update.path.read_bytes())
    values = blob.tensors.flat().copy()
    values[3] ^= 1 << 30
    data = encode(MaskedBlob(blob.header, blob.shift, blob.tensors.layout.split(values)))
    update.path.write_bytes(data)

    changed = replace(update, digest=sha256(data).hexdigest())
    inputs = replace(inputs, updates=tuple(changed if sent is update else sent for sent in inputs.updates))
    result = aggregate(inputs, tmp_path)

    assert result.included == round_.groups[0]
    assert result.refused == dict.fromkeys(round_.groups[1], "FL-MASK-SUM")
    assert result.invalid == result.refused


def test_robust_rules_treat_each_masked_group_as_one_update(tmp_path):
    people = members(9, (10, 20, 30) * 3)
    deltas = np.random.default_rng(1).standard_normal((9, ELEMENTS)).astype(np.float32) / 8
    everybody = {person.name for person in people}
    far = MaskedRound.of(people, 3).groups[2]
    deltas[[member.name in far for member in people]] += 3
    median = MaskedRound.of(people, 3, rule={"rule": "median"})
    krum = MaskedRound.of(people, 3, rule={"rule": "krum", "byzantine": 1})
    results = {}
    for name, round_ in (("median", median), ("krum", krum)):
        folder = tmp_path / name
        folder.mkdir()
        results[name] = aggregate(round_.inputs(folder, deltas, everybody), folder)

    assert results["median"].included == tuple(sorted(everybody))
    assert len(results["krum"].included) == 3
    assert results["krum"].included in median.groups[:2]
    assert set(results["krum"].refused.values()) == {"FL-RULE-DISTANCE"}
    assert len(results["krum"].refused) == 6


def test_members_keep_their_groups_mean_within_the_norm_bound(tmp_path):
    people = members(3, (1, 5, 70))
    deltas = np.random.default_rng(2).standard_normal((3, 5000)).astype(np.float32)
    for number, norm in enumerate(("1000", "0.5", "0.0001"), start=1):
        round_ = MaskedRound.of(people, number=number, rule={"rule": "norm-bound", "norm": norm})
        result = aggregate(round_.inputs(tmp_path, deltas, {person.name for person in people}), tmp_path)
        assert result.refused == {}


def test_leave_one_out_omits_whole_masked_groups(tmp_path):
    people = members(6, (10,) * 6)
    round_ = MaskedRound.of(people, 2)
    deltas = np.ones((6, ELEMENTS), np.float32)
    inputs = round_.inputs(tmp_path, deltas, {person.name for person in people})
    models = leave_one_out_models(inputs, sorted(person.name for person in people), tmp_path)
    assert list(models) == [group[0] for group in round_.groups]


def test_threads_and_blocks_give_one_keystream(monkeypatch):
    secrets = {"Org1MSP": b"\1" * 32, "Org3MSP": b"\3" * 32}
    size = 3 * BLOCK + 5
    streams = []
    for threads in (1, 2, 3):
        monkeypatch.setattr(pipeline, "cores", lambda threads=threads: threads)
        streams.append(pair_mask("Org2MSP", secrets, size))
    first = BLOCK - 4  # where one block ends and the next begins
    added = independent.keystream(secrets["Org1MSP"], first)
    subtracted = independent.keystream(secrets["Org3MSP"], first)
    expected = [(next(added) - next(subtracted)) % 2**32 for _ in range(8)]
    assert all(stream[first : first + 8].tolist() == expected for stream in streams)
    assert all((stream == streams[0]).all() for stream in streams)
    assert pair_mask("Org2MSP", secrets, 0).size == 0


@pytest.mark.parametrize("examples", [7, 1000, 1024])
def test_weighted_update_is_rounded_only_once(examples):
    (member, *_) = people = members(3, (examples, 20, 30))
    weighing = MaskedRound.of(people).weighing(member)
    values = np.random.default_rng(4).standard_normal(2000).astype(np.float32)
    scale = Fraction(2) ** (F - weighing.shift) * examples
    expected = [round(Fraction(float(value)) * scale) for value in values]  # halves to even
    assert weighing.weigh(Tensors.in_order([("k", values)])).flat().tolist() == expected


@pytest.mark.parametrize("rule", [{"rule": "none"}, {"rule": "norm-bound", "norm": "0.5"}])
def test_mask_keystream_continues_across_tensor_boundaries(monkeypatch, rule):
    people = members(3, (10, 20, 30))
    round_ = MaskedRound.of(people, rule=rule)
    generator = np.random.default_rng(3)
    sizes = (3, BLOCK + 2, 0, 1, 2 * BLOCK - 7, 6)  # neither blocks nor counters of the cipher end where tensors do
    delta = Tensors.in_order([(f"t{size}", generator.standard_normal(size).astype(np.float32)) for size in sizes])
    weighing, mask = round_.weighing(people[1]), round_.mask(people[1])
    alone = np.zeros(delta.size, np.int32)
    mask.apply(alone)
    expected = delta.layout.split(weighing.weigh(delta).flat() + alone)
    for threads in (1, 2, 3):
        monkeypatch.setattr(pipeline, "cores", lambda threads=threads: threads)
        assert weighing.mask(delta, mask) == expected


def test_exchanging_the_mask_equals_masking_the_update_for_the_new_round():
    people = members(3, (10, 20, 30))
    first, second = (MaskedRound.of(people, number=number) for number in (1, 2))
    delta = Tensors.in_order([("k", np.arange(5, dtype=np.float32))])
    headers = [UpdateHeader("t1", number, people[0].name, "ab" * 32, 10, F) for number in (1, 2)]
    before, after = (
        masked_blob(header, first.weighing(people[0]), delta, round_.mask(people[0]))
        for header, round_ in zip(headers, (first, second), strict=True)
    )
    again = replace_mask(before, headers[1], first.mask(people[0]), second.mask(people[0]))
    assert (again.header, again.shift, again.tensors) == (after.header, after.shift, after.tensors)
    assert before.tensors != after.tensors


def test_masking_self_test_detects_a_wrong_mask(monkeypatch):
    self_test.require_reference_masks.cache_clear()
    self_test.require_reference_masks()
    self_test.require_reference_masks.cache_clear()
    monkeypatch.setattr(self_test, "pair_mask", lambda me, secrets, size: 2 * pair_mask(me, secrets, size))
    with pytest.raises(MaskingError, match="FL-MASK-SELFTEST"):
        self_test.require_reference_masks()
    self_test.require_reference_masks.cache_clear()


def test_key_agreement_rejects_a_low_order_point():
    with pytest.raises(MaskingError, match="FL-MASK-KEY"):
        MaskingKey.generate().secrets(ROUND, "t1", 1, "Org1MSP", {"Org2MSP": "00" * 32})


def test_masking_key_repr_hides_the_private_key():
    key = MaskingKey.generate()
    assert key.private.hex() not in repr(key)


def test_masked_blob_round_trips_and_is_rejected_as_a_plain_update():
    header = UpdateHeader("t1", 3, "Org1MSP", "ab" * 32, 120, 24)
    blob = MaskedBlob(header, 7, Tensors.in_order([("k", np.arange(3, dtype=np.int32))]))
    data = encode(blob)
    decoded = decode_masked(data)
    assert (decoded.header, decoded.shift, decoded.tensors) == (header, 7, blob.tensors)
    with pytest.raises(BlobError, match="FL-BLOB-HEADER"):
        decode_update(data)
    with pytest.raises(BlobError, match="FL-BLOB-HEADER"):
        decode(data.replace(b'"shift":"7"', b'"shift":"x"'))
