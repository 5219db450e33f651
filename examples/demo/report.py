"""Format the results that the demo prints, and write its report.json and its plot."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fabric_fl import Participant, Result
from fabric_fl.audit import Verification

from .leaves import GARDENS

_MEASURE = "error rate"
_WIDTH = 110


@dataclass(frozen=True)
class DemoRun:
    """The results of one run of the demo.

    Attributes:
        alone: The accuracy of each garden's own model.
        together: The accuracy of the global model.
        tested: The number of leaves on which all these accuracies were measured. No garden has any of them.
        facts: The task's rounds, scores, payments and record counts, as read from the ledger.
        audit: The result of verifying the true export.
        forgeries: The result of verifying each forged export, by what was changed.
    """

    engine: str
    result: Result
    alone: dict[str, float]
    together: float
    tested: int
    facts: dict[str, Any]
    audit: Verification
    forgeries: dict[str, Verification]

    @property
    def is_audit_correct(self) -> bool:
        """Whether the true export holds, and no forgery does."""
        return self.audit.holds and not any(forged.holds for forged in self.forgeries.values())


def final_lines(run: DemoRun) -> Iterator[str]:
    """Yield the lines that the demo prints when the task has ended."""
    scores = run.result.scores
    yield ""
    yield "garden    leaves  alone  together  contribution  for training  for checking"
    for name, count in GARDENS.items():
        score = scores[name]
        contribution = "-" if score.contribution is None else f"{score.contribution:.2f}"
        accuracies = f"{run.alone[name]:6.0%} {run.together:9.0%}"
        yield f"{name:9} {count:6} {accuracies} {contribution:>13} {score.training:13,} {score.checking:13,}"
    yield ""
    yield f"Each model's accuracy is measured on the same {run.tested:,} other leaves. Payments are tokens."
    if run.result.committed.task.masking is None:
        yield "A contribution of 1 is average. The task is not masked, so the gardens can read each other's updates."
    else:
        yield "A contribution of 1 is average. Updates are masked. No single garden can read an update."
    yield from (textwrap.fill(finding, _WIDTH) for finding in scores.findings)
    yield ""
    yield "An auditor checks the exported ledger, offline:"
    for label, verification in {"as it is": run.audit, **run.forgeries}.items():
        yield f"  {label:19} {_verdict(verification, run.result)}"


def _verdict(verification: Verification, result: Result) -> str:
    if verification.holds:
        return f"holds: {verification.blocks} blocks checked, {len(verification.rounds)} rounds recomputed bit for bit"
    findings = [*verification.findings, *(each for round_ in verification.rounds for each in round_.findings)]
    changes = [finding for finding in findings if finding.what == "changed"]
    text = "; ".join(map(str, changes or findings[:1]))
    for name, score in result.scores.items():
        text = text.replace(score.msp_id, name)
    return f"FAILS: {text}"


def write(run: DemoRun, folder: Path, seconds: float) -> tuple[Path, Path]:
    """Write the demo's report.json and its plot answer.png to `folder`, and return both paths."""
    folder.mkdir(parents=True, exist_ok=True)
    report, picture = folder / "report.json", folder / "answer.png"
    organisations = [
        {
            "name": name,
            "records": count,
            "measure": _MEASURE,
            "alone": 1 - run.alone[name],
            "common": 1 - run.together,
            "paid": run.result.scores[name].payment,
            "checking": run.result.scores[name].checking,
        }
        for name, count in GARDENS.items()
    ]
    replay = {"rounds": len(run.audit.rounds), "identical": run.audit.holds}
    fields = {"engine": run.engine, "organisations": organisations, **run.facts, "replay": replay, "seconds": seconds}
    report.write_text(json.dumps(fields, indent=2) + "\n")
    _draw(run, picture)
    return report, picture


def _draw(run: DemoRun, file: Path) -> None:
    """Draw the accuracy of each garden's own model as a bar, and that of the global model as a line."""
    from matplotlib.figure import Figure

    figure = Figure(figsize=(8, 4.2), layout="constrained")
    axes = figure.subplots()
    axes.bar(list(run.alone), [100 * share for share in run.alone.values()], label="its own model")
    axes.axhline(100 * run.together, color="black", linewidth=2.5, label="the global model")
    axes.set(ylim=(0, 100), ylabel=f"% of {run.tested:,} other leaves")
    axes.set_title("How many leaves does each garden name correctly?", loc="left")
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(loc="upper right", frameon=False, ncols=2)
    figure.savefig(file, dpi=120)


def ledger_facts(me: Participant, result: Result, blocks: int) -> dict[str, Any]:
    """Read the demo task's rounds, scores, payments and record counts from the ledger, for report.json."""
    ledger, task = me.ledger, result.committed.task
    rounds = ledger.rounds(task.id)
    models = {model.j: model for model in ledger.models(task.id)}
    errors = {row["model"]: 1 - row["accuracy"] for row in result.history if "accuracy" in row}
    settlements = [scored.settlement for scored in ledger.scores(task.id).rounds if scored.settlement is not None]

    def line(round_: Any) -> dict[str, Any]:
        model = models[round_.j] if round_.status == "committed" else None
        return {
            "number": round_.number,
            "selected": list(round_.selected),
            "status": round_.status,
            "digest": model and model.digest,
            "attested_by": list(model.attested_by) if model else [],
            _MEASURE: model and errors.get(model.j),
        }

    return {
        "rounds": [line(round_) for round_ in rounds],
        "scores": {member: [settled.scores.get(member, 0) for settled in settlements] for member in task.trainers},
        "grades": {member: grade / 1e6 for settled in settlements for member, grade in (settled.grades or {}).items()},
        "paid": {score.msp_id: score.payment for score in result.scores.values()},
        "balances": {member: ledger.balance(member) for member in task.trainers},
        "ledger": {
            "blocks": blocks,
            "participants": len(ledger.participants()),
            "rounds": len(rounds),
            "updates": sum(len(ledger.updates(task.id, round_.number)) for round_ in rounds),
            "attestations": sum(len(ledger.attestations(task.id, round_.number)) for round_ in rounds),
            "committed models": result.number,
            "settlements": len(settlements),
            "tokens": ledger.supply(),
        },
    }
