"""Explain step by step how an organisation's payment for a task was calculated, so that a reader can check it.

A round's tokens pay validators for checking, and trainers by the scores that other validators gave their updates.
*Doubt* is the validators' accumulated disagreement. It adds *neutral points* to both sides of the ratio between an
organisation's scores and a typical member's, which pulls an uncertain ratio towards 1.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import isqrt

from fabric_fl._util.text import count_of
from fabric_fl.aggregation.millionths import metric_values
from fabric_fl.ledger.display_names import called, joined, organisations
from fabric_fl.reporting.contributions import relative
from fabric_fl.reporting.masking_notice import scored_groups
from fabric_fl.reporting.pay import MeritRound, RoundPay
from fabric_fl.reporting.score_exchange import why_no_exchange
from fl_chaincode.incentives import merit_rule
from fl_chaincode.incentives.standing_rule import MIN_SCORERS
from fl_chaincode.records import Account, Settlement, Standing, Task

_POINT = 1000  # Scores are in millionths of the loss, and are shown in points, which are thousandths.
POINTS = "Scores are in points: thousandths of the loss on the scorer's held-out records."
_TOO_FEW = "Fewer than two others scored its update, so this round adds nothing to its points."


def explain(task: Task, msp_id: str, rounds: Sequence[RoundPay]) -> Iterator[str]:
    """Yield lines of text that explain, round by round, how the tokens paid to an organisation were calculated."""
    if not rounds:
        yield called(msp_id) + f" was paid nothing yet: no round of the task {task.id} has been settled."
        return
    shares, paid = sum(round_.settlement.share for round_ in rounds), sum(round_.paid for round_ in rounds)
    rounds_of_it = f"{count_of(len(rounds), 'round')} of the task {task.id}"
    yield called(msp_id) + f" was paid {paid} of {shares} tokens for {rounds_of_it}."
    yield from masked(task)
    if scored_groups(task):
        yield POINTS
    yield "Tokens are whole, so each payment is rounded."
    by_model = {round_.settlement.j: round_.settlement for round_ in rounds}
    for round_ in rounds:
        settled = round_.settlement
        yield ""
        yield f"Round {settled.round}: {round_.checking} tokens for checking and {round_.training} for training."
        loss = _loss_change_lines(by_model.get(settled.j - 1), settled)
        yield from (
            "  " + line
            for line in (*loss, *_checking_pay_lines(task, round_, msp_id), *_training_pay_lines(task, msp_id, round_))
        )
        then = settled.payments.get(msp_id, 0)
        if then != round_.paid:
            yield f"  The ledger paid {then} tokens instead; `fabric-fl audit {task.id}` checks the payment."


def masked(task: Task) -> Iterator[str]:
    """Yield sentences on how secure aggregation affects the scoring and payment of updates; none if it is not used."""
    if task.masking is None:
        return
    groups = scored_groups(task)
    if task.scoring.exchange:
        yield "Updates are masked, and each is scored on secret shares. A round's scores count from all or from none."
    elif groups:
        members = joined("; ", map(organisations, groups))
        yield "Updates are masked, so each group is scored as a whole and has one contribution: " + members + "."
    else:
        yield f"All updates are masked in one group, and this task scores none, because {why_no_exchange(task)}."
        yield "Every organisation whose update is in the model gets an equal share of the tokens for training."


def loss_text(settlement: Settlement) -> str:
    """Return the loss of a round's model, the median of what validators measured; empty if none did."""
    loss = metric_values(settlement.metrics).get("loss")
    if loss is None:
        return ""
    return f"{loss:.{3 if abs(loss) >= 0.01 else 6}f}" if loss == 0 or 1e-4 <= abs(loss) <= 1e6 else f"{loss:.3e}"


def _loss_change_lines(before: Settlement | None, after: Settlement) -> Iterator[str]:
    first, second = before and loss_text(before), loss_text(after)
    if not second:
        return
    if not first:
        yield f"The loss after this round is {second}. The ledger has no loss of the model before it."
    elif first == second:
        yield f"The loss stayed at {second}."
    else:
        yield f"The loss {'fell' if float(second) < float(first) else 'rose'} from {first} to {second}."


def _checking_pay_lines(task: Task, round_: RoundPay, msp_id: str) -> Iterator[str]:
    if not round_.checking:
        return
    if msp_id in round_.checkers:
        yield f"Checking: {round_.checking} / {count_of(round_.validators, 'validator')} = {round_.checked} tokens."
    else:
        owed = "measured it on held-out records" if task.scoring.exchange else "scored every update"
        yield f"Checking: nothing. When the model was committed, it had not both checked it and {owed}."


def _training_pay_lines(task: Task, msp_id: str, round_: RoundPay) -> Iterator[str]:
    """Yield the lines that explain an organisation's payment for training in a round, under the task's rule."""
    if msp_id not in round_.grades:
        yield "Training: nothing. The model includes no update from it."
        return
    if round_.settlement.lacking:
        yield "This round had no scores, so it pays by the contributions so far."
    if round_.merit is not None:
        yield from () if round_.settlement.lacking else _merit_lines(round_.marks, round_.merit)
        yield from _contribution_lines(round_, msp_id, round_.merit.results)
    elif round_.standing is not None:
        yield from _standing_lines(round_, round_.standing, round_.grades[msp_id])
        yield from _contribution_lines(round_, msp_id, round_.grades)
    elif task.scoring.is_cumulative:
        count = count_of(len(round_.grades), "trainer")
        yield f"Training: {round_.training} / {count} = {round_.trained} tokens, because all were masked in one group."
        return
    else:
        yield from _leave_one_out_lines(round_)
    if round_.trained and round_.trained == round_.training * task.scoring.cap_percent // (100 * len(round_.grades)):
        yield f"That is the limit: no organisation gets more than {task.scoring.cap_percent}% of an equal share."


def _contribution_lines(round_: RoundPay, msp_id: str, results: Mapping[str, int]) -> Iterator[str]:
    """Yield the last lines of the explanation of an organisation's payment for training in a round.

    One line scales the organisation's rating so that all organisations average 1; this is called its contribution. The
    next converts that to tokens. `results` has every organisation's unscaled rating, by MSP ID.
    """
    contribution, count = f"{relative(results)[msp_id]:.2f}", len(results)
    if any(results.values()):
        everybody = " + ".join(map(grade, results.values()))
        yield f"Contribution, scaled to average 1: {count} x {grade(results[msp_id])} / ({everybody}) = {contribution}."
    elif round_.merit is not None:
        yield "Contribution: 1, which is average, because every result is 0."
    else:
        yield "Training: nothing, because every result is 0."
        return
    yield f"Training: {round_.training} x {contribution} / {count} = {round_.trained} tokens."


def _merit_lines(marks: Mapping[str, int], round_: MeritRound) -> Iterator[str]:
    """Yield lines that explain to a user how validators' scores give an organisation's contribution in a round.

    They apply to the scoring rule named `merit`. It rates how much the organisation's updates lowered the loss, and how
    much of that decrease earlier updates do not explain.
    """
    accounts = round_.accounts
    if round_.helped is None or round_.new is None:
        yield _TOO_FEW
    else:
        usual, own = points(round_.helped.typical_disagreement), points(round_.new.disagreement)
        doubt = f"Scorers typically disagree by {usual}, and {merit_rule.CAUTION} times that is added to its doubt."
        yield from _account_lines("How much it helped", marks, round_.helped, doubt, accounts.helped)
        usual = points(round_.new.typical_disagreement)
        doubt = f"Scorers typically disagree by {usual}. Its own disagree by {own}, which is added to its doubt."
        yield from _account_lines("How much of that was new", round_.new_marks, round_.new, doubt, accounts.new)
    helped, new = grade(merit_rule.ratio(accounts.helped)), grade(merit_rule.ratio(accounts.new))
    result = grade(merit_rule.unscaled_contribution(accounts))
    yield f"Result: the lower of {helped} for helping and {merit_rule.NEW_WEIGHT} x {new} for new work is {result}."


def _account_lines(
    title: str, marks: Mapping[str, int], tally: merit_rule.Tally, doubt: str, account: Account
) -> Iterator[str]:
    """Yield lines that explain to a user how validators' scores lead to a ratio on which the payment depends.

    The ratio compares the organisation's cumulative score with a typical member's. The scoring rule named `merit` has
    two such ratios: for how much the updates lowered the loss, and for how much of that earlier updates do not explain.
    """
    yield f"{title}: " + _scores_with_scorers(marks) + "."
    yield f"  The {_middle(marks)} score counts: {points(tally.score)}. The typical update has {points(tally.typical)}."
    if tally.counted != tally.score:
        yield f"  The typical update did harm too, and only harm beyond that counts: {points(tally.counted)}."
    own, typical, neutral = points(account.own), points(account.typical), points(merit_rule.neutral_points(account))
    scale = f"{typical} + {points(account.disagreement)} / {merit_rule.DISAGREEMENT_DIVISOR}"
    yield f"  {doubt}"
    yield f"  So far it has {own} points, and a typical member {typical}."
    yield f"  Its doubt so far adds neutral points to both: {points(account.doubt)}² / ({scale}) = {neutral}."
    yield "  Ratio: " + _ratio_formula(
        account.own, account.typical, merit_rule.neutral_points(account), merit_rule.ratio(account)
    )


def _ratio_formula(own: int, typical: int, neutral: int, result: int) -> str:
    """Return the formula that compares an organisation's cumulative score with a typical member's, as text.

    The formula is (neutral + own) / (neutral + typical) = result, with the numbers filled in. `own` is the
    organisation's score and `typical` the typical member's. `neutral` is an offset that grows with the validators'
    disagreement, and so pulls an uncertain ratio towards 1.
    """
    limited = "" if 0 <= own + neutral <= 2 * (typical + neutral) else ", because it is kept between 0 and 2"
    both = points(neutral)
    return f"({both} + {points(own)}) / ({both} + {points(typical)}) = {grade(result)}{limited}.".replace("+ -", "- ")


def _standing_lines(round_: RoundPay, after: Standing, result: int) -> Iterator[str]:
    """Yield lines of text that show how an organisation's contribution follows from the scoring rule `standing`.

    They list the round's scores, and compare the organisation's cumulative score with an average organisation's.
    `result` is the contribution before it is scaled to average 1.
    """
    yield from _score_lines(round_)
    own, average, both = points(after.credit), points(after.mean), points(2 * after.doubt)
    yield f"So far it has {own} points, and an average organisation {average}. Doubt adds {both} to either."
    if 2 * after.doubt + after.mean:
        yield "Result: " + _ratio_formula(after.credit, after.mean, 2 * after.doubt, result)
    else:
        yield "Result: 1, because there is nothing to compare."


def _score_lines(round_: RoundPay) -> Iterator[str]:
    """Yield lines that explain to a user how the validators' scores of an update were combined in one round.

    They list the scores, the median that is used, and how far the validators disagree. They apply to the scoring rule
    named `standing`, which compares an organisation's cumulative score with an average organisation's.
    """
    if len(round_.marks) < MIN_SCORERS:
        yield _TOO_FEW
        return
    gain, counting = round_.settlement.gain or 0, sorted(round_.marks.values())[len(round_.marks) // 2]
    yield "Scores for what was new since the round before: " + _scores_with_scorers(round_.marks) + "."
    if gain > 0:
        limit = "" if round_.mark == counting else ", but for no more than all updates together"
        yield f"The {_middle(round_.marks)} score counts{limit}: {points(round_.mark)} points."
        yield f"All updates together have {points(gain)} points, and an average one {points(round_.average)}."
        doubt = f"The middle scores differ by {points(round_.apart)}"
    else:
        yield f"All updates together have {points(gain)} points for what was new, so no points are earned or lost."
        between = points(round_.apart - abs(counting))
        doubt = f"The scores become doubt: {between} between them + {points(abs(counting))} = {points(round_.apart)}"
    before = round_.before.doubt if round_.before else 0
    if before and round_.apart:
        total = points(isqrt(before**2 + round_.apart**2))
        doubt += f", and with earlier rounds the root of {points(before)}² + {points(round_.apart)}² = {total}"
    if round_.apart:
        yield f"{doubt}. This is doubled."


def _leave_one_out_lines(round_: RoundPay) -> Iterator[str]:
    if round_.marks:
        yield "What the model would lose without its update: " + _scores_with_scorers(round_.marks) + "."
        yield f"The {_middle(round_.marks, 'lower')} score counts: {points(round_.mark)} points."
    if round_.mark <= 0:
        yield "Training: nothing, because only a score above 0 is paid."
        return
    positive = " + ".join(points(score) for score in round_.grades.values() if score)
    yield f"Training: {round_.training} x {points(round_.mark)} / ({positive}) = {round_.trained} tokens."


def _scores_with_scorers(marks: Mapping[str, int]) -> str:
    """Return the scores as text, highest first, such as "12 by North, 9 by South"."""
    ordered = sorted(marks.items(), key=lambda item: (-item[1], item[0]))
    return joined(", ", (f"{points(mark)} by " + called(scorer) for scorer, mark in ordered))


def _middle(marks: Mapping[str, int], side: str = "higher") -> str:
    """Return the word that tells users which of the validators' scores was taken as their median.

    It is "middle" for an odd number of scores. For an even number it is `side` ("higher" or "lower"), followed by
    "middle" if there are more than two.
    """
    return "middle" if len(marks) % 2 else side if len(marks) == 2 else f"{side} middle"


def points(score: int) -> str:
    """Format a score, given in millionths of the loss, in points (thousandths of the loss): 12500 is "12.5".

    Values of 10 points or more get at most one decimal, and smaller ones at most three.
    """
    value = score / _POINT
    text = f"{value:.1f}" if abs(value) >= 10 or not score else f"{value:.3f}"
    return text.rstrip("0").rstrip(".")


def grade(value: int) -> str:
    """Format a ratio that is stored as an integer in millionths with two decimals: 1250000 becomes "1.25"."""
    return f"{value / 1e6:.2f}"
