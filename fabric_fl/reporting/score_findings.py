"""Detect from a task's contribution scores which organisations sent zero, copied or harmful updates, and say so.

It needs the scoring rule `merit`, which gives each update two scores: how much it lowered the loss, and how much of
that earlier updates do not explain (its novelty).

An organisation's contribution (1 is average) covers the whole task, so it can stay near 1 while the organisation sends
nothing useful. It is also near 1 for everyone if the validators disagree. This module detects both cases from the
scores that validators revealed on the ledger.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import median_high
from typing import TYPE_CHECKING

from fabric_fl._text import count_of
from fabric_fl.ledger.display_names import all_of, listed
from fabric_fl.reporting.masking_notice import scored_groups
from fl_chaincode.incentives import merit_rule
from fl_chaincode.incentives.settlement import complete_openings
from fl_chaincode.incentives.standing_rule import AVERAGE, MIN_SCORERS, Units
from fl_chaincode.records import Merit, Opening, Settlement, Task

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger

# The limits were chosen with `make bench-scores`, which shows how often each finding occurs for honest members.
_MEASURABLE = 50
"""In millionths. If a round's typical score is smaller, a score of 0 may be due to rounding."""

_NEGLIGIBLE = 500
"""A novelty score counts as 0 if the typical update's is this many times as large."""

_BY_CHANCE = 10
"""Honest updates sometimes raise the loss, so harm is reported only if it occurs in over 1 / `_BY_CHANCE` of rounds."""

_DOUBTFUL = 3
"""Scores are too uncertain if `merit_rule.neutral_points` is this many times the typical score.

An update that does not help at all is then still rated 0.75 of the typical one.
"""

_NEAR_AVERAGE = AVERAGE // 5

INDISTINCT = "The scorers could not tell the members apart: they disagree too much, so every contribution is near 1."
UNCOMPARED = "The scorers could not tell the members apart: each round had only one update, which counts as average."


@dataclass(frozen=True)
class IdleRounds:
    """The numbers of rounds in which the update of a member, or of a secure aggregation group, was useless.

    Each round counts as at most one of `zero`, `copies` and `harmful`.

    Attributes:
        scored: Rounds in which at least two other validators scored the update.
        zero: Rounds in which the update had no effect on the loss.
        copies: Rounds in which the update only repeated earlier ones that all members could read, while the round's
            typical update did not. A copy is not recognised if noise was added to it, or if it lowered the loss of
            fewer than two validators.
        harmful: Rounds in which the update raised the other validators' loss clearly more than the typical update did.
            It is 0 if that was rare enough to be chance.
    """

    scored: int
    zero: int = 0
    copies: int = 0
    harmful: int = 0

    def __str__(self) -> str:
        """Return a phrase such as "zero in 3 and copies in 2 of 20 scored rounds"."""
        counts = {"zero": self.zero, "copies": self.copies, "harmful": self.harmful}
        kinds = listed([f"{kind} in {count}" for kind, count in counts.items() if count])
        return f"{kinds} of {count_of(self.scored, 'scored round')}"


@dataclass(frozen=True)
class ScoreFindings:
    """Warnings about a task's scores: that members sent useless updates, or that the members cannot be ranked.

    Attributes:
        idle: By MSP ID, in how many rounds a member's update was zero, copied or harmful. Members without such rounds
            are omitted. With secure aggregation, each member has its group's numbers.
        indistinct: A sentence that says why the scores cannot rank the members; None if they can.
        notes: All these warnings as sentences, whose MSP IDs `display_names.named` can expand to organisations' names.
    """

    idle: Mapping[str, IdleRounds] = field(default_factory=dict)
    indistinct: str | None = None
    notes: tuple[str, ...] = ()


def read_score_findings(ledger: FLLedger, task: Task, settlements: Sequence[Settlement]) -> ScoreFindings:
    """Read a task's revealed scores from the ledger, and return whose updates were zero, copied or harmful."""
    is_scored = task.scoring.by_merit and any(settlement.scores for settlement in settlements)
    return score_findings(task, settlements, ledger.records(Opening, {"task": task.id}) if is_scored else ())


def score_findings(task: Task, settlements: Sequence[Settlement], openings: Iterable[Opening]) -> ScoreFindings:
    """Detect from validators' scores which members sent updates that were all zeros, were copied, or raised the loss.

    The result also says if the scores are too uncertain to rank the members. It is empty unless the task uses the
    scoring rule named `merit`.

    Args:
        task: The task.
        settlements: The ledger's payment records of the rounds to examine, in order.
        openings: The scores that validators have revealed, for at least these rounds.
    """
    if not task.scoring.by_merit:
        return ScoreFindings()
    groups = {group[0]: group for group in scored_groups(task)}
    accounts = {unit: Merit.empty(task.id, unit) for unit in groups}
    kinds: dict[str, Counter[str]] = {unit: Counter() for unit in groups}
    most_updates = 0
    for units, opened in _rounds(task, groups, settlements, openings):
        assessment = merit_rule.assess(units, opened, {unit: accounts[unit] for unit in units})
        accounts |= assessment.merits
        most_updates = max(most_updates, len(assessment.helped))
        for unit, kind in _kinds(units, opened, assessment.helped):
            kinds[unit][kind] += 1
    idle = {unit: rounds for unit, counts in kinds.items() if (rounds := _idle_rounds(counts))}
    scored = [accounts[unit] for unit, counts in kinds.items() if counts]
    indistinct = None if len(scored) < 2 else UNCOMPARED if most_updates == 1 else _indistinct(scored)
    notes = [_idle_note(groups[unit], rounds) for unit, rounds in idle.items()]
    by_member = {member: rounds for unit, rounds in idle.items() for member in groups[unit]}
    return ScoreFindings(by_member, indistinct, (*notes, *filter(None, [indistinct])))


def _rounds(
    task: Task, groups: Units, settlements: Iterable[Settlement], openings: Iterable[Opening]
) -> Iterator[tuple[Units, Mapping[str, Opening]]]:
    """Yield `(senders, scores)` for each round in `settlements`, the ledger's records of the rounds' payments.

    `senders` has the members of each trainer or secure aggregation group whose update was scored. `scores` has each
    validator's revealed scores, unless these were incomplete or were revealed only after the round's payments.
    """
    by_round: dict[int, list[Opening]] = defaultdict(list)
    for opening in openings:
        by_round[opening.round].append(opening)
    for settlement in settlements:
        units = {unit: members for unit, members in groups.items() if unit in settlement.scores}
        in_time = {
            each.organisation: each for each in by_round[settlement.round] if each.organisation in settlement.scorers
        }
        yield units, complete_openings(task, units, in_time)


def _kinds(
    units: Units, openings: Mapping[str, Opening], helped: Mapping[str, merit_rule.Tally]
) -> Iterator[tuple[str, str]]:
    """Classify each scored update of a round, and yield pairs of its sender (a trainer or a group) and a label.

    The label is `zero` if the update had no effect, `copies` if it only repeated earlier updates, `harmful` if it
    raised the loss, and otherwise `useful`.
    """
    if not helped:
        return
    given = {
        unit: [
            (opening.scores[unit], (opening.new or {})[unit])
            for scorer, opening in openings.items()
            if scorer not in units[unit]
        ]
        for unit in helped
    }
    effect = median_high(median_high(abs(score) for score, _ in scores) for scores in given.values())
    # The novelty score never exceeds the score for the loss, so the part that only reflects harm is subtracted.
    novelty = median_high(max(abs(new - min(0, score)) for score, new in scores) for scores in given.values())
    for unit, tally in helped.items():
        if effect >= _MEASURABLE and _is_majority([scores == (0, 0) for scores in given[unit]]):
            yield unit, "zero"
        elif novelty >= _MEASURABLE and _is_copy(given[unit], max(1, novelty // _NEGLIGIBLE)):
            yield unit, "copies"
        elif _is_harmful(tally, [score for score, _ in given[unit]]):
            yield unit, "harmful"
        else:
            yield unit, "useful"


def _is_harmful(tally: merit_rule.Tally, scores: Sequence[int]) -> bool:
    """Return whether an update raised the held-out loss by more than the validators' disagreement can explain.

    An update also counts as harmful if all its validators agree closely that it raised the loss, while the round's
    median update lowered it. This second test catches a member with wrong labels: as a validator it scores the others'
    updates with those labels, which inflates the disagreement that the first test allows for.

    Args:
        tally: The update's median score and the validators' disagreement about it, and the same two figures for the
            round's typical update.
        scores: Each validator's score for the update; negative if the update raised the loss.
    """
    gap = tally.typical - tally.score
    is_unanimous = max(scores) < 0 < tally.typical and gap > merit_rule.CAUTION * tally.disagreement
    return tally.score < 0 and (gap > 2 * tally.typical_disagreement or is_unanimous)


def _is_copy(scores: Sequence[tuple[int, int]], negligible: int) -> bool:
    """Return whether an update looks copied: it lowers the loss, but only by repeating earlier updates.

    `scores` has a pair from each validator: how much the update lowered its loss, and how much of that earlier updates
    do not explain. At least `MIN_SCORERS` validators must have a first number above ten times `negligible`, and for a
    majority of these the second must be within ±`negligible`.
    """
    found_nothing = [abs(new) <= negligible for helped, new in scores if helped > 10 * negligible]
    return len(found_nothing) >= MIN_SCORERS and _is_majority(found_nothing)


def _is_majority(votes: Sequence[bool]) -> bool:
    return 2 * sum(votes) > len(votes)


def _idle_rounds(kinds: Counter[str]) -> IdleRounds | None:
    """Return in how many rounds a member's update was zero, copied or harmful; None if there were no such rounds.

    `kinds` counts the member's updates by these labels. Harmful updates are reported only if they occur in more than a
    tenth of its scored rounds, because honest updates occasionally raise the loss too.
    """
    scored = kinds.total()
    harmful = kinds["harmful"] if _BY_CHANCE * kinds["harmful"] > scored else 0
    rounds = IdleRounds(scored, kinds["zero"], kinds["copies"], harmful)
    return None if rounds == IdleRounds(scored) else rounds


def _idle_note(members: Sequence[str], rounds: IdleRounds) -> str:
    """Return a sentence that says how often a member's or group's updates were zero, copied or harmful."""
    subject = "The updates of " if len(members) == 1 else "The combined updates of "
    doubt = " Updates can also look harmful if a member's records differ from the others'." if rounds.harmful else ""
    return subject + all_of(members) + f" were {rounds}.{doubt}"


def _indistinct(accounts: Sequence[Merit]) -> str | None:
    """Return a notice if the scores are too uncertain to show which members helped the model more; otherwise None.

    `accounts` has each member's cumulative scores. The notice is given if all members are rated near average, and the
    validators disagree so much that even a member that did not help at all would be rated near average.
    """
    is_doubtful = all(merit_rule.neutral_points(each.helped) >= _DOUBTFUL * each.helped.typical for each in accounts)
    is_level = all(abs(merit_rule.unscaled_contribution(each) - AVERAGE) <= _NEAR_AVERAGE for each in accounts)
    return INDISTINCT if is_doubtful and is_level else None
