"""Format the results that the demo prints, and write its report.json and its plot."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from demo.answer import Answer, draw
from fabric_fl import Participant, Result
from fabric_fl.cli.examples.run import Outcome, RunningExample
from fabric_fl.sdk.display import aligned
from fl_chaincode.records import COMMITTED
from hlf.gateway import connect


@dataclass(frozen=True)
class DemoRun:
    """The results of one run of the demo, in which four clinics train a model of birth weight.

    Attributes:
        outcomes: Each clinic's error with the federated model and with its own.
        answer: The data for the demo's plot: the observed births and the federated model's predictions.
        facts: The task's rounds, scores, payments and record counts, as read from the ledger.
        replay: The audit's result: how many `rounds` it recomputed, and whether all were `identical` to the ledger's.
    """

    engine: str
    result: Result
    outcomes: list[Outcome]
    answer: Answer
    facts: dict[str, Any]
    replay: dict[str, int | bool]


def final_lines(story: DemoRun) -> Iterator[str]:
    """Yield the lines that the demo prints when the task has ended."""
    result, rows = story.result, []
    for outcome in story.outcomes:
        score = result.scores[outcome.name]
        contribution = "-" if score.contribution is None else f"{score.contribution:.2f}"
        errors = f"{outcome.alone:.0f} g", f"{outcome.common:.0f} g"
        rows.append(
            (outcome.name, str(outcome.records), *errors, contribution, f"{score.training:,}", f"{score.checking:,}")
        )
    yield ""
    yield from aligned(
        ("organisation", "records", "own model", "common model", "contribution", "for training", "for checking"), rows
    )
    yield ""
    yield "The models' columns give the typical error on each clinic's held-out records. Payments are tokens."
    if result.committed.task.masking is None:
        yield "A contribution of 1 is average. To allow scores, the task is not masked; `make demo-masked` masks it."
    else:
        yield f"No single clinic can read an update. {result.scores.note}"
    yield f"Model {result.number}: {result.digest}"
    verdict = "every digest is identical" if story.replay["identical"] else "THE DIGESTS DIFFER"
    yield f"Audit: a separate process recomputed {story.replay['rounds']} rounds, and {verdict}."
    yield from result.scores.findings


def write(story: DemoRun, folder: Path, seconds: float) -> tuple[Path, Path]:
    """Write the demo's report.json and its plot answer.png to `folder`, and return both paths."""
    folder.mkdir(parents=True, exist_ok=True)
    report, picture = folder / "report.json", folder / "answer.png"
    fields = {"engine": story.engine, "organisations": [vars(outcome) for outcome in story.outcomes], **story.facts}
    report.write_text(json.dumps(fields | {"replay": story.replay, "seconds": seconds}, indent=2) + "\n")
    draw(story.answer, picture)
    return report, picture


def ledger_facts(me: Participant, result: Result, example: RunningExample) -> dict[str, Any]:
    """Read the demo task's rounds, scores, payments and record counts from the ledger, for report.json."""
    ledger, task = me.ledger, result.committed.task
    rounds = ledger.rounds(task.id)
    models = {model.j: model for model in ledger.models(task.id)}
    errors = {row["model"]: example.error(task.data or "", row["loss"]) for row in result.history if "loss" in row}
    settlements = [scored.settlement for scored in ledger.scores(task.id).rounds if scored.settlement is not None]
    with connect(me.profile) as gateway:
        blocks = gateway.network("fl").height()

    def line(round_: Any) -> dict[str, Any]:
        model = models[round_.j] if round_.status == COMMITTED else None
        return {
            "number": round_.number,
            "selected": list(round_.selected),
            "status": round_.status,
            "digest": model and model.digest,
            "attested_by": list(model.attested_by) if model else [],
            example.measure: model and errors.get(model.j),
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
