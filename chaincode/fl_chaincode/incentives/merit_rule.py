"""The payment rule ``merit``: scores accumulate over a task, and count as far as the scorers agree (docs/pay.md).

Each update gets two scores from every other organisation: how much it helped, and how much of that was new. Each kind
has an account, which is compared with a typical member's. Everything is an integer; 1,000,000 is average.

"Middle" always means the upper median. No minority of scorers can push it below the lowest honest score, or lift it
above the highest. The constants were chosen in the simulation of `bench/pay` and are part of the rule: a ledger's old
settlements are executed again, so other constants need another rule.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.incentives.standing_rule import AVERAGE, MAX_SCORE, MIN_SCORERS, ScoresByScorer, Units, clamp
from fl_chaincode.records import Account, Merit, Opening

CAUTION = 3
"""The doubt about how much an update helped is this many times the typical disagreement.

An update's own disagreement does not count here: one friend with wild scores could lift any update to average with it.
"""

NEW_WEIGHT = 2
"""An organisation keeps its full result for helping if at least half as much of its work was new as is typical."""

DISAGREEMENT_DIVISOR = 4
"""This part of the typical disagreement limits the neutral points, which would else grow without end as gains stop."""

RECORDS_METRIC = "num_examples"
"""The metric in which a scorer says how many held-out records it has."""

SMALL_DIVISOR = 4
"""A scorer with less than this part of the middle scorer's held-out records differs by chance, and causes no doubt."""


@dataclass(frozen=True)
class Tally:
    """The summary of one kind of scores that an update got in one round, in millionths of the loss.

    Attributes:
        score: the upper median of the other organisations' scores.
        counted: the score, except that harm counts only beyond the typical update's harm.
        disagreement: the spread of the other organisations' scores.
        typical: the upper median of all updates' scores.
        typical_disagreement: the upper median of all updates' disagreements.
    """

    score: int
    counted: int
    disagreement: int
    typical: int
    typical_disagreement: int


@dataclass(frozen=True)
class Assessment:
    """The result of a round's scores under the rule ``merit``.

    Attributes:
        helped: how much each update helped; only updates that at least two others scored.
        new: how much of that was new; the same updates.
        scores: every unit's score for helping; 0 if it has none.
        merits: every unit's accounts after the round.
        grades: every unit's contribution after the round.
    """

    helped: dict[str, Tally]
    new: dict[str, Tally]
    scores: dict[str, int]
    merits: dict[str, Merit]
    grades: dict[str, int]


def assess(units: Units, openings: Mapping[str, Opening], before: Mapping[str, Merit]) -> Assessment:
    """Add a round's contribution scores to each organisation's cumulative accounts under the rule ``merit``.

    Args:
        units: the scored updates or masked groups, with their members.
        openings: the revealed scores by scorer; only those with both scores of every unit.
        before: every unit's accounts before this round.
    """
    small = _small_scorers(openings)
    helped = _tally(units, {scorer: opening.scores for scorer, opening in openings.items()}, small)
    new = _tally(units, {scorer: opening.new or {} for scorer, opening in openings.items()}, small)
    merits = {**before, **{unit: _add_round(before[unit], helped[unit], new[unit]) for unit in helped}}
    scores = {unit: helped[unit].score if unit in helped else 0 for unit in units}
    return Assessment(
        helped, new, scores, merits, _scale_to_mean_one({unit: unscaled_contribution(merits[unit]) for unit in units})
    )


def neutral_points(account: Account) -> int:
    """Return the prior that is added to both sides of a score ratio, so that uncertain scores keep it near 1."""
    scale = account.typical + account.disagreement // DISAGREEMENT_DIVISOR
    return account.doubt * account.doubt // scale if scale else 0


def ratio(account: Account) -> int:
    """Return a cumulative score as a multiple of a typical member's: 0 to 2 (1 if unscored), in millionths."""
    if not account.typical:
        return AVERAGE
    added = neutral_points(account)
    return max(0, min(2 * AVERAGE, AVERAGE * (account.own + added) // (account.typical + added)))


def unscaled_contribution(merit: Merit) -> int:
    """Return an organisation's score ratio for helping, capped at `NEW_WEIGHT` times its ratio for what was new."""
    return min(ratio(merit.helped), NEW_WEIGHT * ratio(merit.new))


def _scale_to_mean_one(results: Mapping[str, int]) -> dict[str, int]:
    """Scale the organisations' contributions to a mean of `AVERAGE`; if all are 0, each becomes `AVERAGE`."""
    total = sum(results.values())
    return {unit: value * len(results) * AVERAGE // total if total else AVERAGE for unit, value in results.items()}


def _small_scorers(openings: Mapping[str, Opening]) -> frozenset[str]:
    """Return the scorers that have far fewer held-out records than the others."""
    records = {
        scorer: opening.metrics[RECORDS_METRIC]
        for scorer, opening in openings.items()
        if RECORDS_METRIC in opening.metrics
    }
    median = _upper_median(records.values()) if records else 0
    return frozenset(scorer for scorer, count in records.items() if SMALL_DIVISOR * count < median)


def _tally(units: Units, scores_by_scorer: ScoresByScorer, small: frozenset[str]) -> dict[str, Tally]:
    """Summarise a round's scores of one kind, for each update that at least two other organisations scored."""
    others = {
        unit: {
            scorer: clamp(scores[unit], MAX_SCORE)
            for scorer, scores in scores_by_scorer.items()
            if scorer not in members
        }
        for unit, members in units.items()
    }
    medians = {
        unit: (_upper_median(scores.values()), _spread(scores, small))
        for unit, scores in others.items()
        if len(scores) >= MIN_SCORERS
    }
    if not medians:
        return {}
    typical = _upper_median(score for score, _ in medians.values())
    typical_spread = _upper_median(spread for _, spread in medians.values())
    # Once a model overfits, every update does a little harm. That is nobody's fault, and sending zeros is no merit.
    return {
        unit: Tally(score, max(score, min(0, score - typical)), spread, typical, typical_spread)
        for unit, (score, spread) in medians.items()
    }


def _add_round(before: Merit, helped: Tally, new: Tally) -> Merit:
    """Return an organisation's accounts with one round's scores added."""
    return replace(
        before,
        helped=_add_to_account(before.helped, helped, CAUTION * helped.typical_disagreement),
        new=_add_to_account(before.new, new, new.disagreement),
    )


def _add_to_account(before: Account, round_: Tally, doubt: int) -> Account:
    """Add one round's own and typical score, doubt and disagreement to an organisation's cumulative account."""
    return Account(
        own=clamp(before.own + round_.counted, MAX_INTEGER),
        typical=clamp(before.typical + max(1, round_.typical), MAX_INTEGER),
        doubt=clamp(before.doubt + doubt, MAX_INTEGER),
        disagreement=clamp(before.disagreement + round_.typical_disagreement, MAX_INTEGER),
    )


def _upper_median(values: Iterable[int]) -> int:
    ordered = sorted(values)
    return ordered[len(ordered) // 2]


def _spread(scores: Mapping[str, int], small: frozenset[str]) -> int:
    """Return the range of the scores, without small scorers and without the outer quarters."""
    ordered = sorted(score for scorer, score in scores.items() if scorer not in small)
    if len(ordered) < 2:
        ordered = sorted(scores.values())
    outer = (len(ordered) - 1) // 4
    factor = 4 if len(scores) == 2 else 2 if len(ordered) == 2 else 1  # two scores often agree by chance
    return factor * (ordered[-1 - outer] - ordered[outer])
