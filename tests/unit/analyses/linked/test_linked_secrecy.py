"""A party learns nothing from the messages except what docs/specification/crossing-protocol.md lists.

A seat knows three of the four keys, and can read every blob. So each message is looked at without the keystreams that
it can take off: what is left must be as random as the one keystream that it lacks.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

import numpy as np
import pytest
from crossed import Meeting, brought, keys
from soaking import times

from fabric_fl.analyses.linked import mpc, regressions
from fabric_fl.analyses.linked.mpc import PAIRS, PARTIES, others, stream, writers
from fabric_fl.analyses.linked.party import LinkedPlan

TOLD = ("held", "pairs", "reach")
"""Messages without a keystream: hashes of random keys, places in orders that their holders do not know, and how far
predictions reach. Those of keys are under the secrets of pairs."""
PEOPLE = 16
ANSWERS = np.array([0, 1, 1, 0, 1, 0, 0, 1, 1, 0, 1, 0, 0, 1, 0, 1])
YES = np.array([1, 1, 0, 0, 1, 0, 1, 0, 0, 0, 1, 1, 0, 1, 1, 0])


@pytest.fixture(autouse=True)
def few(monkeypatch):
    monkeypatch.setattr(regressions, "MIN_PEOPLE", 1)
    monkeypatch.setattr(regressions, "PEOPLE_PER_SUM", 1)


def meeting(run: int, *, logistic: bool) -> Meeting:
    """The same tables in each run, under other keys."""
    owners = ("OrgB", "OrgC", "OrgA")
    plan = LinkedPlan(logistic, owners, (0, 0, 0), dict.fromkeys(owners, PEOPLE), rules=2, least=1)
    columns = {"OrgB": YES, "OrgC": YES[::-1], "OrgA": ANSWERS}
    return Meeting(plan, {owner: brought([column], range(PEOPLE)) for owner, column in columns.items()}, keys(run))


def masks(exchange: int, name: str) -> Iterator[tuple[int, int, str]]:
    """Yield the keystreams in a message: by whose lack of the key, with which sign, and its label."""
    told, authors = name.split(".", maxsplit=1)[0], writers(name)
    if len(authors) == 1:
        if told.startswith("names"):
            yield int(told[5]), 1, f"lock/{exchange}/{name}"
        else:
            yield from ((seat, -1, f"in/{exchange}/{name}") for seat in others(*authors))
        return
    first, last = others(*authors)
    if told.rstrip("0123") not in ("counts", "halves", "sums", "slope", "weight"):
        yield first, -1, f"share/{exchange}/{name}"
        yield last, 1, f"lock/{exchange}/{name}"
        return
    hidden = int(told[6]) if told[:6] in ("counts", "halves") else None
    for seat in (first, last):
        one, other, end = sorted("{}.{}{}".format(told, *others(*pair)) for pair in PAIRS if seat in pair)
        if name == end:
            yield from ((seat, -1, f"open/{exchange}/{known}") for known in (one, other))
        else:
            yield seat, 1, f"open/{exchange}/{name}"
        if seat == hidden:
            yield seat, 1, f"lock/{exchange}/{name}"


def hidden_messages(met: Meeting) -> Iterator[tuple[int, str, bytes]]:
    for exchange, messages in met.messages.items():
        for name, message in messages.items():
            if not name.startswith((*TOLD, "key")):
                yield exchange, name, message


def secrets(met: Meeting) -> list[bytes]:
    """The four keys of a round, as their makers make them."""
    return [mpc.hashed("fl/cross/key/v1", met.keys[min(others(seat))].private, "5e" * 32, 1, seat) for seat in PARTIES]


def seen(met: Meeting, seat: int) -> Iterator[tuple[str, bytes]]:
    """Yield what a seat that has not written a message can make of it: without the keystreams that it knows."""
    known = secrets(met)
    for exchange, name, message in hidden_messages(met):
        if seat in writers(name):
            continue
        left = np.frombuffer(message, "<u8").astype(np.uint64)
        lacking = 0
        for key, sign, label in masks(exchange, name):
            if key == seat:
                lacking += 1
                continue
            mask = stream(known[key], label, left.shape)
            left = left - mask if sign > 0 else left + mask
        # who compares names reads them: they are hashes, under a key that it lacks
        assert lacking or name.startswith("names"), f"seat {seat} can read {name}"
        yield name.rstrip("0123").rstrip("."), left.tobytes()


@pytest.mark.parametrize("logistic", [False, True], ids=["linear", "logistic"])
def test_bytes_that_a_party_sees_are_uniformly_distributed(logistic):
    runs = times(8 if logistic else 30, 500 if logistic else 10_000)
    counts: dict[tuple[int, str], np.ndarray] = defaultdict(lambda: np.zeros(256, np.int64))
    for run in range(runs):
        met = meeting(run, logistic=logistic)
        met.run()
        for seat in PARTIES:
            for name, left in seen(met, seat):
                counts[seat, name] += np.bincount(np.frombuffer(left, np.uint8), minlength=256)
    assert len(counts) > 20
    for about, found in counts.items():
        expected = found.sum() / 256
        chi = ((found - expected) ** 2 / expected).sum()
        assert abs(chi - 255) < 7 * (2 * 255) ** 0.5, f"seat {about[0]}, {about[1]}: {chi:.0f} instead of 255"


def test_no_keystream_hides_two_messages():
    met = meeting(0, logistic=True)
    met.run()
    used: dict[tuple[int, str], set[str]] = defaultdict(set)
    for exchange, name, _ in hidden_messages(met):
        for key, _, label in masks(exchange, name):
            used[key, label].add(f"{exchange}/{name}")
    twice = {label: hidden for (_, label), hidden in used.items() if len(hidden) > 1}
    assert all(label.startswith("open/") for label in twice)  # there two messages cancel in the sum of all six
    assert all(len(hidden) == 2 for hidden in twice.values())


def test_every_message_that_a_party_reads_has_a_keystream_that_it_lacks():
    met = meeting(0, logistic=True)
    met.run()
    told = set()
    for (exchange, name), readers in met.read.items():
        if name.startswith((*TOLD, "key")):
            told.add(name.rstrip("0123").rstrip(".").rstrip("0123"))
            continue
        keys_in = {key for key, _, _ in masks(exchange, name)}
        if name.startswith("names"):  # its readers see hashes under a key that they lack
            assert not readers & keys_in
            continue
        assert readers <= keys_in, name
    assert told == {"key", "pairs", "reach"}
