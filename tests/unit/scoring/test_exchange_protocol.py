"""The score exchange opens the right products, finds false messages, and reveals no more than its page says."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

import numpy as np
import pytest
from exchange_in_memory import Exchange, similar_vectors

from fabric_fl.aggregation import Layout, Tensors, UpdateHeader, UpdateInput, write
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.narrow import NarrowUpdate
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, masked_blob
from fabric_fl.aggregation.unscored import UnscoredError
from fabric_fl.aggregation.wide import WideTensors
from fabric_fl.scoring.blas import single_threaded_blas
from fabric_fl.scoring.exchange.field import PRIME, lagrange, matmul, pseudorandom, reduced, signed, times, to_field
from fabric_fl.scoring.exchange.integers import GroupIntegers
from fabric_fl.scoring.exchange.probes import limited_scores
from fabric_fl.scoring.exchange.protocol import PROBE, SKETCH
from fabric_fl.scoring.exchange.sketch import WIDTH, Sketcher

PRICES = 2**42 / 200**0.5
"""The scale of 200 integers that together stand for a change of a quarter of a million."""


def reason_of(call):
    try:
        call()
    except UnscoredError as error:
        return error.reason, error.member
    return None


def reading(exchange, *weights):
    """Return probes, or a share of them, each of which selects one weight."""
    return to_field([exchange.sketch(np.eye(exchange.round.width, dtype=int)[weight]) for weight in weights])


def test_a_holders_product_does_not_wait_for_a_thread_that_scores_a_large_model():
    with ThreadPoolExecutor(1) as holder, single_threaded_blas():
        assert holder.submit(matmul, to_field([[2, 3]]), to_field([[4], [5]])).result(10).tolist() == [[23]]


def test_the_fields_matrix_product_equals_that_of_pythons_integers():
    left, right = pseudorandom(bytes(32), 2, WIDTH), pseudorandom(b"1" * 32, WIDTH, 2)
    left[0] = right[:, 0] = PRIME - 1
    assert (matmul(left, right) == left.astype(object) @ right.astype(object) % PRIME).all()
    words = [0, PRIME - 1, PRIME, PRIME + 1, 2 * PRIME, 2**64 - 1]
    assert reduced(np.array(words, np.uint64)).tolist() == [word % PRIME for word in words]


@pytest.mark.parametrize(
    ("count", "size", "scale", "error"),
    [(3, 650, 2**15, 3e-4), (4, 50_000, 2**15, 0.04), (7, 650, 2**32, 0.01), (3, 200, PRICES, 0.01)],
    ids=["small", "sketched", "large changes", "prices"],
)
def test_a_prober_gets_each_updates_product_with_its_gradient(count, size, scale, error):
    updates, gradient = similar_vectors(count, size, scale=scale)
    products = Exchange(updates).run("Org1", gradient)
    for name, update in updates.items():
        assert abs(products[name][0] - gradient @ update) < error * np.linalg.norm(gradient) * np.linalg.norm(
            update * 1.0
        )


def test_a_few_wide_values_at_their_limit_are_scored():
    updates = {name: np.full(30, 2**44 // 3) * sign for name, sign in (("Org0", 1), ("Org1", 1), ("Org2", -1))}
    products = Exchange(updates).run("Org0", np.ones(30))
    assert [both[0] / (10 * 2**44) for both in products.values()] == pytest.approx([1, 1, -1], abs=0.02)


def test_a_copy_of_what_is_known_has_nothing_new():
    updates, gradient = similar_vectors(3, 50_000)
    products = Exchange(updates).run("Org1", gradient, known=[updates["Org0"] * 0.3])
    assert abs(products["Org0"][1]) < 0.001 * products["Org0"][0]
    assert products["Org2"][1] > 0.4 * products["Org2"][0]


def test_running_statistics_count_as_zeros_and_slices_may_end_anywhere():
    layout, values = Layout(("000:a", "001:b", "002:c"), ((20_000,), (9,), (20_000,))), np.arange(40_009)
    slices = [(0, 0, values[:7]), (0, 7, values[7:20_000]), (1, 0, values[20_000:20_009]), (2, 0, values[20_009:])]
    whole = Sketcher(bytes(32), Layout(("000:all",), ((40_009,),)))
    expected = whole.of_integers([(0, 0, np.where((values < 20_000) | (values >= 20_009), values, 0))])
    assert (Sketcher(bytes(32), layout, [1]).of_integers(slices) == expected).all()


@pytest.mark.parametrize("wide", [None, [1], "all"])
@pytest.mark.parametrize("bits", [32, 16])
def test_members_integers_add_up_to_the_groups_and_stand_for_their_updates(tmp_path, bits, wide):
    random, weights = np.random.default_rng(0), {"A": 100, "B": 250, "C": 333}
    secrets = {
        name: {other: bytes([ord(name) + ord(other)]) * 32 for other in weights if other != name} for name in weights
    }
    files, deltas = {}, {}
    for name, weight in weights.items():
        arrays = {"a": random.normal(0, 0.01, 70_001), "b": random.normal(0, 1000 if wide else 0.01, 7), "c": [0.01]}
        deltas[name] = delta = Tensors.in_order((key, np.float32(array)) for key, array in arrays.items())
        header, mask = UpdateHeader("t", 2, name, "0" * 64, weight, 24, bits=bits), PairMask.of(name, secrets[name])
        weighting = UpdateWeighting(weight, 683, 24, 2**30, {"rule": "none"}, wide)
        narrow = NarrowUpdate.of(header, weighting, delta, (6, 7, 8)).masked(mask) if bits == 16 else None
        file = write(narrow or masked_blob(header, weighting, delta, mask), tmp_path / name)
        files[name] = UpdateInput(name, file.path, file.digest, file.size, weight), mask
    integers = GroupIntegers(683, 2**30, bits, WideTensors(wide, delta.layout))

    def flat(*arguments):
        return np.concatenate([values for _, _, values in integers.read(*arguments)])

    own = {name: flat([update], mask) for name, (update, mask) in files.items()}
    assert (sum(own.values()) == flat([update for update, _ in files.values()])).all()
    for name, weight in weights.items():
        assert own[name] * integers.step / weight / 2**24 == pytest.approx(deltas[name].flat(), rel=0.03, abs=2e-4)


def test_one_sharing_spans_all_groups_so_that_two_of_six_read_no_probe():
    updates, gradient = similar_vectors(6, 50)
    exchange = Exchange(updates, [("Org0", "Org1", "Org2"), ("Org3", "Org4", "Org5")])
    probes = exchange.make_probes("Org5", gradient)
    exchange.send_probes("Org5", probes)

    def read_by(count):
        shares = np.array([exchange.holders[f"Org{n}"].receive(PROBE, "Org5")[1][0] for n in range(count)])
        return matmul(np.array([[lagrange(1 + n, count) for n in range(count)]], np.uint64), shares)[0]

    assert (read_by(3) == probes.hidden()[0]).all()
    assert (read_by(2) != probes.hidden()[0]).all()


def test_a_group_that_the_model_excludes_is_neither_checked_nor_scored():
    updates, gradient = similar_vectors(6, 50)
    exchange = Exchange(updates, [("Org0", "Org1", "Org2")])
    assert list(exchange.run("Org0", gradient, Org4=updates["Org4"] << 30)) == ["Org0", "Org1", "Org2"]


def test_an_update_cannot_be_fitted_to_its_sketch_because_the_seed_follows_the_updates():
    updates, gradient = similar_vectors(3, 12 * WIDTH)
    before = Exchange(updates)
    marks = before.sketch(np.r_[1 : WIDTH + 1, np.zeros(11 * WIDTH)])  # where the first block's numbers land
    forged = -updates["Org0"]
    forged[abs(marks) - 1] += 2 * np.sign(marks) * before.sketch(updates["Org0"])
    assert (before.sketch(forged) == before.sketch(updates["Org0"])).all()
    assert Exchange(updates | {"Org0": forged}).run("Org1", gradient)["Org0"][0] < 0


def test_a_single_answer_reveals_nothing():
    exchange = Exchange(similar_vectors(3, 20)[0])
    exchange.send_sketches()
    shares = np.array([reading(exchange, 0, 1)] * 3)
    exchange.holders["Org0"].send(PROBE, shares)
    exchange.answer("Org0")
    bare = times([lagrange(2, 3)] * 2, matmul(shares[1], exchange.holders["Org1"].receive(SKETCH, "Org2")[1].T))
    assert (exchange.holders["Org0"].answer_from("Org1")[:, 2:] != bare).all()
    assert (signed(exchange.answered("Org0"))[:, 2] == exchange.updates["Org2"][:2]).all()


@pytest.mark.parametrize(("scale", "most_missed"), [(2**15, 1), (PRICES, 8)], ids=["usual", "prices"])
def test_score_that_a_holder_moves_from_a_rival_to_itself_is_found(scale, most_missed):
    updates, gradient = similar_vectors(3, 200, scale=scale)
    exchange = Exchange(updates)
    honest = exchange.run("Org1", gradient)["Org0"][0]
    missed = 0
    for _ in range(100):
        probes = exchange.make_probes("Org1", gradient)
        amount = round(honest / probes.scales[0] / 2)
        products = matmul(probes.hidden(), to_field([exchange.sketch(each) for each in updates.values()]).T)
        moved = reduced(products + to_field([[amount, 0, -amount], [0, 0, 0]]))
        assert reason_of(lambda: probes.products(products, list(updates), exchange.sums)) is None  # noqa: B023
        missed += reason_of(lambda: probes.products(moved, list(updates), exchange.sums)) is None  # noqa: B023
    assert missed <= most_missed + 1


@pytest.mark.parametrize("scale", [2**15, PRICES], ids=["usual", "prices"])
def test_a_sketch_that_is_false_in_one_number_is_found(scale):
    updates, gradient = similar_vectors(4, 200, scale=scale)
    false = updates["Org0"] + (np.arange(200) == np.argmax(gradient))
    assert reason_of(lambda: Exchange(updates).run("Org2", gradient, Org0=false)) == ("false", None)


def test_a_missing_or_unreadable_message_names_its_sender():
    updates, gradient = similar_vectors(3, 20)
    exchange = Exchange(updates)
    assert reason_of(lambda: exchange.answer("Org1")) == ("missing", "Org0")
    exchange.send_sketches()
    exchange.send_probes("Org1", exchange.make_probes("Org1", gradient))
    exchange.answer("Org1", but=["Org2"])
    assert reason_of(lambda: exchange.answered("Org1")) == ("missing", "Org2")
    seed = exchange.round.seed
    exchange.notes[seed, "Org2", "answer/Org1"] = exchange.notes[seed, "Org0", "answer/Org1"]
    assert reason_of(lambda: exchange.answered("Org1")) == ("unreadable", "Org2")


def test_a_holder_that_does_not_validate_gets_no_answer():
    updates, gradient = similar_vectors(4, 20)
    exchange = Exchange(updates)
    exchange.round = replace(exchange.round, validators=("Org0", "Org1", "Org2"))
    exchange.holders = {name: exchange.holder(name) for name in updates}
    assert reason_of(lambda: exchange.run("Org3", gradient)) == ("missing", "Org3")


@pytest.mark.parametrize(
    ("forgetful", "repeats_round", "expected"),
    [([], False, 2), ([], True, 2), (["Org1"], False, 2), (["Org1", "Org2"], False, 20)],
    ids=["same round", "repeated round", "one journal is lost", "all journals are lost"],
)
def test_a_prober_that_sends_new_probes_for_a_model_reads_no_more(forgetful, repeats_round, expected):
    exchange, read, last = Exchange(similar_vectors(3, 20)[0]), 0, None
    exchange.send_sketches()
    for turn in range(10):
        if repeats_round:
            exchange.begin(1 + turn)
            exchange.send_sketches()
        # Org2's share stays zero, so that its first answer remains of use. The secret is three times Org1's share.
        wanted = reading(exchange, 2 * turn, 2 * turn + 1)
        exchange.holders["Org0"].send(PROBE, np.array([times([2, 2], wanted), wanted, 0 * wanted]))
        for name in ("Org0", *forgetful):
            exchange.journals[name].clear()
        for holder in exchange.holders.values():
            with suppress(UnscoredError):
                holder.answer("Org0")
        with suppress(UnscoredError):
            last = exchange.answered("Org0")
        values = signed(times([pow(3, -1, PRIME)] * 2, last))[:, 2]
        read += (values == exchange.updates["Org2"][2 * turn : 2 * turn + 2]).sum()
    assert read == expected


def test_two_sharings_do_not_show_a_holder_the_difference_of_their_secrets():
    updates, gradient = similar_vectors(5, 50)
    exchange, shares, secrets = Exchange(updates), [], []
    for _ in range(2):
        probes = exchange.make_probes("Org4", gradient)
        exchange.send_probes("Org4", probes)
        shares.append(exchange.holders["Org0"].receive(PROBE, "Org4")[1].astype(object))
        secrets.append(probes.hidden().astype(object))
    assert ((shares[0] - shares[1] - secrets[0] + secrets[1]) % PRIME != 0).all()


def test_scores_beyond_one_and_a_half_times_the_median_are_scaled_down_and_new_is_at_most_helped():
    helped, new = limited_scores(5 * np.array([[2.0, 2, 2, 6, -8], [1, 3, 2, 4, -9]]))
    assert helped.tolist() == [2, 2, 2, 3, -8]
    assert new.tolist() == [1, 2, 2, 2, -9]
