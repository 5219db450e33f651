"""The test vectors for other languages, checked against an independent implementation."""

import json
import struct
from fractions import Fraction
from pathlib import Path

import exact_steps
import independent_masking
import independent_round as independent
import pytest
from vectors import generate

FOLDER = Path(generate.__file__).parent


def read(name):
    return json.loads((FOLDER / f"{name}.json").read_text())


BLOBS, QUANTISATION, MASKING, HASHES, ROUNDS = map(read, ("blobs", "quantisation", "masking", "hashes", "rounds"))


@pytest.mark.parametrize("name", ["blobs", "quantisation", "masking", "narrow", "ledger_hashes", "rounds", "guard"])
def test_stored_vectors_equal_the_generators_output(name):
    assert json.loads(json.dumps(getattr(generate, name)())) == read(name.removeprefix("ledger_"))


@pytest.mark.parametrize("case", HASHES["selections"])
def test_selection_vectors_follow_hash_order_with_moved_participants_last(case):
    ranks = {who: independent.H("fl/select/v1", case["task"], case["j"], case["base"], who) for who in case["ranks"]}
    assert case["ranks"] == ranks
    assert case["order"] == independent.selection(ranks, case["moved"])
    assert case["order"] != sorted(ranks)


def test_commitment_and_proof_vectors_are_the_hashes_of_their_fields():
    for case in HASHES["commitments"]:
        assert case["commitment"] == independent.update_commitment(case)
    for case in HASHES["proofs"]:
        assert case["aggregate"] == independent.aggregate_digest([int(value) for value in case["sum"]])
        assert case["proof"] == independent.proof(case, case["aggregate"])
    for case in HASHES["scores"]:
        assert case["commitment"] == independent.score_commitment(case)


@pytest.mark.parametrize("case", BLOBS, ids=lambda case: case["kind"])
def test_blob_vectors_of_every_kind_match_the_documented_format(case):
    entries = [(tensor["name"], tensor["shape"]) for tensor in case["tensors"]]
    data = b"".join(bytes.fromhex(tensor["data"]) for tensor in case["tensors"])
    metadata = case["facts"] or {"schema": "1"}
    if case["kind"] == "state":
        entries = [(f"{slot}/{name}", shape) for slot in case["slots"] for name, shape in entries]
        data *= len(case["slots"])
    dtype = {"model": "F32", "state": "F64", "update": "I32", "masked": "I32", "masked-update": "I64"}[case["kind"]]
    expected = independent.blob(dtype, entries, {**metadata, "kind": case["kind"]}, data)
    assert case["blob"] == expected.hex()
    assert case["digest"] == independent.sha256(expected)


@pytest.mark.parametrize("case", QUANTISATION["plain"], ids=lambda case: f"f={case['f']}")
def test_quantisation_vectors_match_rational_arithmetic(case):
    delta = independent.floats(bytes.fromhex(case["delta"]), "F64")
    assert case["q"] == [independent.quantise(value, case["f"], case["bound"]) for value in delta]


def test_trainers_are_dealt_to_groups_in_the_order_of_their_hashes():
    for case in MASKING["groups"]:
        dealer = case.get("task") or independent.H("fl/trainers/v1", *case["trainers"])
        ranked = sorted(case["trainers"], key=lambda who, dealer=dealer: independent.H("fl/group/v1", dealer, who))
        dealt = [sorted(ranked[first :: case["count"]]) for first in range(case["count"])]
        assert case["groups"] == sorted(dealt)


def test_self_test_mask_vectors_match_the_independent_implementation():
    private = {pair["member"]: bytes.fromhex(pair["private"]) for pair in MASKING["keys"]}
    public = {who: independent_masking.public(key) for who, key in private.items()}
    assert [pair["public"] for pair in MASKING["keys"]] == [public[who].hex() for who in private]
    masks = b""
    for who, key in private.items():
        pairs = {other: ("vectors", 1, (who, other)) for other in private if other != who}
        secrets = {other: independent_masking.pair_secret(key, public[other], *pair) for other, pair in pairs.items()}
        masks += struct.pack("<67I", *independent_masking.mask(who, secrets, MASKING["self_test"]["size"]))
    assert MASKING["self_test"]["masks"] == independent.sha256(masks)


@pytest.mark.parametrize(
    "case", MASKING["rounds"], ids=lambda case: f"shift={case['shift']}, opened={case.get('opened', '')[:2]}"
)
def test_masked_blobs_add_up_to_the_mean_that_integers_give(case):
    names = ("000:dense/kernel", "001:dense/bias", "002:scale", "003:unused")
    entries = list(zip(names, ([2, 2], [1], [], [0, 4]), strict=True))
    examples = sum(member["num_examples"] for member in case["members"])
    bound, shift = case["bound"], independent_masking.shift(examples, case["bound"])
    assert (case["shift"], case["num_examples"]) == (shift, examples)
    private = {key["member"]: bytes.fromhex(key["private"]) for key in MASKING["keys"]}
    totals = [0] * 6
    for member in case["members"]:
        who = member["participant"]
        for other, secret in member["secrets"].items():
            pair = (case["task"], case["round"], (who, other))
            public = independent_masking.public(private[other])
            assert secret == independent_masking.pair_secret(private[who], public, *pair, case.get("opened")).hex()
        delta = independent.floats(bytes.fromhex(member["delta"]), "F32")
        weight = member["num_examples"]
        x = [independent_masking.weigh(value, weight, case["f"], bound, shift) for value in delta]
        secrets = {other: bytes.fromhex(secret) for other, secret in member["secrets"].items()}
        mask = independent_masking.mask(who, secrets, 6)
        y = [independent_masking.signed(a + b) for a, b in zip(x, mask, strict=True)]
        assert (member["x"], member["y"]) == (x, y)
        assert bytes.fromhex(member["blob"]) == independent.masked_blob(entries, {**case, **member}, y)
        totals = [independent_masking.signed(a + b) for a, b in zip(totals, y, strict=True)]
    assert case["sum"] == totals
    assert all(independent_masking.possible(total, examples, 3, bound, shift) for total in totals)
    assert case["mean"] == [independent_masking.group_mean(total, examples, bound, shift) for total in totals]


def test_the_vector_with_8_bits_holds_each_value_to_within_its_blocks_smallest_step():
    case = read("narrow")["plain"]
    data = bytes.fromhex(case["blob"])[-3 * 65 :]

    assert bytes.fromhex(case["blob"]) == independent.packed_blob(case, data)
    assert case["q"] == independent.unpacked(data, 133)
    assert len(set(data[::65])) == 3
    for start, shift in zip((0, 64, 128), data[::65], strict=True):
        before, after = case["unrounded"][start : start + 64], case["q"][start : start + 64]
        assert shift == next(s for s in range(25) if max(map(abs, before)) <= 127 * 2**s)
        assert all(abs(a - b) < 2**shift and abs(b) <= case["bound"] for a, b in zip(before, after, strict=True))


def test_masked_vectors_with_16_bits_add_up_to_the_mean_that_integers_give():
    case = read("narrow")["masked"]
    f, bound, examples = case["f"], case["bound"], sum(member["num_examples"] for member in case["members"])
    assert case["shifts"] == independent_masking.narrow_shifts([Fraction(c) for c in case["changes"]], f, bound)
    shifts = [shift for shift, size in zip(case["shifts"], case["sizes"], strict=True) for _ in range(size)]
    totals, clipped = [0] * 6, 0
    for member in case["members"]:
        share = Fraction(member["num_examples"], examples)
        delta = independent.floats(bytes.fromhex(member["delta"]), "F32")
        for x, value, shift in zip(member["x"], delta, shifts, strict=True):
            most = int(min(30_000, bound // 2**shift) * share)
            exact = independent.quantise(value, f, bound) * share / 2**shift
            assert abs(x - max(-most, min(most, exact))) < 1
            clipped += abs(exact) > most
        secrets = {other: bytes.fromhex(secret) for other, secret in member["secrets"].items()}
        mask = independent_masking.narrow_mask(member["participant"], secrets, 6)
        y = [independent_masking.signed(a + b, 16) for a, b in zip(member["x"], mask, strict=True)]
        assert bytes.fromhex(member["blob"]) == independent.narrow_masked_blob(case | member, case["shifts"], y)
        totals = [independent_masking.signed(a + b, 16) for a, b in zip(totals, y, strict=True)]
    assert clipped
    assert case["mean"] == [total * 2**shift for total, shift in zip(totals, shifts, strict=True)]


@pytest.mark.parametrize("case", ROUNDS, ids=lambda case: f"{case['server']['step']}, {case['aggregation']['rule']}")
def test_two_rounds_give_the_bytes_that_exact_arithmetic_gives(case):
    task, f, bound, rule = case["task"], case["f"], case["bound"], case["aggregation"]
    entries = [(tensor["name"], tensor["shape"]) for tensor in case["initial"]["tensors"]]
    data = b"".join(bytes.fromhex(tensor["data"]) for tensor in case["initial"]["tensors"])
    model = independent.model_blob(entries, data)
    assert case["initial"]["blob"] == model.hex()
    state = independent.first_state(case["server"], independent.floats(data, "F32"))
    for number, round_ in enumerate(case["rounds"], start=1):
        base = independent.sha256(model)
        assert (round_["round"], round_["base"]) == (number, base)
        values, examples = {}, {}
        for update in round_["updates"]:
            who, examples[who] = update["participant"], update["num_examples"]
            start = independent.floats(model[-len(data) :], "F32")
            final = independent.floats(bytes.fromhex(update["final"]), "F32")
            delta = [independent.difference(*pair) for pair in zip(start, final, strict=True)]
            assert update["delta"] == b"".join(independent.float32(value) for value in delta).hex()
            values[who] = [independent.quantise(value, f, bound) for value in delta]
            facts = {"task": task, "round": number, "participant": who, "base": base, "f": f}
            blob = independent.update_blob(entries, {**facts, "num_examples": examples[who]}, values[who])
            assert update["q"] == values[who]
            assert update["blob"] == blob.hex()
            assert update["digest"] == independent.sha256(blob)
            assert update["commitment"] == independent.update_commitment({**facts, **update})
        refused = independent.select(rule, values, f)
        included = sorted(set(values) - set(refused))
        assert (round_["included"], round_["refused"]) == (included, refused)
        total, divisor = independent.combine(rule, {who: values[who] for who in included}, examples)
        assert (round_["sum"], round_["divisor"]) == ([str(element) for element in total], divisor)
        assert round_["aggregate"] == independent.aggregate_digest(total)
        state = independent.next_state(
            case["server"], state, [independent.mean(element, divisor, f) for element in total]
        )
        blob = independent.state_blob(entries, state)
        model = independent.model_blob(entries, b"".join(independent.float32(value) for value in state["w"]))
        assert round_["state"] == {"blob": blob.hex(), "digest": independent.sha256(blob)}
        assert round_["model"] == {"blob": model.hex(), "digest": independent.sha256(model)}
        facts = {"task": task, "round": number, "attempt": round_["attempt"], "base": base}
        facts |= {"included": included, "refused": refused}
        digests = {"model": round_["model"]["digest"], "state": round_["state"]["digest"]}
        assert round_["result"] == independent.result({**facts, **digests})
        for who, proof in round_["proofs"].items():
            assert proof == independent.proof({**facts, "organisation": who}, round_["aggregate"])


def test_the_guards_vectors_follow_the_documented_rule():
    cases = read("guard")

    assert [case["lengths"] for case in cases] == [independent.guard(case) for case in cases]
    assert [case["result"] for case in cases] == [independent.result(case) for case in cases]
    left_out = ["".join(who[3] for who in case["refused"]) for case in cases]
    assert (left_out[:5], left_out[5:9], left_out[9:]) == (
        ["", "3", "3", "", "2"],
        ["", "", "", "34"],
        ["", "1", "3", "34"],
    )


def test_one_round_of_the_vectors_is_committed_in_its_second_attempt():
    assert [round_["attempt"] for case in ROUNDS for round_ in case["rounds"]].count(2) == 1


def test_vectors_include_exclusions_by_each_rule_that_can_exclude_updates():
    codes = {case["aggregation"]["rule"]: case["rounds"][0]["refused"] for case in ROUNDS}
    assert codes["norm-bound"] == {"Org5MSP": "FL-RULE-NORM"}
    assert codes["multi-krum"] == {"Org5MSP": "FL-RULE-DISTANCE"}
    assert len(codes["krum"]) == 4
    assert not codes["median"]


def test_independent_implementation_imports_neither_numpy_nor_the_product():
    for module in (independent, independent_masking, exact_steps):
        source = Path(module.__file__).read_text()
        assert "import numpy" not in source
        assert "fabric_fl" not in source
    assert exact_steps.nearest(Fraction(1, 3)) == Fraction(1 / 3)
