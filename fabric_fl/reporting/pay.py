"""Recompute an organisation's payment in each round from the scores on the ledger, with all intermediate values.

A *unit* is what gets one score: a trainer's update, or the sum of a secure aggregation group. An `Opening` holds the
scores that one validator has revealed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any

from fabric_fl.ledger import FLLedger
from fl_chaincode.incentives import merit_rule, rewards
from fl_chaincode.incentives.settlement import (
    checkers,
    checking_share,
    counted_openings,
    member_grades,
    scored_units,
    training_payments,
)
from fl_chaincode.incentives.standing_rule import CumulativeScores, Units, assess, grade
from fl_chaincode.records import Merit, Model, Opening, Round, Settlement, Standing, Task


@dataclass(frozen=True)
class MeritRound:
    """The intermediate values of an organisation's rating in one round, under the scoring rule named `merit`.

    That rule gives an update two scores: how much it lowered the loss, and how much its novel component did, which is
    the part that neither earlier updates nor the model's weights explain.

    Attributes:
        new_marks: Each other validator's score for the novel component of the organisation's update.
        helped: The median of the scores for the whole update, with the validators' disagreement; None if fewer than two
            other organisations scored it.
        new: The same for the novel component.
        accounts: The organisation's running totals of both scores, after the round.
        results: The contribution of each organisation whose update was aggregated, before the contributions are scaled
            to average 1.
    """

    new_marks: Mapping[str, int]
    helped: merit_rule.Tally | None
    new: merit_rule.Tally | None
    accounts: Merit
    results: Mapping[str, int]


@dataclass(frozen=True)
class RoundPay:
    """How one organisation's payment for one round was calculated, with all intermediate values.

    Scores and contributions are in millionths, and payments in tokens. Some fields apply only to one scoring rule:
    `standing`, which compares cumulative scores; `merit`, which also scores how novel an update is; or `leave-one-out`.

    Attributes:
        validators: Number of validators that share the tokens for validating.
        checkers: The validators that had attested the model when it was committed, and whose scores count.
        marks: Each other validator's score for the organisation's update; empty if the update was not aggregated.
        mark: The single score that the scoring rule derived from `marks`.
        average: Under `standing`, the score of all updates together, divided by the number of updates or secure
            aggregation groups.
        apart: Under `standing`, the validators' disagreement: the difference between the two middle scores in `marks`,
            or for an odd number between the median's two neighbours. If the score of all updates together is not
            positive, the absolute value of the (upper) median is added.
        before: Under `standing`, the organisation's cumulative scores when the round began; None if it was not scored.
        standing: Under `standing`, the organisation's cumulative scores after the round.
        grades: The contribution of each organisation whose update was aggregated; members of a secure aggregation group
            have the group's. Under `leave-one-out`, their scores, but at least 0.
        checking: The round's tokens for validating; `checked` is the organisation's part.
        training: The round's tokens for training; `trained` is the organisation's part.
        merit: Under `merit`, the organisation's scores and running totals; None if it was not scored.
    """

    settlement: Settlement
    validators: int
    checkers: tuple[str, ...]
    marks: Mapping[str, int]
    mark: int
    average: int
    apart: int
    before: Standing | None
    standing: Standing | None
    grades: Mapping[str, int]
    checking: int
    checked: int
    training: int
    trained: int
    merit: MeritRound | None = None

    @property
    def paid(self) -> int:
        """The tokens that the organisation earned in the round, as a validator and as a trainer together."""
        return self.checked + self.trained

    def to_json(self) -> dict[str, Any]:
        """Return the round's payment and all intermediate values of its calculation as a JSON-compatible dict."""
        fields = {name: value for name, value in asdict(self).items() if name != "merit" or value is not None}
        return fields | {"settlement": self.settlement.to_json(), "paid": self.paid}


def pay_rounds(ledger: FLLedger, task: Task, msp_id: str) -> Iterator[RoundPay]:
    """Calculate an organisation's payment in each settled round of a task."""
    cumulative = CumulativeScores(task.id)
    for scored in ledger.scores(task.id).rounds:
        if scored.settlement is None:
            continue
        openings = {
            attestation.organisation: opening
            for attestation, opening in ledger.attestations(task.id, scored.round)
            if opening is not None and attestation.organisation in scored.settlement.scorers
        }
        round_, model = ledger.round(task.id, scored.round), ledger.unmarked().model(task.id, scored.j)
        yield _round_payment(task, msp_id, scored.settlement, round_, model, openings, cumulative)


def _round_payment(
    task: Task,
    msp_id: str,
    settlement: Settlement,
    round_: Round,
    model: Model,
    openings: Mapping[str, Opening],
    cumulative: CumulativeScores,
) -> RoundPay:
    """Recompute the tokens that an organisation was paid in one round, with all intermediate values."""
    units = scored_units(task, model.included)
    paid = checkers(task, model, openings)
    own = next((unit for unit, members in units.items() if msp_id in members), None)
    if task.scoring.is_cumulative:
        openings = counted_openings(task, settlement, units, openings)
    checking = checking_share(task, settlement.share)
    pay = RoundPay(
        settlement=settlement,
        validators=len(round_.validators),
        checkers=paid,
        marks=_scores_from_others(units, own, {scorer: opening.scores for scorer, opening in openings.items()}),
        mark=0,
        average=0,
        apart=0,
        before=None,
        standing=None,
        grades={},
        checking=checking,
        checked=checking // len(round_.validators) if msp_id in paid else 0,
        training=settlement.share - checking,
        trained=0,
    )
    if task.scoring.by_merit:
        pay = _by_merit(task, pay, units, own, openings, cumulative)
    else:
        pay = (_by_standing if task.scoring.by_standing else _by_medians)(pay, units, own, openings, cumulative)
    grades = member_grades(units, pay.grades, model.included) if task.scoring.is_cumulative else pay.grades
    trained = training_payments(task, settlement.j, grades).get(msp_id, 0)
    return replace(pay, grades=grades, trained=trained)


def _scores_from_others(units: Units, own: str | None, given: Mapping[str, Mapping[str, int]]) -> dict[str, int]:
    """Return the score that each validator gave to the update of `own`, a trainer or a secure aggregation group.

    A validator's score is omitted if it is that trainer or belongs to that group. The result is empty if `own` is None.
    """
    if own is None:
        return {}
    return {scorer: scores[own] for scorer, scores in given.items() if scorer not in units[own] and own in scores}


def _by_merit(
    task: Task,
    pay: RoundPay,
    units: Units,
    own: str | None,
    openings: Mapping[str, Opening],
    cumulative: CumulativeScores,
) -> RoundPay:
    """Return a copy of `pay` with the round's scores and contributions, computed by the scoring rule named `merit`.

    `own` names the trainer or secure aggregation group whose payment is explained. The round is also added to the
    running totals in `cumulative`.
    """
    before = cumulative.of(Merit, tuple(units))
    assessed = merit_rule.assess(units, openings, before, has_label_test=bool(task.scoring.label_test))
    cumulative.update(assessed.merits)
    if own is None:
        return replace(pay, grades=assessed.grades)
    accounts = MeritRound(
        new_marks=_scores_from_others(units, own, {scorer: opening.new or {} for scorer, opening in openings.items()}),
        helped=assessed.helped.get(own),
        new=assessed.new.get(own),
        accounts=assessed.merits[own],
        results=member_grades(
            units, {unit: merit_rule.unscaled_contribution(kept) for unit, kept in assessed.merits.items()}, ()
        ),
    )
    return replace(pay, mark=assessed.scores[own], grades=assessed.grades, merit=accounts)


def _by_standing(
    pay: RoundPay, units: Units, own: str | None, openings: Mapping[str, Opening], cumulative: CumulativeScores
) -> RoundPay:
    """Return a copy of `pay` with the round's scores and contributions computed under the rule named `standing`.

    That scoring rule compares an organisation's cumulative score with that of an average organisation. `own` names the
    trainer or secure aggregation group whose payment is explained. The round is also added to the running totals in
    `cumulative`.
    """
    marks = {scorer: opening.scores for scorer, opening in openings.items()}
    before = cumulative.of(Standing, tuple(units))
    assessed = assess(units, marks, before)
    cumulative.update(assessed.standings)
    grades = {unit: grade(standing) for unit, standing in assessed.standings.items()}
    pay = replace(pay, average=assessed.gain // max(1, len(units)), grades=grades)
    if own is None:
        return pay
    # Assessing from empty totals gives this round's disagreement (`doubt`) without that of earlier rounds.
    as_first = assess(units, marks, {unit: Standing.empty(pay.settlement.task, unit) for unit in units})
    doubt = as_first.standings[own].doubt
    return replace(pay, mark=assessed.scores[own], apart=doubt, before=before[own], standing=assessed.standings[own])


def _by_medians(
    pay: RoundPay, units: Units, own: str | None, openings: Mapping[str, Opening], _cumulative: CumulativeScores
) -> RoundPay:
    """Return a copy of `pay` with the round's scores, computed by the scoring rule named `leave-one-out`.

    An update's score is the lower median of the scores that other validators gave it. Payments are proportional to
    these scores, where a negative one counts as 0.
    """
    given = {scorer: opening.scores for scorer, opening in openings.items()}
    scores = {unit: rewards.lower_median(list(_scores_from_others(units, unit, given).values())) for unit in units}
    positive = {unit: max(0, score) for unit, score in scores.items()}
    return replace(pay, mark=0 if own is None else scores[own], grades=positive)
