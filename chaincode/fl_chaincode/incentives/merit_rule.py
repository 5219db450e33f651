"""The scoring rule ``merit``: pay trainers by their cumulative scores for helpfulness and novelty (docs/pay.md).

A *scorer* is a validator that has revealed its scores (its `Opening`). It gives each *unit*, an update or a masking
group (trainers whose updates can be read only as a sum), two scores: how much it `helped` the model, and how much of
that was `new`: not a mix of the last round's updates or a scaled copy of the model. No scorer counts for its own unit.
Each kind is summed over the task in an `Account`, and divided by the sum of the *typical* (median) scores. The more the
scorers disagree, the larger the *doubt*, which pulls that ratio towards 1. The two ratios give the contribution
(`grade`), by which trainers are paid: an integer, where 1,000,000 is average.

All medians are upper medians. A minority of one update's scorers cannot move its score outside the range of the honest
scores; if it has only two scorers, either can raise it. The constants come from the simulation in `bench/pay`.
Audits recompute old settlements, so new constants need a new rule.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.incentives.standing_rule import AVERAGE, MAX_SCORE, MIN_SCORERS, ScoresByScorer, Units, clamp
from fl_chaincode.records import Account, Merit, Opening

CAUTION = 3
"""The doubt about how much an update helped is this many times the typical disagreement.

Doubt pulls a ratio towards 1. If it came from the disagreement about the update itself, one allied scorer could raise
it with extreme scores, and so lift a bad update to average.
"""

NEW_WEIGHT = 2
"""A contribution is the ratio for helpfulness, but at most this many times the ratio for novelty."""

DISAGREEMENT_DIVISOR = 4
"""Typical scores vanish as a model converges, so `neutral_points` adds 1/4 of the disagreement to its divisor."""

RECORDS_METRIC = "num_examples"
"""The metric in which a scorer says how many held-out records it has."""

LABELS_METRIC = "unrelated.labels"
"""The metric in which a scorer says that the model predicts its labels clearly (not 0), or as by chance (0)."""

SMALL_DIVISOR = 4
"""A scorer is *small*, and its scores noisy, if it has less than a quarter of the median number of held-out records."""


@dataclass(frozen=True)
class Tally:
    """The validators' scores of one update in one round, either for helpfulness or for novelty, as medians and spreads.

    All values are in millionths of the model's loss. A negative score means that the update made the model worse.

    Attributes:
        score: the upper median of the scores that other organisations gave the update.
        counted: what is added to the sender's cumulative score. It equals `score`, unless both `score` and `typical`
            are negative: it is then `score - typical`, but at most 0.
        disagreement: the spread of the scores that other organisations gave the update.
        typical: the upper median of `score` over all the round's updates.
        typical_disagreement: the upper median of `disagreement` over all the round's updates.
    """

    score: int
    counted: int
    disagreement: int
    typical: int
    typical_disagreement: int


@dataclass(frozen=True)
class Assessment:
    """The result of applying the scoring rule ``merit`` to one round, by trainer or masking group.

    Attributes:
        helped: the validators' scores for how much each update improved the model. An update is listed only if at
            least two other organisations scored it.
        new: their scores for novelty, for the same updates.
        scores: each update's median score from `helped`; 0 if it is not listed there.
        merits: the cumulative scores, including this round.
        grades: the contributions to the task so far, scaled to a mean of `AVERAGE`.
    """

    helped: dict[str, Tally]
    new: dict[str, Tally]
    scores: dict[str, int]
    merits: dict[str, Merit]
    grades: dict[str, int]


def assess(
    units: Units, openings: Mapping[str, Opening], before: Mapping[str, Merit], *, has_label_test: bool = False
) -> Assessment:
    """Apply the scoring rule ``merit`` to one round; return the scores, new cumulative scores and contributions.

    Args:
        units: the scored updates or masking groups, each with the organisations whose work it is.
        openings: the revealed scores, by validator. Each must score all of `units` for helpfulness and for novelty.
        before: the cumulative scores before this round, with the same keys as `units`.
        has_label_test: whether the task has `ScoringSpec.label_test`.
    """
    # Scorers with few held-out records count in the medians, but usually not in the disagreement (see `_spread`).
    small = _small_scorers(openings)
    helped = _tally(units, {scorer: opening.scores for scorer, opening in openings.items()}, small)
    new = _tally(units, {scorer: opening.new or {} for scorer, opening in openings.items()}, small)
    merits = {**before, **{unit: _add_round(before[unit], helped[unit], new[unit]) for unit in helped}}
    for unit in with_unrelated_labels(units, openings) if has_label_test else ():
        if (account := merits[unit].helped).own < account.typical:
            merits[unit] = replace(merits[unit], helped=replace(account, doubt=0))
    scores = {unit: helped[unit].score if unit in helped else 0 for unit in units}
    return Assessment(
        helped, new, scores, merits, _scale_to_mean_one({unit: unscaled_contribution(merits[unit]) for unit in units})
    )


def with_unrelated_labels(units: Units, openings: Mapping[str, Opening]) -> list[str]:
    """Return the single trainers whose labels the model does not predict, although it predicts most other scorers'.

    Such a trainer's scores make the scorers disagree, and that doubt would lift its own contribution. An honest site
    with unusual records keeps the doubt, because the model still tells its records apart.
    """
    said = {scorer: opening.metrics.get(LABELS_METRIC) for scorer, opening in openings.items()}
    if 2 * sum(map(bool, said.values())) <= len(said) - 1:
        return []
    return [unit for unit, members in units.items() if len(members) == 1 and said.get(unit) == 0]


def neutral_points(account: Account) -> int:
    """Return the amount that `ratio` adds to its numerator and denominator, so that uncertain scores keep it near 1.

    It is doubt² / (typical + disagreement / `DISAGREEMENT_DIVISOR`), or 0 if that divisor is 0.
    """
    scale = account.typical + account.disagreement // DISAGREEMENT_DIVISOR
    return account.doubt * account.doubt // scale if scale else 0


def ratio(account: Account) -> int:
    """Return an organisation's cumulative score divided by a typical member's, in millionths, limited to 0 to 2.

    Uncertain scores move the ratio towards 1 (see `neutral_points`). It is 1 if the organisation was never scored.
    """
    if not account.typical:
        return AVERAGE
    added = neutral_points(account)
    return max(0, min(2 * AVERAGE, AVERAGE * (account.own + added) // (account.typical + added)))


def unscaled_contribution(merit: Merit) -> int:
    """Return an organisation's contribution, before all contributions are scaled to a mean of `AVERAGE`."""
    # The limit by novelty keeps a trainer from earning with copies of earlier updates, which help but add nothing.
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
    """Return a `Tally` (median score and spread) for each update that at least two other organisations have scored.

    Args:
        units: the scored updates or masking groups, each with the organisations whose work it is.
        scores_by_scorer: each validator's scores in one round, either all for helpfulness or all for novelty.
        small: the validators with few held-out records, which `_spread` leaves out.
    """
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
    # Once a model overfits, all updates do some harm. Only harm beyond the typical counts; less harm earns nothing.
    return {
        unit: Tally(score, max(score, min(0, score - typical)), spread, typical, typical_spread)
        for unit, (score, spread) in medians.items()
    }


def _add_round(before: Merit, helped: Tally, new: Tally) -> Merit:
    return replace(
        before,
        helped=_add_to_account(before.helped, helped, CAUTION * helped.typical_disagreement),
        new=_add_to_account(before.new, new, new.disagreement),
    )


def _add_to_account(before: Account, round_: Tally, doubt: int) -> Account:
    """Return an organisation's running totals of one kind of score, with one round's summary `round_` added.

    `doubt` is the uncertainty of this round's score. The typical score is added as at least 1.
    """
    return Account(
        own=clamp(before.own + round_.counted, MAX_INTEGER),
        typical=clamp(before.typical + max(1, round_.typical), MAX_INTEGER),
        doubt=clamp(before.doubt + doubt, MAX_INTEGER),
        disagreement=clamp(before.disagreement + round_.typical_disagreement, MAX_INTEGER),
    )


def _upper_median(values: Iterable[int]) -> int:
    """Return the median; of an even number of values, the higher of the middle two."""
    ordered = sorted(values)
    return ordered[len(ordered) // 2]


def _spread(scores: Mapping[str, int], small: frozenset[str]) -> int:
    """Return the spread of the validators' scores of one update: their range without the lowest and highest quarter.

    The validators in `small`, which have few held-out records, are left out if at least two others remain. Two scores
    often agree by chance, so the range is multiplied by 4 if there are only two, and by 2 if only two remain.
    """
    ordered = sorted(score for scorer, score in scores.items() if scorer not in small)
    if len(ordered) < 2:
        ordered = sorted(scores.values())
    outer = (len(ordered) - 1) // 4
    factor = 4 if len(scores) == 2 else 2 if len(ordered) == 2 else 1
    return factor * (ordered[-1 - outer] - ordered[outer])
