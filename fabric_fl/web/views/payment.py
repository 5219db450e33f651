"""`/tasks/TASK/pay/ORGANISATION`: the page that explains an organisation's payment in a task, round by round."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from fabric_fl.ledger.display_names import called
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.contributions import Contributions, contributions
from fabric_fl.reporting.payments import Payment, split_round
from fabric_fl.reporting.round_scores import RoundScore, scores_of_round
from fabric_fl.reporting.task_text import thousands
from fabric_fl.web import queries
from fabric_fl.web.queries.findings import TaskFindings, recent_findings
from fabric_fl.web.queries.pay import Share
from fabric_fl.web.queries.records import require_record
from fabric_fl.web.rendering import Page
from fl_chaincode.caller import Caller
from fl_chaincode.records import Participant, Task
from fl_chaincode.responses import ScoredRound

_ROUNDS = 200
"""Rounds on one page."""


@dataclass(frozen=True)
class PaymentRow:
    """One organisation's score and payment in one round that has been paid out.

    Attributes:
        is_included: Whether the organisation's update was aggregated into the round's model.
        score: The score of that update, in millionths; None if it was not scored.
        contribution: The organisation's cumulative contribution after the round; None if it has none, or if the task
            pays by each round's score.
    """

    round: int
    is_included: bool
    score: int | None
    contribution: float | None
    payment: Payment


@dataclass(frozen=True, kw_only=True)
class PaymentPage(Page):
    """The page that explains what one organisation was paid in a task, round by round."""

    template = "payment.html"

    task: str
    """The task's ID."""
    msp_id: str
    """The organisation."""
    reason: tuple[str, ...]
    """What it was paid and why."""
    rows: tuple[PaymentRow, ...]
    """The settled rounds, the newest first."""
    older: int | None
    """The value of `before` for the earlier rounds; None if there are none."""
    has_calculation: bool
    """Whether the task has paid by a rule."""
    lines: tuple[str, ...] | None
    """The calculation; None if it is too long for a page."""


def payment_page(snapshot: Snapshot, caller: Caller, name: str, msp_id: str, before: int | None = None) -> PaymentPage:
    """Return the page that explains one organisation's payment in a task, with a row for each round paid out.

    It shows the newest rounds, or the newest before the round `before`.

    Raises:
        LedgerRefused: There is no such task or organisation.
    """
    ledger = mirrored_ledger(snapshot)
    task = ledger.task(name)
    share = next((share for share in queries.pay(snapshot, name, limit=1).shares if share.msp_id == msp_id), None)
    if share is None:
        share = Share(require_record(snapshot, Participant, msp_id).msp_id, 0, 0, 0, 0, None, 0)
    settled = [scored for scored in ledger.scores(name).rounds if scored.settlement is not None]
    earlier = [scored for scored in settled if before is None or scored.round < before]
    scored, findings = queries.recent_contributions(snapshot, name), recent_findings(snapshot, name)
    return PaymentPage(
        task=name,
        msp_id=msp_id,
        reason=tuple(_payment_explanation(task, share, ledger.head(name).j, scored, findings)),
        rows=tuple(_payment_rows(task, msp_id, earlier[-_ROUNDS:]))[::-1],
        older=earlier[-_ROUNDS].round if len(earlier) > _ROUNDS else None,
        has_calculation=bool(settled) and task.scoring.rule != "none",
        lines=queries.explained(snapshot, caller, name, msp_id),
    )


def _payment_explanation(
    task: Task, share: Share, models: int, scored: Contributions, findings: TaskFindings
) -> Iterator[str]:
    """Yield sentences that say what an organisation was paid in a task, and why."""
    who = called(share.msp_id)
    if not task.budget:
        yield who + " was paid nothing, because this task has no reward budget."
    elif task.scoring.rule == "none":
        yield who + " was paid nothing, because the scoring rule of this task is none."
    elif not scored.rounds:
        yield who + " was paid nothing, because no round has been settled."
        return
    elif not share.paid:
        yield who + " was paid nothing."
    else:
        parts = f": {thousands(share.checking)} for checking and {thousands(share.training)}" if share.checking else ""
        yield who + f" was paid {thousands(share.paid)} token{'s' * (share.paid != 1)}{parts} for training."
    if not share.selected:
        yield "It was not selected to train." if share.msp_id in task.trainers else "It does not train in this task."
        return
    yield _contribution_sentence(task, share.msp_id, scored, findings)
    lost = [f"{count} {what}" for count, what in ((share.refused, "rejected"), (share.missed, "missed")) if count]
    if share.accepted < models or lost:
        why = f" ({', '.join(lost)})" if lost else ""
        yield f"Its updates are in {share.accepted} of {models} model{'s' * (models != 1)}{why}."


def _contribution_sentence(task: Task, msp_id: str, scored: Contributions, findings: TaskFindings) -> str:
    """Return a sentence with an organisation's contribution score in a task, or with the reason why it has none."""
    value = scored.totals[msp_id].contribution
    if msp_id in findings.reasons:
        is_partial = findings.newest is not None and msp_id in findings.idle
        return findings.reasons[msp_id] + f" Only the last {findings.newest} rounds were examined." * is_partial
    if value is None:
        return scored.unscored or "None of its updates has been scored."
    possessive = "Its" if task.masking is None or task.scoring.exchange else "Its group's"
    contribution = f"contribution is {value:.2f}, where 1 is average"
    if findings.indistinct:
        return f"{possessive} {contribution}, but the scorers could not tell the members apart."
    return f"{possessive} {contribution}, by the scores that the other organisations gave its updates."


def _payment_rows(task: Task, msp_id: str, rounds: list[ScoredRound]) -> Iterator[PaymentRow]:
    """Yield one organisation's score, contribution and payment for each of the given paid-out rounds of a task."""
    settlements = [scored.settlement for scored in rounds if scored.settlement is not None]
    curve = contributions(task, settlements).curves().get(msp_id, {}) if task.scoring.is_cumulative else {}
    for scored, settlement in zip(rounds, settlements, strict=True):
        yield PaymentRow(
            round=scored.round,
            is_included=msp_id in (scored.included or ()),
            score=scores_of_round(task, settlement).get(msp_id, RoundScore()).mark,
            contribution=curve.get(scored.round),
            payment=split_round(task, settlement, scored.included or ()).get(msp_id, Payment(0, 0)),
        )
