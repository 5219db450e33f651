"""How a study was computed, in a paragraph that authors can quote."""

from __future__ import annotations

import json

from fabric_fl import __version__
from fabric_fl.analyses import lifetable
from fabric_fl.analyses.report import Report
from fabric_fl.data.spoken import spoken
from fabric_fl.ledger.names import in_words
from fl_chaincode.records import Head, Task

_DONE = {
    "linear": "Linear regression with a level for each organisation",
    "logistic": "Logistic regression with a level for each organisation",
    "poisson": "Poisson regression with a level for each organisation",
    "cox": "Cox regression with a baseline for each organisation, ties by Efron's method",
    "summary": "Means, shares and correlations",
    "trees": "Boosted trees from histograms",
}


def methods(task: Task, head: Head, report: Report) -> str:
    """Return how a study was computed; "" of kinds that other packages add.

    Args:
        task: As it stands on the ledger.
        head: Where it stands.
        report: What it has found.
    """
    done = _curves(task, report) if task.model.kind == "survival" else _DONE.get(task.model.kind)
    if done is None:
        return ""
    if '"level":"common"' in task.model.architecture or (
        task.model.kind in ("linear", "logistic", "poisson") and '"v":' not in task.model.architecture
    ):
        done = done.replace("a level for each organisation", "one level for all organisations")
    return (
        f"{done}, over the records of {in_words(len(task.trainers))} organisations, computed by fabric-fl "
        f"{__version__} from sums that are hidden until they are added up; no records were exchanged. At least "
        f"{in_words(task.q)} of {in_words(len(task.validators))} organisations recomputed each round (model SHA-256 "
        f"{head.model}). That each organisation sent what its records give is not proven."
    )


def _curves(task: Task, report: Report) -> str:
    """Return which curves a survival study has drawn, and how it has compared groups."""
    options = json.loads(task.model.architecture)
    is_life_table, step = options.get("v") == lifetable.VERSION, options.get("step", 1)
    curves = "Life-table (actuarial) curves" if is_life_table else "Kaplan-Meier curves"
    steps = "" if step == 1 else f" in steps of {step:g} ({spoken(options['time'])})"
    test = ", and the log-rank test" if "log_rank" in report.facts else ""
    strata = " with a stratum for each organisation" if test and is_life_table else ""
    return f"{curves}{steps} with Greenwood's 95 % intervals on the log-log scale{test}{strata}"
