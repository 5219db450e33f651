"""Query the metrics that each validator measured in a task's rounds, thinned out to fit a chart."""

from __future__ import annotations

import json
from collections import defaultdict

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.history import RoundMetrics, round_metrics
from fabric_fl.reporting.metric_rounding import Rounding
from fabric_fl.web.queries.records import require_record
from fabric_fl.web.queries.settlement_cache import until_next_settlement
from fl_chaincode.records import Opening, Task

_OPENINGS = 3200
"""Rounds are sampled so that a page reads about this many reports of metrics (one per validator and round)."""
_MIN_ROUNDS, _MAX_ROUNDS = 30, 200


@until_next_settlement
def rounding_of(reading: Snapshot, task: str) -> Rounding:
    """Return how a task has rounded its metrics."""
    return Rounding.of(require_record(reading, Task, task), measurements(reading, task).values())


@until_next_settlement
def measurements(reading: Snapshot, task: str) -> dict[int, RoundMetrics]:
    """Return, by round, the metrics that validators measured in the rounds of a task that have been paid out.

    For a task with many rounds, only an evenly spaced sample of the rounds is returned.

    Raises:
        LedgerRefused: There is no such task.
    """
    rounds = mirrored_ledger(reading).scores(task).rounds
    settled = [scored.settlement for scored in rounds if scored.settlement and scored.settlement.metrics]
    if not settled:
        return {}
    count = min(_MAX_ROUNDS, max(_MIN_ROUNDS, _OPENINGS // len(settled[-1].scorers)))
    if len(settled) > count:
        settled = [settled[place * (len(settled) - 1) // (count - 1)] for place in range(count)]
    # The table `metric` is quicker to read than the validators' `Opening` records, which also hold all scores.
    rows = reading.rows(
        "SELECT round, msp_id, name, value FROM metric WHERE task = ? AND name IN (SELECT value FROM json_each(?))"
        " AND msp_id IN (SELECT value FROM json_each(?)) AND round IN (SELECT value FROM json_each(?))",
        task,
        json.dumps(sorted({name for settlement in settled for name in settlement.metrics})),
        json.dumps(sorted({scorer for settlement in settled for scorer in settlement.scorers})),
        json.dumps([settlement.round for settlement in settled]),
    )
    opened: dict[tuple[int, str], dict[str, int]] = defaultdict(dict)
    for number, msp_id, name, value in rows:
        opened[number, msp_id][name] = value
    openings = (Opening(task, number, msp_id, "", {}, metrics) for (number, msp_id), metrics in opened.items())
    return round_metrics(settled, openings)
