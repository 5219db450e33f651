"""A task's committed models, one row each: what was measured of them, and who trained them."""

from __future__ import annotations

from typing import Any

from fabric_fl.aggregation.millionths import NUM_EXAMPLES
from fabric_fl.ledger import FLLedger


def history_rows(ledger: FLLedger, task: str) -> list[dict[str, Any]]:
    """Return a row for each committed round.

    A row has the numbers of `model` and `round`; the metrics, each the median of what the validators measured on
    held-out records; how many `examples` those were; the `trainers` by name; and the model's `digest`.

    Raises:
        LedgerRefused: There is no such task.
    """
    scored_rounds = ledger.scores(task).rounds
    names = {member.msp_id: member.name for member in ledger.participants()}
    digests = {model.j: model.digest for model in ledger.models(task)}
    rows = []
    for scored in scored_rounds:
        metrics = dict(scored.settlement.metrics) if scored.settlement is not None else {}
        examples = metrics.pop(NUM_EXAMPLES, None)
        rows.append(
            {"model": scored.j, "round": scored.round}
            | {name: value / 1e6 for name, value in sorted(metrics.items())}
            | ({} if examples is None else {"examples": examples // 10**6})
            | {"trainers": tuple(names.get(msp_id, msp_id) for msp_id in scored.included or ())}
            | {"digest": digests[scored.j]}
        )
    return rows
