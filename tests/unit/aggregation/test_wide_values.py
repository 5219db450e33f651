"""Rounds with wide tensors give the bytes of a second implementation of codec.md, plain and masked."""

from dataclasses import replace
from fractions import Fraction
from hashlib import sha256

import independent_masking
import independent_round as independent
import numpy as np
import pytest
from masked_rounds import members
from rounds_on_disk import BASE, TASK, F, make_round, with_bytes
from safetensors.numpy import load

from fabric_fl.aggregation import BlobError, UpdateHeader, aggregate, block_reader, decode, encode, read_model
from fabric_fl.aggregation.aggregator import inner_products, leave_one_out_models
from fabric_fl.aggregation.inner_products import Products
from fabric_fl.aggregation.masking.keys import ROUND
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.narrow import NarrowUpdate
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, masked_blob, replace_mask
from fabric_fl.aggregation.weighted_sum import combined
from fabric_fl.learning import TrainResult, make_update
from fabric_fl.scoring.updates import Held
from fl_chaincode.records import RuleOutput
from fl_chaincode.specification import GuardSpec

SHAPES = ((3, 2), (4,), (), (0, 3), (5,), (2,))
ENTRIES = [(f"00{at}:l{at}", list(shape)) for at, shape in enumerate(SHAPES)]
BOUND, WIDE_BOUND = 2**30, 2**44
EXAMPLES = {"Org1MSP": 800_000, "Org2MSP": 900_000, "Org3MSP": 1_000_000}
"""So many that the weighted sum of the wide values exceeds int64."""
SOME = (1, 2, 3, 5, 77)
every_choice = pytest.mark.parametrize("wide", ["all", SOME])


class Round:
    """Three members' changes: about 0.01, and in wide tensors from 0.01 to a million."""

    def __init__(self, folder, wide, **changes):
        inputs = make_round(folder, shapes=SHAPES, bound=BOUND)
        updates = tuple(replace(each, num_examples=EXAMPLES[each.participant]) for each in inputs.updates)
        self.inputs = replace(inputs, updates=updates, max_examples=10**6, wide=wide, **changes)
        self.model = read_model(inputs.model.path, inputs.model.digest, inputs.model.size).tensors
        self.folder, self.wide, self.flags = folder, wide, independent.are_wide(ENTRIES, wide)
        self.bounds = [WIDE_BOUND if flag else BOUND for flag in self.flags]
        random = np.random.default_rng(1)
        sizes = np.where(self.flags, np.resize([1e6, -1e6, 0.01], len(self.flags)), 0.01)
        self.deltas = {who: np.float32(sizes * random.uniform(0.6, 1, sizes.size)) for who in EXAMPLES}

    def facts(self, who):
        return {"task": TASK, "round": 2, "participant": who, "base": BASE, "num_examples": EXAMPLES[who], "f": F}

    def q(self, who):
        pairs = zip(self.deltas[who].tolist(), self.bounds, strict=True)
        return [independent.quantise(Fraction(value), F, bound) for value, bound in pairs]

    def send(self, who, data):
        self.inputs = with_bytes(self.inputs, list(EXAMPLES).index(who), data)
        return data

    def send_plain(self, who, bits=32):
        result = TrainResult(self.model.layout.split(self.deltas[who]), EXAMPLES[who])
        about = {name: value for name, value in self.facts(who).items() if name != "num_examples"}
        return self.send(who, encode(make_update(result, **about, bound=BOUND, wide=self.wide, bits=bits)))

    def next_model(self, total, divisor):
        weights, server = [Fraction(value) for value in self.model.flat().tolist()], self.inputs.server
        mean = [independent.mean(value, divisor, F) for value in total]
        state = independent.next_state(server, independent.first_state(server, weights), mean)
        return independent.sha256(independent.model_blob(ENTRIES, b"".join(map(independent.float32, state["w"]))))

    def assert_result(self, total, divisor):
        result = aggregate(self.inputs, self.folder)
        assert result.aggregate == independent.wide_aggregate_digest(total, self.flags)
        assert result.model.digest == self.next_model(total, divisor)
        return result

    def as_scored(self):
        rows, layout = self.inputs.rows(self.inputs.updates), self.model.layout
        updates = Held().updates(rows, layout.size, BOUND if self.inputs.groups else None, layout, wide=self.wide)
        return np.array([updates.combined(row) for row in np.eye(len(rows))])


def plain(folder, wide, **changes):
    round_ = Round(folder, wide, **changes)
    for who in EXAMPLES:
        round_.send_plain(who)
    return round_, {who: round_.q(who) for who in EXAMPLES}


def secrets_of(group, member, number=2):
    others = {other.name: other.key.public for other in group if other is not member}
    return member.key.secrets(ROUND, TASK, number, member.name, others)


@every_choice
@pytest.mark.parametrize("rule", [{"rule": "none"}, {"rule": "median"}, {"rule": "multi-krum", "byzantine": 1}])
@pytest.mark.parametrize("block", [4, 1 << 16])
def test_a_plain_round_gives_the_documented_bytes(tmp_path, monkeypatch, wide, rule, block):
    monkeypatch.setattr(block_reader, "SMALL_BLOCK", block)
    round_, q = plain(tmp_path, wide, rule=rule)
    kept = {who: q[who] for who in q if who not in independent.select(rule, q, F)}

    for update, who in zip(round_.inputs.updates, q, strict=True):
        assert update.path.read_bytes() == independent.wide_blob(ENTRIES, wide, round_.facts(who), q[who])
    total, divisor = independent.combine(rule, kept, EXAMPLES)
    assert rule["rule"] != "none" or max(total) > 2**64
    assert round_.assert_result(total, divisor).included == tuple(kept)
    assert np.array_equal(round_.as_scored(), np.float32(list(q.values())))


@every_choice
def test_a_masked_round_gives_the_documented_bytes(tmp_path, wide):
    round_, group, weight = Round(tmp_path, wide, groups=(EXAMPLES,)), members(3, EXAMPLES.values()), 2_700_000
    e, flags = independent_masking.shift(weight, BOUND), round_.flags
    widths, sums = [64 if flag else 32 for flag in flags], [0] * len(flags)
    for member in group:
        who, secrets = member.name, secrets_of(group, member)
        masks = {
            True: iter(independent_masking.wide_mask(who, secrets, sum(flags))),
            False: iter(independent_masking.mask(who, secrets, flags.count(False))),
        }
        pairs = zip(round_.deltas[who].tolist(), round_.bounds, strict=True)
        x = [independent_masking.weigh(Fraction(value), EXAMPLES[who], F, bound, e) for value, bound in pairs]
        y = [independent_masking.signed(a + next(masks[b == 64]), b) for a, b in zip(x, widths, strict=True)]
        sums = [independent_masking.signed(*each) for each in zip(np.array(sums, object) + y, widths, strict=True)]
        header, old = UpdateHeader(**round_.facts(who)), PairMask.of(who, secrets_of(group, member, 1))
        weighting = UpdateWeighting(EXAMPLES[who], weight, F, BOUND, {"rule": "none"}, wide)
        delta, mask = round_.model.layout.split(round_.deltas[who]), PairMask.of(who, secrets)

        sent = round_.send(who, encode(masked_blob(header, weighting, delta, mask)))

        assert sent == independent.wide_blob(ENTRIES, wide, round_.facts(who) | {"shift": e}, y)
        assert sent == encode(
            replace_mask(decode(encode(masked_blob(header, weighting, delta, old))), header, old, mask)
        )
        assert weighting.weigh(delta).flat().tolist() == x
    v = [independent_masking.group_mean(s, weight, bound, e) for s, bound in zip(sums, round_.bounds, strict=True)]
    round_.assert_result([weight * value for value in v], weight)
    assert np.array_equal(round_.as_scored(), np.float32([v]))

    round_.send(who, encode(masked_blob(header, weighting, delta, old)))
    with pytest.raises(Exception, match="FL-MASK-SUM"):
        aggregate(round_.inputs, tmp_path)


@pytest.mark.parametrize("bits", [8, 16])
def test_wide_values_keep_their_bits_beside_narrow_ones(tmp_path, bits):
    round_ = Round(tmp_path, SOME, bits=bits, groups=(EXAMPLES,) if bits == 16 else ())
    group, parts = members(3, EXAMPLES.values()), []
    for member in group:
        who = member.name
        if bits == 8:
            round_.send_plain(who, bits)
            continue
        weighting = UpdateWeighting(EXAMPLES[who], 2_700_000, F, BOUND, {"rule": "none"}, SOME)
        delta, header = round_.model.layout.split(round_.deltas[who]), UpdateHeader(**round_.facts(who), bits=16)
        update = NarrowUpdate.of(header, weighting, delta, (5,) * len(SHAPES))
        round_.send(who, encode(update.masked(PairMask.of(who, secrets_of(group, member)))))
        parts.append(update.weighted().flat())

    scored = round_.as_scored().astype(float)
    mean = np.average(list(round_.deltas.values()), 0, list(EXAMPLES.values()))
    state = load(aggregate(round_.inputs, tmp_path).state.path.read_bytes())
    change = round_.model.flat() - np.concatenate([state[name].ravel() for name in sorted(state)])

    assert change == pytest.approx(mean, abs=2e-4)
    assert change[round_.flags] == pytest.approx(mean[round_.flags], abs=4 * 2.0**-F)
    assert np.average(scored, 0, None if parts else list(EXAMPLES.values())) == pytest.approx(change * 2**F, rel=1e-6)
    assert not parts or sum(parts) == pytest.approx(change * 2**F, abs=3)


@every_choice
def test_an_own_rule_the_guard_and_leave_one_out_models_are_exact(tmp_path, wide):
    factors = dict(zip(EXAMPLES, (2**24, -(2**23), 3), strict=True))
    round_, q = plain(tmp_path, wide, guard=GuardSpec(3, first=(0, 0), statistics=(1,)))
    lengths = {who: {"length": independent.lengths_of(q[who], range(6, 10)), "n": EXAMPLES[who]} for who in q}
    facts = {"guard": round_.inputs.guard.to_json(), "f": F, "before": None, "updates": lengths}

    assert aggregate(round_.inputs, tmp_path).lengths.to_json() == independent.guard(facts)
    for left_out, file in leave_one_out_models(round_.inputs, list(q), tmp_path).items():
        others = {who: q[who] for who in q if who != left_out}
        assert file.digest == round_.next_model(*independent.combine({"rule": "none"}, others, EXAMPLES))
    round_.inputs = replace(round_.inputs, rule={"rule": "own"}, rule_output=RuleOutput(factors, {}))
    products = [[sum(a * b for a, b in zip(q[i], q[j], strict=True)) for j in q] for i in q]
    assert inner_products(round_.inputs).products == products
    round_.assert_result([sum(factors[who] * q[who][at] for who in q) for at in range(len(round_.flags))], 2**24)


def test_an_own_rules_statistics_can_exceed_int64_although_its_other_sums_do_not(tmp_path):
    factors = dict(zip(EXAMPLES, (3, -2, 1), strict=True))
    round_, q = plain(tmp_path, "all")
    server, output = {**round_.inputs.server, "statistics": [1]}, RuleOutput(factors, {})
    shares = {who: count * 2**24 // sum(EXAMPLES.values()) for who, count in EXAMPLES.items()}
    places = range(len(round_.flags))
    total = [sum((shares if 6 <= at < 10 else factors)[who] * q[who][at] for who in q) for at in places]

    result = aggregate(replace(round_.inputs, server=server, rule={"rule": "own"}, rule_output=output), tmp_path)

    assert result.aggregate == independent.wide_aggregate_digest(total, round_.flags)


@pytest.mark.parametrize("factor", [2**19 - 2, 2**19 - 1, 2**19])
def test_a_weighted_sum_is_exact_on_both_sides_of_the_range_of_int64(factor):
    q = np.array([[WIDE_BOUND, -WIDE_BOUND], [-WIDE_BOUND, WIDE_BOUND]])

    assert combined([factor, -1], q).tolist() == [(factor + 1) * WIDE_BOUND, -(factor + 1) * WIDE_BOUND]


@pytest.mark.parametrize("pairs", [False, True])
def test_the_inner_products_of_any_int64_values_are_exact(pairs):
    q = np.random.default_rng(0).integers(-(2**63), 2**63, (3, 500))
    products = Products(3, pairs=pairs)

    products.add(q)

    expected = [[sum(a * b for a, b in zip(i, j, strict=True)) for j in q.tolist()] for i in q.tolist()]
    assert products.squares() == [expected[at][at] for at in range(3)]
    assert not pairs or products.matrix() == expected


@pytest.mark.parametrize(
    ("place", "value", "is_valid"),
    [(6, WIDE_BOUND, True), (6, WIDE_BOUND + 1, False), (6, -(2**63), False), (0, BOUND + 1, False)],
)
def test_each_value_must_be_within_the_bound_of_its_tensor(tmp_path, place, value, is_valid):
    round_, q = plain(tmp_path, SOME)
    q["Org2MSP"][place] = value
    round_.send("Org2MSP", independent.wide_blob(ENTRIES, SOME, round_.facts("Org2MSP"), q["Org2MSP"]))

    assert aggregate(round_.inputs, tmp_path).refused == ({} if is_valid else {"Org2MSP": "FL-BLOB-BOUND"})


def test_a_blob_is_a_safetensors_file_whose_schema_must_fit_its_tensors(tmp_path):
    round_, q = plain(tmp_path, SOME)
    data = round_.inputs.updates[0].path.read_bytes()

    assert load(data)["+wide"].tolist() == np.array(q["Org1MSP"])[round_.flags].tolist()
    assert sha256(encode(decode(data))).hexdigest() == round_.inputs.updates[0].digest
    ordinary = independent.update_blob(ENTRIES, round_.facts("Org1MSP"), [0] * len(round_.flags))
    changes = (b'"schema":"2"', b'"schema":"1"'), (b'"I64"', b'"F64"')
    for wrong in (*(data.replace(*change) for change in changes), ordinary.replace(*changes[0][::-1])):
        with pytest.raises(BlobError):
            decode(wrong)
