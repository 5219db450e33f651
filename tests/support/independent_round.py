"""codec.md written a second time, from the text alone: standard library, exact arithmetic, nothing of ours.

Numbers are rationals or Python integers until they become bytes. The server steps come from exact_steps.py, which keeps
to the same.
"""

from __future__ import annotations

import hashlib
import json
import struct
from collections.abc import Mapping, Sequence
from fractions import Fraction
from math import isqrt, prod
from statistics import median_high, median_low
from typing import Any

import exact_steps

Entries = Sequence[tuple[str, Sequence[int]]]
SIZES = {"F32": 4, "F64": 8, "I8": 1, "I16": 2, "I32": 4, "I64": 8}


def H(domain: str, *fields: str | int | bytes) -> str:
    hasher = hashlib.sha256()
    for field in (domain, *fields):
        data = field if isinstance(field, bytes) else str(field).encode()
        hasher.update(struct.pack(">Q", len(data)) + data)
    return hasher.hexdigest()


def canonical(value: Any) -> bytes:
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode()


def header(dtype: str, entries: Entries, metadata: Mapping[str, str], wide: int = 0) -> bytes:
    fields: dict[str, Any] = {"__metadata__": dict(metadata)}
    start = 8 * wide
    if wide:
        fields["+wide"] = {"dtype": "I64", "shape": [wide], "data_offsets": [0, start]}
    for name, shape in entries:
        stop = start + SIZES[dtype] * prod(shape)
        fields[name] = {"dtype": dtype, "shape": list(shape), "data_offsets": [start, stop]}
        start = stop
    text = canonical(fields)
    text += b" " * (-len(text) % 8)
    return struct.pack("<Q", len(text)) + text


def blob(dtype: str, entries: Entries, metadata: Mapping[str, str], data: bytes) -> bytes:
    return header(dtype, entries, metadata) + data


def model_blob(entries: Entries, data: bytes) -> bytes:
    return blob("F32", entries, {"kind": "model", "schema": "1"}, data)


def state_blob(entries: Entries, slots: Mapping[str, Sequence[Fraction]]) -> bytes:
    names = [(f"{slot}/{name}", shape) for slot in sorted(slots) for name, shape in entries]
    data = b"".join(float64(value) for slot in sorted(slots) for value in slots[slot])
    return blob("F64", names, {"kind": "state", "schema": "1"}, data)


def update_metadata(facts: Mapping[str, Any], kind: str = "update") -> dict[str, str]:
    named = ("task", "round", "participant", "base", "num_examples", "f")
    return {"kind": kind, "schema": "1"} | {name: str(facts[name]) for name in named}


def update_blob(entries: Entries, facts: Mapping[str, Any], q: Sequence[int]) -> bytes:
    return blob("I32", entries, update_metadata(facts), struct.pack(f"<{len(q)}i", *q))


def masked_blob(entries: Entries, facts: Mapping[str, Any], y: Sequence[int]) -> bytes:
    metadata = update_metadata(facts, "masked") | {"shift": str(facts["shift"])}
    return blob("I32", entries, metadata, struct.pack(f"<{len(y)}i", *y))


def are_wide(entries: Entries, wide: str | Sequence[int]) -> list[bool]:
    """For each value in flat order."""
    return [wide == "all" or at in wide for at, (_, shape) in enumerate(entries) for _ in range(prod(shape))]


def wide_blob(entries: Entries, wide: str | Sequence[int], facts: Mapping[str, Any], values: Sequence[int]) -> bytes:
    """An update with 32 bits and wide tensors. It is masked if the facts have a `shift`."""
    metadata = update_metadata(facts) | {"schema": "2"}
    metadata |= {"kind": "masked", "shift": str(facts["shift"])} if "shift" in facts else {}
    flags = are_wide(entries, wide)
    first, rest = ([x for x, flag in zip(values, flags, strict=True) if flag == side] for side in (True, False))
    emptied = [
        (name, [0] if prod(shape) and (wide == "all" or at in wide) else shape)
        for at, (name, shape) in enumerate(entries)
    ]
    return header("I32", emptied, metadata, len(first)) + struct.pack(f"<{len(first)}q{len(rest)}i", *first, *rest)


def packed_blob(facts: Mapping[str, Any], data: bytes) -> bytes:
    return blob("I8", [("000:blocks", [len(data) // 65, 65])], update_metadata(facts) | {"bits": "8"}, data)


def unpacked(data: bytes, size: int) -> list[int]:
    """The q of an update with 8 bits, from the bytes after its header."""
    return [value * 2**shift for shift, *values in struct.iter_unpack("<B64b", data) for value in values][:size]


def narrow_masked_blob(facts: Mapping[str, Any], shifts: Sequence[int], y: Sequence[int]) -> bytes:
    metadata = update_metadata(facts, "masked") | {"shift": "0", "bits": "16"}
    entries = [("000:shifts", [len(shifts)]), ("001:values", [len(y)])]
    return blob("I16", entries, metadata, struct.pack(f"<{len(shifts) + len(y)}h", *shifts, *y))


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def float64(value: Fraction) -> bytes:
    return struct.pack("<d", float(value))  # exact: the value is a float64 already


def float32(value: Fraction) -> bytes:
    return struct.pack("<f", float(value))  # struct rounds a double to the nearest float, halves to even


def floats(data: bytes, dtype: str) -> list[Fraction]:
    """The numbers in little-endian bytes; -0.0 is 0."""
    letter = {"F32": "f", "F64": "d"}[dtype]
    return [Fraction(value) for (value,) in struct.iter_unpack(f"<{letter}", data)]


def difference(initial: Fraction, final: Fraction) -> Fraction:
    """In float32: rounded to a double first, which changes nothing, since that has more than twice the digits."""
    return Fraction(struct.unpack("<f", float32(initial - final))[0])


def quantise(delta: Fraction, f: int, bound: int) -> int:
    return max(-bound, min(bound, round(delta * 2**f)))  # Python rounds a rational's halves to even


def select(rule: Mapping[str, Any], updates: Mapping[str, Sequence[int]], f: int) -> dict[str, str]:
    """Who is left out whole, and why."""
    ids = sorted(updates)
    if rule["rule"] == "norm-bound":
        limit = (Fraction(rule["norm"]) * 2**f) ** 2
        return {who: "FL-RULE-NORM" for who in ids if sum(q * q for q in updates[who]) > limit}
    if rule["rule"] not in ("krum", "multi-krum"):
        return {}
    scores = {}
    for who in ids:
        far = sorted(
            sum((a - b) ** 2 for a, b in zip(updates[who], updates[other], strict=True))
            for other in ids
            if other != who
        )
        scores[who] = sum(far[: len(ids) - rule["byzantine"] - 1])
    best = sorted(ids, key=lambda who: (scores[who], who))
    kept = best[: 1 if rule["rule"] == "krum" else len(ids) - rule["byzantine"]]
    return {who: "FL-RULE-DISTANCE" for who in ids if who not in kept}


def lengths_of(q: Sequence[int], running: Sequence[int] = ()) -> list[int]:
    """An update's two lengths. `running` lists the elements that are running statistics."""
    return [isqrt(sum(x * x for at, x in enumerate(q) if at not in left_out)) for left_out in ((), set(running))]


def guard(facts: Mapping[str, Any]) -> dict[str, Any]:
    """The `lengths` of a round, from the task's `guard` and `f`, those `before`, and each update's facts."""
    updates, task, before = facts["updates"], facts["guard"], facts["before"]
    usual = list(before["usual"] if before else task.get("usual", [0, 0]))
    n, is_first = {who: 1 if "steps" in task else each["n"] for who, each in updates.items()}, task["v"] == 1
    suspects, percents, out = before["suspects"] if before else {}, {}, set()
    wide = [who for who, each in updates.items() if each.get("is_wide")]
    lengths = [{who: each["length"][test] for who, each in updates.items() if each["length"][test]} for test in (0, 1)]
    middles = [
        usual[test] if len(length) < 2 else (min if len(length) == 2 else median_high)(length.values())
        for test, length in enumerate(lengths)
    ]
    factors = {
        who: max(100 * own // middle if middle else 0 for own, middle in zip(each["length"], middles, strict=True))
        for who, each in updates.items()
    }
    for test, length in enumerate(lengths):
        usual[test] = max(usual[test], middles[test])
        floor = Fraction(task["first"][test], 2 if task["first"][test] <= 20 * usual[test] else 1)
        floor = floor if is_first else max(floor, Fraction(7, 2) * 2 ** facts["f"])
        needed = 0 if is_first else min(len(length) - 1, max(2, len(length) // 2))
        slack = 32 if task["v"] > 2 and test == 0 and "statistics" in task and usual[0] > 64 * 2 ** facts["f"] else 1
        for who, own in length.items():
            shorter = [
                other for other in length if Fraction(own, length[other]) > 3 * max(1, Fraction(n[who], n[other]))
            ]
            counted = [other for other in shorter if "steps" in task or (n[who], n[other]) != (1, 1)]
            reference = middles[test] if who in suspects and factors[who] > Fraction(suspects[who], 3) else usual[test]
            room = max(1, Fraction(n[who], median_low(n[other] for other in length)))
            times = Fraction(own, reference) / slack / room if reference else 0
            if times > 3 and len(shorter) >= needed:
                percents.setdefault(who, []).append(100 * own // reference)
                is_very_long = times > 6 and own > 10 * 2 ** facts["f"]
                is_wrong = is_very_long or own > floor if len(length) >= 3 else is_very_long and wide == [who]
                if len(counted) >= needed and (who in suspects or is_wrong) and ("only" not in task or who in wide):
                    out.add(who)
    absent = {who: factor for who, factor in suspects.items() if who not in updates}
    return {
        "usual": usual,
        "suspects": absent | {who: factors[who] for who in out if out != set(updates)},
        "overlong": {who: max(percents[who]) for who in percents},
    }


def combine(
    rule: Mapping[str, Any], updates: Mapping[str, Sequence[int]], num_examples: Mapping[str, int]
) -> tuple[list[int], int]:
    """The sum S and what it is divided by."""
    columns = list(zip(*(updates[who] for who in sorted(updates)), strict=True))
    count = len(updates)
    if rule["rule"] in ("median", "trimmed-mean"):
        most = (count - 1) // 2
        trimmed = min(rule.get("byzantine", most), most)
        return [sum(sorted(column)[trimmed : count - trimmed]) for column in columns], count - 2 * trimmed
    weights = [num_examples[who] if rule["rule"] in ("none", "norm-bound") else 1 for who in sorted(updates)]
    if "heaviest" in rule:
        weights = [min(weight, rule["heaviest"] * median_low(weights)) for weight in weights]
    return [sum(w * q for w, q in zip(weights, column, strict=True)) for column in columns], sum(weights)


def mean(total: int, divisor: int, f: int) -> Fraction:
    near = exact_steps.nearest
    return near(near(near(Fraction(total)) / near(Fraction(divisor))) / 2**f)


def next_state(
    server: Mapping[str, str], state: Mapping[str, Sequence[Fraction]], d: Sequence[Fraction]
) -> dict[str, list[Fraction]]:
    slots = sorted(state)
    steps = [
        exact_steps.step(server, dict(zip(slots, values, strict=True)), mean)
        for *values, mean in zip(*(state[slot] for slot in slots), d, strict=True)
    ]
    return {slot: [step[slot] for step in steps] for slot in slots}


def first_state(server: Mapping[str, str], weights: Sequence[Fraction]) -> dict[str, list[Fraction]]:
    starts = [exact_steps.start(server, weight) for weight in weights]
    return {slot: [start[slot] for start in starts] for slot in sorted(exact_steps.start(server, Fraction(0)))}


def selection(ranks: Mapping[str, str], moved: Sequence[str]) -> list[str]:
    """Who comes when: by rank, and at the end those who were moved there."""
    return [who for who in sorted(ranks, key=lambda who: ranks[who]) if who not in moved] + list(moved)


def proof(facts: Mapping[str, Any], aggregate: str) -> str:
    return H("fl/proof/v1", *(facts[name] for name in ("task", "round", "attempt", "organisation")), aggregate)


def score_commitment(facts: Mapping[str, Any]) -> str:
    named = [facts[name] for name in ("task", "round", "organisation", "nonce")]
    return H("fl/score/v1", *named, canonical({name: facts[name] for name in ("metrics", "scores")}))


def update_commitment(facts: Mapping[str, Any]) -> str:
    names = ("task", "round", "participant", "base", "num_examples", "digest", "nonce")
    return H("fl/update/v1", *(facts[name] for name in names))


def aggregate_digest(total: Sequence[int]) -> str:
    return H("fl/aggregate/v1", struct.pack(f"<{len(total)}q", *total))


def wide_aggregate_digest(total: Sequence[int], flags: Sequence[bool]) -> str:
    parts = (x.to_bytes(16 if flag else 8, "little", signed=True) for x, flag in zip(total, flags, strict=True))
    return H("fl/aggregate/v2", b"".join(parts))


def result(facts: Mapping[str, Any]) -> str:
    names = ("task", "round", "attempt", "base", "included", "refused", "model", "state")
    return H("fl/result/v1", canonical({name: facts[name] for name in (*names, "lengths") if name in facts}))
