"""Query each organisation's scores and payments in a task, in total and by round."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.ledger.mirror.records import typed
from fabric_fl.ledger.status import ScoreBoard
from fabric_fl.reporting.contributions import Contributions, contributions
from fabric_fl.reporting.pay import pay_rounds
from fabric_fl.reporting.pay_sentences import explain
from fabric_fl.reporting.payments import Payment, split_round
from fabric_fl.reporting.round_scores import RoundScore, scores_of_round
from fabric_fl.web.queries.pay_totals import totals
from fabric_fl.web.queries.records import find_record, require_json
from fabric_fl.web.queries.settlement_cache import until_next_settlement
from fl_chaincode.caller import Caller
from fl_chaincode.records import Escrow, Settlement, Task
from fl_chaincode.responses import Participation
from fl_chaincode.state import key_range

_EXPLAINED = 30
"""The most rounds for which a page explains the calculation of payments. The command line has no limit."""
_DRAWN = 200
"""The newest settled rounds that a page reads for contributions, so that it stays fast in a long task."""
_NO_PART = Participation(0, 0, 0, 0, 0)
_UNPAID = Payment(0, 0)
PAGE = 25
"""Settled rounds on a page."""


@dataclass(frozen=True)
class Share:
    """An organisation's part in a task, in numbers of rounds.

    Attributes:
        score: The sum of its scores, in millionths; None if it has none.
        paid: Its payment, in tokens.
        training: The part of `paid` that is for training.
        checking: The part of `paid` that is for checking.
    """

    msp_id: str
    selected: int
    accepted: int
    refused: int
    missed: int
    score: int | None
    paid: int
    training: int = 0
    checking: int = 0


@dataclass(frozen=True)
class PaidRound:
    """A settled round: its settlement record, and each organisation's score and payment."""

    number: int
    worth: dict[str, RoundScore]
    settlement: dict[str, Any]
    payments: dict[str, Payment] = field(default_factory=dict)


@dataclass(frozen=True)
class Pay:
    """What a task has paid so far.

    Attributes:
        scoring: The task's scoring rule, as recorded on the ledger.
        unpaid: What is left of the budget.
        older: The number below which the next page of rounds begins; None on the last page.
    """

    task: str
    budget: int
    unpaid: int
    scoring: dict[str, Any]
    shares: tuple[Share, ...]
    rounds: tuple[PaidRound, ...]
    older: int | None


@dataclass(frozen=True)
class SpanPart:
    """The ranges (lowest, highest) of one organisation's payments and scores over the rounds of a `PaidSpan`.

    `marks` is the range of its updates' scores, and `grades` that of its contribution so far (1,000,000 is average),
    both in millionths. `training` and `checking` are the ranges of the tokens paid for training and for work as a
    validator.
    """

    msp_id: str
    paid: tuple[int, int]
    marks: tuple[int, int] | None
    grades: tuple[int, int] | None
    training: tuple[int, int] = (0, 0)
    checking: tuple[int, int] = (0, 0)


@dataclass(frozen=True)
class PaidSpan:
    """Consecutive rounds in which each organisation's payment was the same, apart from one token of rounding."""

    first: int
    last: int
    share: int
    parts: tuple[SpanPart, ...]
    scorers: tuple[str, ...]

    @property
    def paid(self) -> tuple[int, int]:
        """A lower and an upper bound on the tokens that one round of this span paid to all organisations together.

        The bounds are the sum of each organisation's lowest payment in these rounds, and the sum of the highest ones.
        """
        return sum(part.paid[0] for part in self.parts), sum(part.paid[1] for part in self.parts)


def paid_spans(rounds: Sequence[PaidRound]) -> tuple[PaidSpan, ...]:
    """Group consecutive rounds, given newest first, into spans that pay as their first round does, within one token."""
    spans: list[list[PaidRound]] = []
    for round_ in rounds:
        if spans and _pays_the_same(spans[-1][0], round_):
            spans[-1].append(round_)
        else:
            spans.append([round_])
    return tuple(_summarise_rounds(span) for span in spans)


def _pays_the_same(before: PaidRound, after: PaidRound) -> bool:
    """Return whether two rounds paid the same organisations the same amounts, to within one token."""
    first, second = before.settlement["payments"], after.settlement["payments"]
    return first.keys() == second.keys() and all(abs(first[msp_id] - second[msp_id]) <= 1 for msp_id in first)


def _summarise_rounds(rounds: Sequence[PaidRound]) -> PaidSpan:
    """Merge consecutive paid rounds into one `PaidSpan`, with the range of each organisation's payments and scores."""
    msp_ids = dict.fromkeys(msp_id for round_ in rounds for msp_id in (*round_.worth, *round_.settlement["payments"]))

    def ends(values: Iterable[int | None]) -> tuple[int, int] | None:
        known = [value for value in values if value is not None]
        return (min(known), max(known)) if known else None

    parts = tuple(
        SpanPart(
            msp_id,
            ends(round_.settlement["payments"].get(msp_id, 0) for round_ in rounds) or (0, 0),
            ends(round_.worth.get(msp_id, RoundScore()).mark for round_ in rounds),
            ends(round_.worth.get(msp_id, RoundScore()).grade for round_ in rounds),
            ends(round_.payments.get(msp_id, _UNPAID).training for round_ in rounds) or (0, 0),
            ends(round_.payments.get(msp_id, _UNPAID).checking for round_ in rounds) or (0, 0),
        )
        for msp_id in msp_ids
    )
    newest = rounds[0].settlement
    return PaidSpan(rounds[-1].number, rounds[0].number, newest["share"], parts, tuple(newest["scorers"]))


def explained(reading: Snapshot, caller: Caller, task: str, msp_id: str) -> tuple[str, ...] | None:
    """Return sentences that explain how an organisation's token payments in a task were calculated.

    Return None if the task does not score updates, or has more than 30 paid-out rounds, which are too many to explain.

    Raises:
        LedgerRefused: There is no such task.
    """
    ledger = mirrored_ledger(reading, caller)
    record = ledger.task(task)
    settled = len(reading.newest(*key_range(Settlement, task), _EXPLAINED + 1))
    if record.scoring.rule == "none" or settled > _EXPLAINED:
        return None
    return tuple(explain(record, msp_id, tuple(pay_rounds(ledger, record, msp_id))))


@until_next_settlement
def recent_contributions(reading: Snapshot, task: str) -> Contributions:
    """Return each organisation's contribution scores in the last 200 rounds of a task that have been paid out.

    The payments in the result cover only those rounds; `pay` has the totals.

    Raises:
        LedgerRefused: There is no such task.
    """
    ledger = mirrored_ledger(reading)
    settled = [scored.settlement for scored in ledger.scores(task).rounds if scored.settlement is not None]
    return contributions(ledger.task(task), settled[-_DRAWN:])


def unpaid(reading: Snapshot, task: str) -> int:
    """Return how many tokens of a task's reward budget are still in escrow, and have not been paid out."""
    escrow = find_record(reading, Escrow, task)
    return escrow.amount if escrow else 0


def pay(reading: Snapshot, task: str, before: int | None = None, limit: int = PAGE) -> Pay:
    """Return each organisation's total score and payment in a task, and one page of the rounds paid out so far.

    The page has the newest rounds, or the newest before the round `before`.

    Raises:
        LedgerRefused: There is no such task.
    """
    spec = require_json(reading, Task, task)
    specification = typed(Task, spec)
    start, end = key_range(Settlement, task)
    settled = reading.newest(start, Settlement.key_of(task, before) if before else end, limit + 1)
    board = mirrored_ledger(reading).scores(task)
    included = {scored.round: scored.included or () for scored in board.rounds}
    rounds = tuple(
        _paid_round(specification, settlement, included[settlement["round"]]) for settlement in settled[:limit]
    )
    return Pay(
        task=task,
        budget=specification.budget,
        unpaid=unpaid(reading, task),
        scoring=spec["scoring"],
        shares=_totals_by_organisation(specification, board),
        rounds=rounds,
        older=rounds[-1].number if len(settled) > limit else None,
    )


def _totals_by_organisation(task: Task, board: ScoreBoard) -> tuple[Share, ...]:
    """Return each organisation's total score and payments in a task, and how often it took part.

    The rounds for which it was selected are counted, and those in which its update was accepted, rejected or missing.
    """
    sums = totals(task, board.rounds)
    # Validators that do not train are paid, too.
    parts = {**board.participants} | {who: _NO_PART for who in sorted(sums.training) if who not in board.participants}
    return tuple(
        Share(
            *(who, part.selected, part.accepted, part.refused, part.missed, sums.scores.get(who)),
            paid=sums.training[who] + sums.checking[who],
            training=sums.training[who],
            checking=sums.checking[who],
        )
        for who, part in parts.items()
    )


def _paid_round(task: Task, settlement: dict[str, Any], included: tuple[str, ...]) -> PaidRound:
    record = typed(Settlement, settlement)
    return PaidRound(record.round, scores_of_round(task, record), settlement, split_round(task, record, included))
