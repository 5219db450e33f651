"""Write the test vectors of docs/specification/codec.md: `python tests/vectors/generate.py`.

What comes out is what fabric_fl computes; tests/unit/aggregation/test_codec_vectors.py compares it with a second
implementation.
"""

from __future__ import annotations

import json
import logging
import tempfile
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import (
    MaskedBlob,
    MaskedUpdateBlob,
    ModelBlob,
    RoundInputs,
    StateBlob,
    Tensors,
    UpdateBlob,
    UpdateHeader,
    UpdateInput,
    aggregate,
    digest,
    encode,
    quantise,
    read_model,
    robust_rule,
    write,
)
from fabric_fl.aggregation.guard import Length, judge
from fabric_fl.aggregation.masking import self_test
from fabric_fl.aggregation.masking.keys import ROUND
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.narrow import NarrowUpdate, shared_shifts
from fabric_fl.aggregation.masking.sums import GroupMean, masked_group
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, masked_blob
from fabric_fl.aggregation.narrowing import packed_update, quantised_values
from fl_chaincode import hashes
from fl_chaincode.specification import TOO_LONG, GuardSpec
from fl_chaincode.training import mask_groups, selection

HERE = Path(__file__).parent
SHAPES = (("dense/kernel", (3, 2)), ("dense/bias", (2,)), ("scale", ()), ("unused", (0, 4)))
TASK, F, BOUND = "vectors", 20, 1 << 24
ADAPTIVE = {"epsilon": "0.001", "initial_preconditioner_value": "0.000001"}
DECAYS = {"beta_1": "0.9", "beta_2": "0.99"}
SERVERS: tuple[dict[str, str], ...] = (
    {"step": "fedavg", "learning_rate": "0.7"},
    {"step": "fedavgm", "learning_rate": "1", "momentum": "0.9"},
    {"step": "fedadagrad", "learning_rate": "0.1", **ADAPTIVE},
    {"step": "fedadam", "learning_rate": "0.01", **DECAYS, **ADAPTIVE},
    {"step": "fedyogi", "learning_rate": "0.01", **DECAYS, **ADAPTIVE},
)
RULES: tuple[dict[str, str | int], ...] = (
    {"rule": "norm-bound", "norm": "1.5"},
    {"rule": "median"},
    {"rule": "trimmed-mean", "byzantine": 1},
    {"rule": "krum", "byzantine": 1},
    {"rule": "multi-krum", "byzantine": 1},
)


def main() -> None:
    logging.getLogger("fabric_fl.aggregation.quantisation").setLevel(
        logging.ERROR
    )  # some deltas are there to be clipped
    files = {
        "blobs": blobs,
        "quantisation": quantisation,
        "masking": masking,
        "narrow": narrow,
        "hashes": ledger_hashes,
        "rounds": rounds,
        "guard": guard,
    }
    for name, make in files.items():
        (HERE / f"{name}.json").write_text(json.dumps(make(), indent=1, ensure_ascii=True) + "\n")


def blobs() -> list[dict[str, Any]]:
    """One blob of every kind, with values at the edges of its type."""
    header = UpdateHeader(TASK, 7, "Org1MSP", "ab" * 32, 120, F)
    tiny = [0.0, -0.0, 2.0**-149, -(2.0**-126), 1.0, -3.4028234663852886e38]
    model = _tensors(tiny, np.float32)
    weights = _tensors([0.0, -0.0, 5e-324, -(2.0**-1022), 0.1, -1.7976931348623157e308], np.float64)
    limits = np.iinfo(np.int64)
    cases = (
        ("model", ModelBlob(model)),
        ("state", StateBlob({"w": weights, "m": weights, "v": weights})),
        ("update", UpdateBlob(header, _tensors([0, 1, -1, 2**31 - 1, -(2**31), 305419896], np.int32))),
        ("masked", MaskedBlob(header, 12, _tensors([0, 1, -1, 2**31 - 1, -(2**31), 7], np.int32))),
        ("masked-update", MaskedUpdateBlob(header, _tensors([0, 1, -1, limits.max, limits.min, 7], np.int64))),
    )
    return [
        {
            "kind": kind,
            "facts": _facts(header, blob),
            "slots": sorted(blob.slots) if isinstance(blob, StateBlob) else [],
            "tensors": _entries(blob.slots["w"] if isinstance(blob, StateBlob) else blob.tensors),
            "blob": encode(blob).hex(),
            "digest": digest(encode(blob)),
        }
        for kind, blob in cases
    ]


def quantisation() -> dict[str, Any]:
    """Halves, limits and subnormal numbers."""
    generator = np.random.default_rng(1)
    halves = [0.5, 1.5, 2.5, -0.5, -1.5, -2.5, 0.0, -0.0, 5e-324, 1e300, -1e300, 0.49999999999999994]
    plain = []
    for f, bound in ((0, 1000), (1, 2), (20, 1 << 24), (24, 2**31 - 1), (52, 2**31 - 1)):
        delta = np.array([*halves, *generator.standard_normal(6)])
        q = quantise(Tensors.in_order([("k", delta)]), f, bound)["000:k"]
        plain.append({"f": f, "bound": bound, "delta": delta.astype("<f8").tobytes().hex(), "q": q.tolist()})
    return {"plain": plain}


def masking() -> dict[str, Any]:
    """Groups, keys, secrets and keystreams; then two rounds of three members, from their updates to the mean."""
    trainers = [f"Org{number}MSP" for number in range(1, 8)]
    dealt = [
        {"task": task, "trainers": trainers, "count": count, "groups": mask_groups.assign_groups(task, trainers, count)}
        for task, count in ((TASK, 1), (TASK, 2), ("a", 2))
    ]
    dealt += [
        {
            "trainers": trainers[:many],
            "count": count,
            "groups": mask_groups.assign_stable_groups(trainers[:many], count),
        }
        for many, count in ((7, 2), (6, 2))
    ]
    keys = {member: self_test.sample_key(member) for member in self_test.MEMBERS}
    examples = (1, 120, 9007199254740)
    return {
        "groups": dealt,
        "keys": [
            {"member": member, "private": key.private.hex(), "public": key.public} for member, key in keys.items()
        ],
        "self_test": {"size": self_test.SIZE, "masks": self_test.MASKS},
        "rounds": [
            _masked_round(1, (7, 120, 30), 1000),
            _masked_round(2, examples, 1 << 17),
            _masked_round(1, (7, 120, 30), 1000, opened="ef" * 32),
        ],
    }


def _masked_round(number: int, examples: tuple[int, ...], bound: int, opened: str = "") -> dict[str, Any]:
    generator = np.random.default_rng(number)
    keys = {member: self_test.sample_key(member) for member in self_test.MEMBERS}
    total = np.zeros(6, np.int32)
    members, rows = [], []
    for (member, key), weight in zip(keys.items(), examples, strict=True):
        others = {other: key.public for other, key in keys.items() if other != member}
        secrets = key.secrets(ROUND, TASK, number, member, others, opened)
        delta = _tensors(list(2 * bound * 2.0**-F * generator.standard_normal(6)), np.float32)
        weighing = UpdateWeighting(weight, sum(examples), F, bound, {"rule": "none"})
        header = UpdateHeader(TASK, number, member, "ab" * 32, weight, F)
        x = weighing.weigh(delta)
        blob = masked_blob(header, weighing, delta, PairMask.of(member, secrets))
        rows.append(blob.tensors.flat())
        total += x.flat()
        members.append(
            {
                "participant": member,
                "num_examples": weight,
                "secrets": {other: secret.hex() for other, secret in secrets.items()},
                "delta": delta.flat().astype("<f4").tobytes().hex(),
                "x": x.flat().tolist(),
                "y": blob.tensors.flat().tolist(),
                "blob": encode(blob).hex(),
            }
        )
    mean = np.empty(6, np.int32)
    if not GroupMean(examples, bound).mean(np.array(rows), mean):
        raise ValueError("the group's sum is refused")
    facts = {"round": number, "base": "ab" * 32, "f": F, "bound": bound, "shift": weighing.shift, "members": members}
    facts |= {"opened": opened} if opened else {}
    return {"task": TASK, **facts, "sum": total.tolist(), "num_examples": sum(examples), "mean": mean.tolist()}


def narrow() -> dict[str, Any]:
    """A plain update with 8 bits in three blocks of different scales, and a masked round with 16 bits."""
    generator = np.random.default_rng(8)
    facts = {"task": TASK, "round": 2, "base": "ab" * 32, "f": F, "bound": BOUND}
    delta = np.concatenate([_random(generator, (size,), scale) for size, scale in ((64, 1e-5), (64, 0.1), (5, 100))])
    q = quantise(Tensors.in_order([("kernel", delta[:100]), ("bias", delta[100:])]), F, BOUND)
    blob = packed_update(UpdateHeader(TASK, 2, "Org1MSP", "ab" * 32, 120, F, bits=8), q, BOUND)
    plain = {"participant": "Org1MSP", "num_examples": 120, "unrounded": q.flat().tolist(), "blob": encode(blob).hex()}

    keys = {member: self_test.sample_key(member) for member in self_test.MEMBERS}
    changes, examples = [0.5, 0.001, 0.03125, 0.0], (7, 120, 30)
    shifts, members, rows = shared_shifts(changes, F, BOUND), [], []
    for (member, key), weight in zip(keys.items(), examples, strict=True):
        secrets = key.secrets(ROUND, TASK, 2, member, {other: keys[other].public for other in keys if other != member})
        own = _tensors(list(0.7 * generator.standard_normal(6)), np.float32)
        header = UpdateHeader(TASK, 2, member, "ab" * 32, weight, F, bits=16)
        update = NarrowUpdate.of(
            header, UpdateWeighting(weight, sum(examples), F, BOUND, {"rule": "none"}), own, shifts
        )
        masked = update.masked(PairMask.of(member, secrets))
        rows.append(masked.tensors.arrays()[1])
        members.append(
            {
                "participant": member,
                "num_examples": weight,
                "secrets": {other: secret.hex() for other, secret in secrets.items()},
                "delta": own.flat().astype("<f4").tobytes().hex(),
                "x": update.steps.flat().tolist(),
                "blob": encode(masked).hex(),
            }
        )
    mean = np.empty(6, np.int32)
    if not masked_group([1], [np.array(shifts, np.int16)], own.layout, BOUND).mean(np.array(rows, np.int32), mean):
        raise ValueError("the group's sum is refused")
    group = {"sizes": [4, 1, 1, 0], "changes": changes, "shifts": shifts, "members": members, "mean": mean.tolist()}
    return {"plain": facts | plain | {"q": quantised_values(blob, q.layout).flat().tolist()}, "masked": facts | group}


def ledger_hashes() -> dict[str, Any]:
    """The hashes of rules that no tensor takes part in, each with all that goes into it."""
    names = [f"Org{number}MSP" for number in range(1, 8)]
    base, nonce, digest_ = "ab" * 32, "0123456789abcdef" * 4, "cd" * 32
    selections, commitments, proofs, scores = [], [], [], []
    for task, j, moved in ((TASK, 1, []), (TASK, 12345678, ["Org4MSP", "Org2MSP"]), ("a", 2, ["Org7MSP"])):
        ranks = {who: hashes.selection_rank(task, j, base, who) for who in names}
        order = selection.order(task, j, base, names, moved)
        selections.append({"task": task, "j": j, "base": base, "ranks": ranks, "moved": moved, "order": order})
    for number, who, examples in ((1, "Org1MSP", 1), (99999999, "org.with-other_signs", 9007199254740991)):
        opening = {"task": TASK, "round": number, "participant": who, "base": base, "num_examples": examples}
        value = hashes.update_commitment(TASK, number, who, base, examples, digest_, nonce)
        commitments.append({**opening, "digest": digest_, "nonce": nonce, "commitment": value})
    for total, attempt in (([], 1), ([0, 1, -1, 2**63 - 1, -(2**63)], 2)):
        aggregate_ = hashes.aggregate_digest(np.array(total, "<i8").tobytes())
        facts = {"task": TASK, "round": 3, "attempt": attempt, "organisation": "Org1MSP"}
        value = hashes.proof(*facts.values(), aggregate_)
        proofs.append({**facts, "sum": [str(element) for element in total], "aggregate": aggregate_, "proof": value})
    for effects, metrics in (({}, {}), ({"Org2MSP": -7, "Org1MSP": 0, "Org10MSP": 10**12}, {"loss": 1, "accuracy": 2})):
        facts = {"task": TASK, "round": 3, "organisation": "Org1MSP", "nonce": nonce}
        value = hashes.score_commitment(*facts.values(), effects, metrics)
        scores.append({**facts, "scores": effects, "metrics": metrics, "commitment": value})
    return {"selections": selections, "commitments": commitments, "proofs": proofs, "scores": scores}


def rounds() -> list[dict[str, Any]]:
    """Two rounds of three participants under every server step, and of five under every rule; one in attempt 2."""
    cases = [(server, {"rule": "none"}, 3, 1) for server in SERVERS] + [(SERVERS[0], rule, 5, 1) for rule in RULES]
    return [_case(seed, *case) for seed, case in enumerate([*cases, (SERVERS[0], {"rule": "none"}, 3, 2)])]


def _case(seed: int, server: dict[str, str], rule: Mapping[str, str | int], count: int, last: int) -> dict[str, Any]:
    """`last` is the attempt that commits the second round."""
    generator = np.random.default_rng(seed)
    names = [f"Org{number}MSP" for number in range(1, count + 1)]
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        initial = ModelBlob(Tensors.in_order([(name, _random(generator, shape)) for name, shape in SHAPES]))
        model, state = write(initial, folder / "initial"), None
        rounds = []
        for number in (1, 2):
            base, updates, inputs = model.digest, [], []
            start = read_model(model.path, model.digest, model.size).tensors
            attempt = last if number == 2 else 1
            for index, who in enumerate(names):
                # The last one is far off, so that a rule has something to do.
                scale = 4 if who == names[-1] else 0.25
                final = Tensors({name: _trained(generator, array, scale) for name, array in start.items()})
                delta = Tensors({name: array - final[name] for name, array in start.items()})  # float32
                examples = int(generator.integers(1, 500))
                header = UpdateHeader(TASK, number, who, base, examples, F)
                blob = UpdateBlob(header, quantise(delta, F, BOUND))
                file = write(blob, folder / f"{number}-{index}")
                inputs.append(UpdateInput(who, file.path, file.digest, file.size, examples))
                nonce = generator.bytes(32).hex()
                updates.append(
                    {
                        "participant": who,
                        "num_examples": examples,
                        "final": final.flat().astype("<f4").tobytes().hex(),
                        "delta": delta.flat().astype("<f4").tobytes().hex(),
                        "q": blob.tensors.flat().tolist(),
                        "blob": encode(blob).hex(),
                        "digest": file.digest,
                        "nonce": nonce,
                        "commitment": hashes.update_commitment(TASK, number, who, base, examples, file.digest, nonce),
                    }
                )
            out = folder / str(number)
            out.mkdir()
            result = aggregate(
                RoundInputs(TASK, number, attempt, base, model, state, tuple(inputs), F, BOUND, 1000, server, rule), out
            )
            model, state = result.model, result.state
            rounds.append(
                {
                    "round": number,
                    "attempt": attempt,
                    "base": base,
                    "updates": updates,
                    "included": list(result.included),
                    "refused": dict(result.refused),
                    **_sum(rule, [update for update in updates if update["participant"] in result.included]),
                    "aggregate": result.aggregate,
                    "state": {"blob": state.path.read_bytes().hex(), "digest": state.digest},
                    "model": {"blob": model.path.read_bytes().hex(), "digest": model.digest},
                    "result": result.result,
                    "proofs": {who: result.proof(TASK, number, attempt, who) for who in names},
                }
            )
        return {
            "task": TASK,
            "f": F,
            "bound": BOUND,
            "server": server,
            "aggregation": dict(rule),
            "initial": {"tensors": _entries(initial.tensors), "blob": encode(initial).hex()},
            "rounds": rounds,
        }


def guard() -> list[dict[str, Any]]:
    """Rounds of three tasks. In the first, Org3MSP is left out, stays out below the floor, is absent, and returns."""
    sent = [
        [(100, 90, 10), (120, 100, 12), (400, 390, 10), (900, 800, 40)],
        [(60, 50, 10), (70, 60, 12), (2000, 1900, 10)],
        [(10, 9, 10), (0, 0, 12), (200, 190, 10), (12, 11, 40)],
        [(10, 9, 10), (1300, 20, 12)],
        [(10, 9, 10), (1600, 1500, 12), (30, 25, 10), (11, 10, 40)],
    ]
    in_weights = [  # Here, the lengths are in unquantised weights.
        [(0.5, 0.5, 10), (0.5, 0.5, 10), (3.5, 3.5, 10)],
        [(9, 9, 150), (1, 1, 10), (0.5, 0.5, 150)],
        [(1, 1, 1), (1, 1, 2), (9, 9, 1)],
        [(1, 1, 10), (1, 1, 10), (9, 9, 10), (4, 4, 10), (1, 1, 2)],
    ]
    later = [[(int(whole * 2**F), int(trained * 2**F), n) for whole, trained, n in rows] for rows in in_weights]
    first, second = GuardSpec(1, first=(3000, 2000)), GuardSpec(2, first=(3000, 2000))
    return [*_guarded(first, sent), *_guarded(second, later), *_guarded(replace(second, steps=20), later)]


def _guarded(spec: GuardSpec, sent: list[list[tuple[int, int, int]]]) -> list[dict[str, Any]]:
    before, cases = None, []
    for number, rows in enumerate(sent, 1):
        updates = {f"Org{at}MSP": {"length": list(row[:2]), "n": row[2]} for at, row in enumerate(rows, 1)}
        measured = {who: Length(*update["length"]) for who, update in updates.items()}
        lengths = judge(measured, {who: update["n"] for who, update in updates.items()}, spec, before, F)
        refused = {who: TOO_LONG for who in lengths.suspects if who in updates}
        facts = {"task": TASK, "round": number, "attempt": 1, "base": "ab" * 32}
        facts |= {
            "included": sorted(updates.keys() - refused),
            "refused": refused,
            "model": "cd" * 32,
            "state": "ef" * 32,
        }
        given = {"f": F, "guard": spec.to_json(), "before": before and before.to_json(), "updates": updates}
        result = hashes.result_digest(*facts.values(), lengths)
        cases.append({**given, **facts, "lengths": lengths.to_json(), "result": result})
        before = lengths
    return cases


def _sum(rule: Mapping[str, str | int], updates: list[dict[str, Any]]) -> dict[str, Any]:
    robust, examples = robust_rule(rule), [update["num_examples"] for update in updates]
    q = np.array([update["q"] for update in updates], np.int32)
    weights = np.array(robust.weights(examples), np.int64)[:, None]
    total = (weights * q).sum(axis=0) if robust.trim is None else robust.trim.total(q)
    return {"sum": _text(total), "divisor": robust.divisor(examples)}


def _trained(generator: np.random.Generator, start: Any, scale: float) -> Any:
    """Weights as training might leave them, float32."""
    return start - _random(generator, start.shape, scale)


def _random(generator: np.random.Generator, shape: tuple[int, ...], scale: float = 1) -> Any:
    return (scale * generator.standard_normal(shape)).astype(np.float32)


def _tensors(values: list[Any], dtype: Any) -> Tensors:
    """Six values in four tensors, one of them a scalar and one of them empty."""
    array = np.array(values, dtype)
    parts = (("dense/kernel", array[:4].reshape(2, 2)), ("dense/bias", array[4:5]), ("scale", array[5]))
    return Tensors.in_order([*parts, ("unused", np.zeros((0, 4), dtype))])


def _facts(header: UpdateHeader, blob: Any) -> dict[str, str] | None:
    if isinstance(blob, MaskedBlob):
        return {**header.metadata(), "shift": str(blob.shift)}
    return header.metadata() if isinstance(blob, UpdateBlob | MaskedUpdateBlob) else None


def _entries(tensors: Tensors) -> list[dict[str, Any]]:
    return [
        {"name": name, "shape": list(array.shape), "data": array.astype(array.dtype.newbyteorder("<")).tobytes().hex()}
        for name, array in tensors.items()
    ]


def _text(values: Any) -> list[str]:
    return [str(value) for value in values.tolist()]


if __name__ == "__main__":
    main()
