"""Colluding members learn the sum of all other updates or nothing, whichever members miss either of two rounds.

The product masks here, but each secret's keystream and each member's update is a direction of its own. So a masked blob
comes out as the list of what it is made of, and whatever can be computed of several is a combination of such lists. A
combination shows something where no keystream is left in it.
"""

from functools import cache
from itertools import combinations, product

import numpy as np
from masked_rounds import MaskedRound, members

from fabric_fl.aggregation.masking.keys import MaskingKey

PRIME = 2_147_483_629
PEOPLE = members(6, (10,) * 6)


@cache
def streams(everybody, number, member):
    """The secrets whose keystreams a member adds to its update in a round, 1, or subtracts, -1."""
    mask = MaskedRound.of(everybody, number=number).mask(member)
    return dict.fromkeys(mask.added, 1) | dict.fromkeys(mask.subtracted, -1)


def shown(blobs, updates):
    """A basis of the combinations of updates that are left where all streams cancel."""
    secrets = sorted({secret for _, made in blobs for secret in made})
    rows = np.zeros((len(blobs), len(secrets) + updates), np.int64)
    for row, (update, made) in zip(rows, blobs, strict=True):
        row[len(secrets) + update] = 1
        for secret, sign in made.items():
            row[secrets.index(secret)] = sign % PRIME
    return reduced(reduced(rows, len(secrets))[1][:, len(secrets) :], updates)[0]


def reduced(rows, columns):
    """Gaussian elimination on the first columns: the rows that have a pivot there, and those that are left."""
    pivots = []
    for column in range(columns):
        at = next((index for index, row in enumerate(rows) if row[column]), None)
        if at is None:
            continue
        pivot = rows[at] * pow(int(rows[at][column]), -1, PRIME) % PRIME
        rows = np.delete(rows, at, axis=0)
        rows = (rows - rows[:, column : column + 1] * pivot) % PRIME
        pivots = [(earlier - earlier[column] * pivot) % PRIME for earlier in pivots] + [pivot]
    return np.array(pivots, np.int64).reshape(-1, rows.shape[1]), rows


def learnt(count, colluders, present, *, trained_again, masked_with=lambda everybody, _present: everybody):
    """What the colluders can compute after two rounds, and what they are allowed to."""
    honest = [person for person in PEOPLE[:count] if person not in colluders]
    blobs, sums, updates = [], [], 2 * len(honest)
    for index, here in enumerate(present):
        everybody = tuple(masked_with(PEOPLE[:count], (*colluders, *here)))
        known = {secret for colluder in colluders for secret in streams(everybody, index, colluder)}
        start = len(honest) * (index if trained_again else 0)
        for member in here:
            made = {secret: sign for secret, sign in streams(everybody, index, member).items() if secret not in known}
            blobs.append((start + honest.index(member), made))
        if len(here) == len(honest):
            sums.append([start <= column < start + len(honest) for column in range(updates)])
    return shown(blobs, updates), reduced(np.array(sums, np.int64).reshape(-1, updates), updates)[0]


def views():
    """Up to six members, up to n - 2 of them colluding; in each of two rounds any of the honest may be missing."""
    for count in range(3, 7):
        for number in range(count - 1):
            honest = PEOPLE[number:count]
            subsets = [some for size in range(len(honest) + 1) for some in combinations(honest, size)]
            for first, second in product(subsets, repeat=2):
                if len(honest) < 5 or len(first) >= len(honest) - 1:  # who comes first makes no difference
                    yield count, PEOPLE[:number], (first, second)


def learnt_more(**mutation):
    """Yield the views in which colluders learn something else than the sum of all others in a round that was whole."""
    streams.cache_clear()
    for view in views():
        for again in (False, True):
            seen, allowed = learnt(*view, trained_again=again, **mutation)
            if seen.tolist() != allowed.tolist():
                yield view


def test_colluders_learn_the_sum_of_all_others_and_nothing_else():
    assert len(list(views())) > 1000
    assert list(learnt_more()) == []


def test_collusion_check_detects_a_key_reused_in_two_rounds(monkeypatch):
    secrets = MaskingKey.secrets
    monkeypatch.setattr(
        MaskingKey, "secrets", lambda self, purpose, task, _number, *who: secrets(self, purpose, task, 1, *who)
    )
    assert next(learnt_more())


def test_collusion_check_detects_masks_that_still_cancel_when_a_member_is_absent():
    assert next(learnt_more(masked_with=lambda _everybody, present: present))
