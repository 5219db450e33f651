"""Distinguish a member's mistake from the chance in honest training, by all validators' scores.

With a high learning rate, one honest update harms the model, and the next one helps. All validators then agree, also
the sender, and the other updates differ from each other just as much.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import median, median_high, stdev, variance

from fl_chaincode.records import Opening

# `make bench-problems` shows how often this limit misses a mistake, and how often it names an honest member.
_DEVIATIONS = 5
"""A sender's scores must be this many standard deviations of the other senders' below theirs."""


def exceeds_chance(members: Sequence[str], openings: Iterable[Opening]) -> bool:
    """Return whether chance does not explain the harm that the updates of a trainer or a masking group have done.

    That is so if its own validators prefer its updates, because its records then differ from the others'. It is also
    so if the other updates are far closer to each other than to its own. Harm that is usual among them counts as
    chance, too.
    """
    sender = members[0]
    preference = gap = noise = 0.0
    for of_round in _by_round(openings):
        scores = _others_scores(of_round, members)
        if sender not in scores or len(scores) < 2:
            continue
        own, others = scores.pop(sender), _without_harmful_minority(scores.values())
        usual = median(others)
        gap += usual - own
        noise += (variance(others) if others[1:] else 0) + min(0, usual) ** 2
        preference += sum(_lead(each.scores, sender) for each in of_round if each.organisation in members)
    return preference > 0 or gap > _DEVIATIONS * math.sqrt(noise)


def suits_the_others(member: str, openings: Iterable[Opening]) -> bool:
    """Return whether a member's update helps the other validators as much as theirs do; False without scores.

    It then fits the member's own records better only because it is the best update for all.
    """
    leads = [_lead(each.scores, member) for each in openings if each.organisation != member and member in each.scores]
    return bool(leads) and median(leads) > 0


def _without_harmful_minority(scores: Iterable[int]) -> list[int]:
    """Leave out a minority of clearly harmful updates, so that two harmful members do not hide each other."""
    given = list(scores)
    helpful = [score for score in given if score >= 0]
    if len(helpful) < 2 or 2 * len(helpful) <= len(given):
        return given
    return [score for score in given if score >= -_DEVIATIONS * stdev(helpful)]


def _by_round(openings: Iterable[Opening]) -> Iterator[list[Opening]]:
    rounds = defaultdict(list)
    for opening in openings:
        rounds[opening.round].append(opening)
    return iter(rounds.values())


def _others_scores(openings: Iterable[Opening], members: Sequence[str]) -> dict[str, int]:
    """Return each update's median score in a round. No validator counts for its own, nor `members` for theirs."""
    given = defaultdict(list)
    for opening in openings:
        for sender, score in opening.scores.items():
            if opening.organisation not in (members if sender in members else [sender]):
                given[sender].append(score)
    return {sender: median_high(scores) for sender, scores in given.items()}


def _lead(scores: Mapping[str, int], sender: str) -> float:
    """Return by how much a validator has scored a sender's update above its median for the others."""
    others = [score for other, score in scores.items() if other != sender]
    return scores[sender] - median(others) if others and sender in scores else 0
