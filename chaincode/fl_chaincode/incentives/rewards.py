"""Reward arithmetic (docs/protocol.md): divide a reward budget among rounds and participants, in exact integers."""

from collections.abc import Mapping, Sequence


def round_share(budget: int, j: int, rounds: int) -> int:
    """Return the part of a task's reward budget that its j-th model may pay; all parts sum to the budget."""
    return budget * j // rounds - budget * (j - 1) // rounds


def lower_median(values: Sequence[int]) -> int:
    """Return the median: of an even number of values the lower of the middle two, and 0 if there are none."""
    return sorted(values)[(len(values) - 1) // 2] if values else 0


def payments(share: int, scores: Mapping[str, int], cap_percent: int, turn: int = 0) -> dict[str, int]:
    """Divide a round's reward tokens among participants in proportion to their positive scores.

    Left-over units go to the largest remainders, with ties broken by participant ID, starting at the `turn`-th. Each
    payment is then capped at cap_percent of an equal share among all scored participants, rounded down. The excess is
    not redistributed.

    Args:
        share: the number of tokens to divide.
        scores: the score of every included participant.
        cap_percent: the largest payment, as a percentage of an equal share.
        turn: how many participants with a positive score are passed over in a tie, counted round and round.

    Returns:
        The payments above 0.
    """
    positive = {participant: scores[participant] for participant in sorted(scores) if scores[participant] > 0}
    total = sum(positive.values())
    if not total:
        return {}
    parts = {participant: share * score // total for participant, score in positive.items()}
    ids, first = list(positive), turn % len(positive)
    # sorted() is stable, so equal remainders stay in this order
    by_remainder = sorted(ids[first:] + ids[:first], key=lambda participant: -(share * positive[participant] % total))
    for participant in by_remainder[: share - sum(parts.values())]:
        parts[participant] += 1
    cap = share * cap_percent // (100 * len(scores))
    return {participant: min(part, cap) for participant, part in parts.items() if min(part, cap) > 0}
