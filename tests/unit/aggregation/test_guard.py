"""The guard's rule on lengths that were worked out by hand, and inside `aggregate` beside an independent one."""

from dataclasses import replace
from fractions import Fraction
from random import Random

import independent_round as independent
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from rounds_on_disk import F, make_round, with_bytes, write_update
from soaking import times

from fabric_fl.aggregation import Tensors, aggregate, aggregator, block_reader, decode_update
from fabric_fl.aggregation.guard import Length, judge, length_of_model
from fabric_fl.aggregation.inner_products import sums_of_squares
from fl_chaincode.records import Lengths
from fl_chaincode.specification import GuardSpec

GUARD = GuardSpec(2, first=(100, 100))
"""With it, the floors are 50 and, with no fraction bits, 10."""
PRETRAINED = GuardSpec(2, first=(10**6, 10**6))
FIRST, STEPS = replace(GUARD, v=1), replace(GUARD, steps=20)


def found(*lengths, guard=GUARD, before=None, examples=(), f=0, **options):
    measured = {name: Length(*np.broadcast_to(each, 2).tolist()) for name, each in zip("ABCDE", lengths, strict=False)}
    sizes = dict.fromkeys(measured, 10) | dict(examples)
    return judge(measured, sizes, guard, before, f, **options)


def after(usual, **suspects):
    return Lengths((usual, usual), suspects, {})


def test_an_update_is_left_out_beyond_three_usual_lengths():
    assert found(18, 20, 60) == Lengths((20, 20), {}, {})
    assert found(18, 20, 61) == Lengths((20, 20), {"C": 305}, {"C": 305})


def test_up_to_half_the_first_models_length_an_overlong_update_is_only_listed():
    assert found(5, 5, 50, f=3) == Lengths((5, 5), {}, {"C": 1000})
    assert list(found(5, 5, 51, f=3).suspects) == ["C"]


def test_beside_a_majority_that_had_converged_before_the_task_the_floor_is_the_first_models_whole_length():
    assert found(4, 4, 100, f=4) == Lengths((4, 4), {}, {"C": 2500})
    assert list(found(4, 4, 101, f=4).suspects) == ["C"]


@pytest.mark.parametrize(
    ("lengths", "f", "is_left_out"),
    [
        ((2, 2, 13), 0, True),
        ((2, 2, 12), 0, False),
        ((1, 1, 10), 0, False),
        ((1, 1, 11), 0, True),
        ((2, 2, 20), 1, False),
    ],
)
def test_beside_a_pretrained_model_it_takes_six_usual_lengths_and_a_length_of_ten(lengths, f, is_left_out):
    assert list(found(*lengths, guard=PRETRAINED, f=f).suspects) == ["C"] * is_left_out


def test_a_member_that_has_not_converged_is_compared_with_the_longest_round_so_far():
    assert found(1, 1, 90, before=after(30)) == after(30)
    assert found(1, 1, 90, guard=replace(GUARD, usual=(30, 30))) == after(30)


def test_a_member_with_more_examples_may_go_further_in_proportion_but_one_with_fewer_is_not_held_shorter():
    assert found(20, 20, 120, examples={"C": 20}).suspects == {}
    assert list(found(20, 20, 121, examples={"C": 20}).suspects) == ["C"]
    assert found(20, 20, 60, examples={"C": 1}).suspects == {}


def test_a_suspect_stays_out_below_the_floor_until_it_is_near_the_present_median():
    assert found(2, 2, 7, before=after(30, C=400)) == Lengths((30, 30), {"C": 350}, {"C": 350})
    assert found(2, 2, 6, before=after(30, C=400)) == after(30)
    assert found(2, 2, before=after(30, C=400)) == after(30, C=400)


def test_a_suspect_far_from_the_median_returns_if_its_factor_falls_to_a_third_and_it_is_not_overlong():
    assert found(2, 2, 40, before=after(30, C=6000)) == after(30)
    assert found(2, 2, 41, before=after(30, C=6000)) == Lengths((30, 30), {"C": 2050}, {"C": 2050})
    assert found(10, 10, 91, guard=PRETRAINED, before=after(30, C=6000)) == Lengths((30, 30), {"C": 910}, {"C": 303})


def test_of_two_updates_only_a_suspects_is_left_out():
    assert found(20, 200) == Lengths((20, 20), {}, {"B": 1000})
    assert list(found(20, 200, before=after(20, B=400)).suspects) == ["B"]


def test_zero_updates_are_no_majority_and_do_not_let_a_suspect_in():
    assert found(0, 0, 200) == after(0)
    assert list(found(0, 0, 20, 20, 200).suspects) == ["E"]
    assert list(found(0, 0, 200, before=after(20, C=400)).suspects) == ["C"]


def test_a_round_keeps_its_updates_if_none_would_be_left():
    assert found(200, before=after(20, A=400)) == Lengths((20, 20), {}, {"A": 1000})


def test_running_statistics_hide_no_overlong_weights_and_are_tested_themselves():
    assert list(found((1000, 20), (1000, 20), (1020, 200)).suspects) == ["C"]
    assert list(found((30, 20), (30, 20), (1000, 20)).suspects) == ["C"]


def test_large_running_statistics_may_differ_32_times_as_much_and_trained_weights_may_not():
    guard = replace(GUARD, v=3, statistics=(1,))

    assert not found((65, 20), (65, 20), (6240, 20), guard=guard).overlong
    assert list(found((65, 20), (65, 20), (6241, 20), guard=guard).suspects) == ["C"]
    assert list(found((64, 20), (64, 20), (193, 20), guard=guard).suspects) == ["C"]
    assert list(found((65, 20), (65, 20), (90, 61), guard=guard).suspects) == ["C"]


def test_a_guard_only_for_wide_updates_lists_the_others():
    guard = GuardSpec(3, first=(0, 0), only="wide")

    assert found(2, 2, 500, guard=guard) == Lengths((2, 2), {}, {"C": 25000})
    assert list(found(2, 2, 500, guard=guard, wide=["C"]).suspects) == ["C"]
    assert not found(200, 200, 500, guard=guard, wide=["A", "B", "C"]).overlong


def test_of_two_updates_a_very_long_one_is_left_out_if_it_is_the_only_wide_one():
    guard = replace(GUARD, v=3)

    assert list(found(20, 200, guard=guard, wide=["B"]).suspects) == ["B"]
    assert not found(20, 120, guard=guard, wide=["B"]).suspects
    assert not found(100, 1000, guard=guard, wide=["A", "B"]).suspects


def test_an_advisory_guard_lists_the_update_and_has_no_suspects():
    assert found(18, 20, 61, is_advisory=True) == Lengths((20, 20), {}, {"C": 305})


@pytest.mark.parametrize(
    ("lengths", "examples", "by_first", "by_second"),
    [
        ((90, 10, 5), {"A": 150, "C": 150}, ["A"], []),  # B's length and C's count are the medians.
        ((451, 10, 5), {"A": 150, "C": 150}, ["A"], ["A"]),
        ((90, 10, 10), dict.fromkeys("ABC", 1), ["A"], []),
        ((90, 10, 10), {"A": 1, "B": 1, "C": 2}, ["A"], []),  # One member cannot end an agreement on equal weights.
        ((90, 10, 10), {"A": 1}, ["A"], ["A"]),
        ((90, 10, 10, 10, 10), {"B": 1, "C": 1}, ["A"], ["A"]),  # Half of the others suffice.
        ((90, 10, 10, 10, 30), {"B": 1, "C": 1}, ["A"], []),
    ],
)
def test_version_2_leaves_out_only_what_several_single_updates_confirm(lengths, examples, by_first, by_second):
    assert [list(found(*lengths, guard=guard, examples=examples).suspects) for guard in (FIRST, GUARD)] == [
        by_first,
        by_second,
    ]


def test_among_members_that_claim_one_example_each_an_overlong_update_is_still_listed():
    assert found(90, 10, 10, examples=dict.fromkeys("ABC", 1)) == Lengths((10, 10), {}, {"A": 900})


@pytest.mark.parametrize("examples", [{"C": 90}, dict.fromkeys("ABC", 1)])
def test_under_fixed_steps_the_numbers_of_examples_play_no_part(examples):
    assert [list(found(20, 20, 61, guard=guard, examples=examples).suspects) for guard in (GUARD, STEPS)] == [[], ["C"]]


def test_beside_a_tiny_first_model_the_floor_is_a_length_of_three_and_a_half():
    tiny = GuardSpec(2, first=(1, 1))

    assert found(2, 2, 14, guard=tiny, f=2) == Lengths((2, 2), {}, {"C": 700})
    assert list(found(2, 2, 15, guard=tiny, f=2).suspects) == ["C"]
    assert list(found(2, 2, 10, guard=replace(tiny, v=1), f=2).suspects) == ["C"]


def rounds_beside_a_liar(seed):
    """Yield rounds in which A's lengths are at most three of each other honest member's, allowing for examples.

    Z sends anything or nothing. Other honest members may be absent, but for B, and may be far longer than A.
    """
    random = Random(seed)
    counts = {who: random.choice([1, 1, 2, 10, 100, 1500]) for who in "ABCDEFGHI"[: random.choice([2, 2, 3, 4, 9])]}
    has_steps = random.random() < 0.25
    guard = GuardSpec(2, first=(random.choice([0, 100, 10**6]),) * 2, steps=20 if has_steps else None)

    def length():
        return int(10 ** random.uniform(0, 4))

    def longest(sent, part):
        room = {who: 1 if has_steps else max(1, Fraction(counts["A"], counts[who])) for who in sent}
        return int(min(3 * sent[who][part] * room[who] for who in sent))

    for _ in range(6):
        sent = {
            who: Length(length(), length()) for who in counts if who == "B" or (who > "B" and random.random() < 0.8)
        }
        sent["A"] = Length(longest(sent, 0), longest(sent, 1))
        if random.random() < 0.9:
            sent["Z"] = Length(*(random.choice([0, 1, length(), 2**50]) for _ in range(2)))
        yield sent, counts | {"Z": random.choice([1, 2, counts["A"], 10**6])}, guard


def is_ever_left_out(seed, version):
    before = None
    for lengths, examples, guard in rounds_beside_a_liar(seed):
        before = judge(lengths, examples, replace(guard, v=version), before, 0)
        if "A" in before.suspects:
            return True
    return False


@pytest.mark.soak
def test_no_member_can_get_one_left_out_that_is_within_three_lengths_of_every_other_honest_one(record_property):
    record_property("count", tasks := times(2000, 200_000))

    assert [seed for seed in range(tasks) if is_ever_left_out(seed, 2)] == []


def test_under_version_1_a_member_can():
    assert any(is_ever_left_out(seed, 1) for seed in range(100))


LENGTH = st.sampled_from([0, 1, 4, 5, 10, 11, 30, 31, 50, 51, 66, 67, 100, 101, 400])
UPDATES = st.dictionaries(
    st.sampled_from("ABCDEFG"),
    st.fixed_dictionaries(
        {
            "length": st.lists(LENGTH, min_size=2, max_size=2),
            "n": st.sampled_from([1, 2, 7, 50]),
            "is_wide": st.booleans(),
        }
    ),
    min_size=1,
)


@pytest.mark.parametrize(
    "version",
    [FIRST, GUARD, STEPS, replace(GUARD, v=3, statistics=(0,)), replace(GUARD, v=3, only="wide")],
    ids=["1", "2", "2 with steps", "3 with statistics", "3 only wide"],
)
@given(st.lists(UPDATES, min_size=1, max_size=5), st.sampled_from([1, 100, 10**6]), st.sampled_from([0, 2]))
def test_any_rounds_give_what_the_documented_rule_gives_and_keep_an_update(version, rounds, first, f):
    guard = replace(version, first=(first, first))
    before = None
    for updates in rounds:
        facts = {"guard": guard.to_json(), "f": f, "before": before and before.to_json(), "updates": updates}
        lengths = {who: Length(*update["length"]) for who, update in updates.items()}
        wide = [who for who, update in updates.items() if update["is_wide"]]
        before = judge(lengths, {who: update["n"] for who, update in updates.items()}, guard, before, f, wide)

        assert before.to_json() == independent.guard(facts)
        assert updates.keys() - set(before.suspects)


@pytest.mark.parametrize("bits", [1, 20, 21, 22, 26, 27, 31])
@pytest.mark.parametrize("size", [0, 1, 2048, 5000, 2**15 + 3])
def test_squares_are_exact_on_both_sides_of_what_float64_holds(bits, size):
    q = np.random.default_rng(bits).integers(-(2**bits), 2**bits, (3, size)).astype(np.int32)
    q[1], q[2, :1] = 2**bits - 1, -(2**bits)

    assert sums_of_squares(q) == [sum(value * value for value in row) for row in q.tolist()]


def test_the_first_models_lengths_are_with_and_without_its_running_statistics():
    model = Tensors.in_order([("w", np.float32([[3], [4]])), ("var", np.float32([12]))])

    assert length_of_model(model, [1], 2) == (52, 20)


SHAPES = ((70, 50), (3000,), (), (0, 3), (900,))
STATISTICS, RUNNING = (1, 2, 9), range(3500, 6501)


def guarded(folder, scales, **changes):
    """A round whose updates have these largest values; the last of each pair is that of the running statistics."""
    inputs, generator = make_round(folder, count=len(scales), shapes=SHAPES), np.random.default_rng(0)
    updates = []
    for update, pair in zip(inputs.updates, scales, strict=True):
        arrays = enumerate(decode_update(update.path.read_bytes()).tensors.items())
        values = {
            name: generator.integers(-pair[at in STATISTICS], pair[at in STATISTICS], array.shape).astype(np.int32)
            for at, (name, array) in arrays
        }
        updates.append(write_update(folder, update.participant, Tensors(values), 100))
    return replace(inputs, updates=tuple(updates), guard=replace(GUARD, statistics=STATISTICS), **changes)


def documented(inputs, without=()):
    values = {
        each.participant: decode_update(each.path.read_bytes())
        for each in inputs.updates
        if each.participant not in without
    }
    updates = {
        who: {"length": independent.lengths_of(blob.tensors.flat().tolist(), RUNNING), "n": 100}
        for who, blob in values.items()
    }
    return independent.guard({"guard": inputs.guard.to_json(), "f": F, "before": None, "updates": updates})


def run(inputs, folder):
    folder.mkdir()
    return aggregate(inputs, folder)


ONE_LONG = [(2**20, 2**25), (2**20, 2**25), (2**24, 2**25), (2**19, 2**25)]


@pytest.mark.parametrize("block", [2048, 1 << 16])
def test_a_round_gives_the_model_of_the_other_updates_whatever_its_blocks(tmp_path, monkeypatch, block):
    monkeypatch.setattr(block_reader, "SMALL_BLOCK", block)
    inputs = guarded(tmp_path, ONE_LONG)
    others = replace(
        inputs, guard=None, updates=tuple(each for each in inputs.updates if each.participant != "Org3MSP")
    )

    result, expected = run(inputs, tmp_path / "guarded"), run(others, tmp_path / "others")

    assert (result.refused, result.lengths.to_json()) == ({"Org3MSP": "FL-RULE-LENGTH"}, documented(inputs))
    assert (result.model.digest, result.aggregate) == (expected.model.digest, expected.aggregate)
    facts = {"task": "t1", "round": 2, "attempt": 1, "base": inputs.base, "lengths": documented(inputs)}
    facts |= {"included": result.included, "refused": result.refused}
    assert result.result == independent.result(facts | {"model": result.model.digest, "state": result.state.digest})


def test_an_honest_round_is_read_once_and_keeps_its_bytes(tmp_path, monkeypatch):
    inputs, passes = guarded(tmp_path, [(2**20, 2**30)] * 3), []
    plain = run(replace(inputs, guard=None), tmp_path / "plain")
    monkeypatch.setattr(aggregator, "UpdatePass", lambda *given: passes.append(1) or block_reader.UpdatePass(*given))

    result = run(inputs, tmp_path / "guarded")

    assert (len(passes), result.model.digest, result.lengths.to_json()) == (1, plain.model.digest, documented(inputs))


@pytest.mark.parametrize("rule", [{"rule": "none"}, {"rule": "median"}])
def test_an_advisory_guard_changes_no_digest(tmp_path, rule):
    inputs = guarded(tmp_path, ONE_LONG, is_advisory=True, rule=rule)

    result, plain = run(inputs, tmp_path / "measured"), run(replace(inputs, guard=None), tmp_path / "plain")

    assert (result.result, result.lengths.overlong) == (plain.result, documented(inputs)["overlong"])


def test_invalid_updates_and_those_beyond_the_norm_bound_are_not_compared(tmp_path):
    inputs = guarded(tmp_path, [*ONE_LONG, (2**30, 2**30), (1, 1)], rule={"rule": "norm-bound", "norm": "200"})
    inputs = with_bytes(inputs, 5, inputs.updates[5].path.read_bytes().replace(b"Org6MSP", b"Org7MSP"))

    result = run(inputs, tmp_path / "out")

    assert result.refused == {"Org3MSP": "FL-RULE-LENGTH", "Org5MSP": "FL-RULE-NORM", "Org6MSP": "FL-BLOB-HEADER"}
    assert result.lengths.to_json() == documented(inputs, without=("Org5MSP", "Org6MSP"))


def test_the_worker_process_gets_the_guard_and_returns_its_lengths(tmp_path, worker):
    inputs = guarded(
        tmp_path, ONE_LONG, lengths=Lengths((2**40, 2**40), {"Org3MSP": 400, "Org9MSP": 500}, {"Org3MSP": 400})
    )
    (tmp_path / "worker").mkdir()

    there, here = worker.aggregate(inputs, tmp_path / "worker"), run(inputs, tmp_path / "here")

    assert (there.result, there.lengths, there.compared) == (here.result, here.lengths, here.compared)
    assert (there.lengths.usual, list(there.lengths.suspects)) == ((2**40, 2**40), ["Org3MSP", "Org9MSP"])
