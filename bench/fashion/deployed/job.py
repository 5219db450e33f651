"""One organisation's job in fabric-fl: `python -m bench.fashion.deployed.job NUMBER`. Number 0 creates the task."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterable
from typing import Any

import tensorflow as tf  # noqa: F401 -- A user's script would import it here, too.

import fabric_fl as fl
from bench.fashion import data
from bench.fashion.deployed import site
from bench.fashion.job import TASK, built_in_fields, own_code_options, task_fields
from bench.fashion.runs import DEPLOYED_OWN_CODE, Run


def main(run: Run, number: int) -> None:
    """Take part in the task until it has ended and is paid."""
    training, held_out = site.images(number)
    options = own_code_options(run) if run.program == DEPLOYED_OWN_CODE else {}
    with fl.connect(f".network/org{number + 1}") as me:
        if number:
            me.train(TASK, training, holdout=held_out, wait=True, accept="plain-updates", **options)
            return
        network = data.network(run.seed)
        model, fields = (fl.weights_of(network), {}) if options else (network, built_in_fields(run))
        with me.ledger.events(TASK) as events:  # `on_round` would report each model about a round later.
            threading.Thread(target=_report_commits, args=[events], daemon=True).start()
            me.create_task(TASK, model, **task_fields(run, fields))
            result = me.train(TASK, training, holdout=held_out, **options)
    for _ in range(sum(len(row["trainers"]) for row in result.history)):
        site.report(site.TRAINED)
    site.path("digest").write_text(result.committed.digest)
    site.finish(result.committed.weights.tensors.arrays())


def _report_commits(events: Iterable[tuple[str, Any]]) -> None:
    for function, _ in events:
        if function == "rounds:Commit":
            site.report(site.AGGREGATED)


if __name__ == "__main__":
    main(Run.from_environment(), int(sys.argv[1]))
