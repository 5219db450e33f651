"""Sketches of masked updates, against the arithmetic that was written a second time from docs/codec.md."""

import struct
from itertools import islice

import independent_masking as independent
import numpy as np
import pytest

from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.sketch import Projection, unmasked

SEED = bytes(range(32))


def test_the_seed_follows_from_all_nonces_in_the_order_of_the_members():
    nonces = {"Org2MSP": "b" * 64, "Org10MSP": "c" * 64, "Org1MSP": "a" * 64}
    assert Projection.of_round("t1", 7, nonces, 64).seed == independent.sketch_seed("t1", 7, nonces)


@pytest.mark.parametrize("k", [64, 1024])
def test_integers_are_summed_exactly_modulo_2_to_the_32(k):
    values = np.random.default_rng(k).integers(-(2**31), 2**31, 1001, np.int32)
    expected = [independent.signed(total) for total in independent.sketch(SEED, k, values.tolist())]
    assert Projection(SEED, k).integers(values, values.view(np.uint32)).tolist() == [expected, expected]


def test_the_signs_continue_across_blocks_and_floats_have_the_same_ones():
    first, tail = 2**17 - 40, list(range(1, 78))
    values = np.concatenate([np.zeros(first, np.int32), np.array(tail, np.int32)])
    expected = independent.sketch(SEED, 64, tail, first)
    assert Projection(SEED, 64).integers(values)[0].tolist() == expected
    assert Projection(SEED, 64).floats(values.astype(np.float32) / 4)[0].tolist() == [total / 4 for total in expected]


def test_the_sketch_of_a_mask_is_written_as_little_endian_hex():
    secret = bytes(range(1, 33))
    sums = independent.sketch(SEED, 64, list(islice(independent.keystream(secret), 301)))
    expected = struct.pack("<64I", *(total % 2**32 for total in sums)).hex()
    assert Projection(SEED, 64).masks({"B": secret}, 301) == {"B": expected}


def test_removing_the_sketches_of_the_masks_leaves_the_sketch_of_the_update():
    projection, secrets = Projection(SEED, 64), {"A": b"a" * 32, "C": b"c" * 32, "D": b"d" * 32}
    update = np.random.default_rng(1).integers(-(2**16), 2**16, 2**17 + 5, np.int32)
    masked = update.copy()
    PairMask.of("B", secrets).apply(masked)
    of_masked, of_update = projection.integers(masked, update)
    assert unmasked("B", of_masked, projection.masks(secrets, update.size)).tolist() == of_update.tolist()
