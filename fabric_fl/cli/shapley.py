"""`fabric-fl scores TASK --shapley`: compute the Shapley value of each update in one round."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.output import Output, aligned
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.display_names import organisations

if TYPE_CHECKING:
    from fabric_fl.cli.support.session import Session
    from fl_chaincode.records import Round

NEWEST = 0
"""The round number that stands for the last committed round. Real rounds start at 1."""


def show_values(session: Session, task_id: str, number: int, holdout: Path, out: Output) -> None:
    """Compute and print the Shapley value of each update in a round, evaluated on a file of held-out examples.

    Raises:
        FabricFLError: The round is not committed or has too many updates, or blobs or examples cannot be read.
    """
    from fabric_fl.aggregation import AggregationWorker
    from fabric_fl.audit.round_shapley import RoundShapley
    from fabric_fl.cli.support.dataset import trainer_for
    from fabric_fl.learning import ModelError, TrainingTask
    from fabric_fl.learning.registry import kind_of
    from fabric_fl.reporting.pay_sentences import points

    task, round_ = session.ledger.task(task_id), _require_committed_round(session, task_id, number)
    computation = RoundShapley(session.ledger, session.reader, task, round_)
    if kind_of(task.model.kind).own_code:
        raise ModelError(
            f"{task_id} holds only weights, so its Shapley values need your model and your `evaluate`",
            code="FL-MODEL-KIND",
            remedy=f"In your program, call `me.shapley({task_id!r})` after `train`. See `fabric-fl docs scoring`.",
        )
    trainer, training = trainer_for(task.model.kind, holdout, holdout), TrainingTask.from_spec(task)  # only evaluates
    with closing(trainer), AggregationWorker() as worker:
        shares = computation.values(worker, lambda model: trainer.evaluate(training, model)["loss"])
    groups = computation.groups
    gained = sum(shares.values())
    value = {
        "task": task_id,
        "round": round_.number,
        "gained": float(gained),
        "values": {name: float(share) for name, share in shares.items()},
        "groups": {name: members for name, members in groups.items() if name in shares},
    }
    if out.is_json:
        out.value(value)
        return
    terminal.echo(f"On {holdout.name}, round {round_.number} gained {points(round(gained))} points:\n")
    rows = [(organisations(groups.get(name, (name,))), points(round(share))) for name, share in shares.items()]
    for line in aligned([("GROUP" if groups else "UPDATE OF", "SHAPLEY VALUE"), *rows]):
        terminal.echo(line)
    terminal.echo(
        "\nA point is a thousandth of the loss. Each value is what the update adds, averaged over every order in"
    )
    terminal.echo("which updates could have come in. These values do not affect payments.")


def _require_committed_round(session: Session, task_id: str, number: int) -> Round:
    """Return a task's round by number, or its newest committed one; raise an error if it is not committed."""
    from fl_chaincode.records import COMMITTED

    if number == NEWEST:
        number = session.ledger.latest_model(task_id).round or 1
    round_ = session.ledger.round(task_id, number)
    if round_.status != COMMITTED:
        raise FabricFLError(
            f"round {number} of {task_id} is {round_.status}: nothing was summed in it",
            code="FL-SHAPLEY-UNCOMMITTED",
            remedy=f"`fabric-fl round list {task_id}` shows which rounds are committed.",
        )
    return round_
