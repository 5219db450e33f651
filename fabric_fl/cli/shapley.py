"""`fabric-fl scores TASK --shapley`: compute the Shapley value of each update in one round."""

from __future__ import annotations

import tempfile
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
    from fabric_fl.aggregation import AggregationWorker, ModelBlob
    from fabric_fl.audit.recomputation import TaskInputs, round_inputs
    from fabric_fl.cli.support.dataset import trainer_for
    from fabric_fl.learning import TrainingTask
    from fabric_fl.ledger.weights import Weights
    from fabric_fl.models import CommittedModels
    from fabric_fl.reporting.pay_sentences import points
    from fabric_fl.scoring import shapley_round
    from fabric_fl.scoring.shapley import require_few_players

    ledger = session.ledger
    task, round_ = ledger.task(task_id), _require_committed_round(session, task_id, number)
    models = CommittedModels(ledger, session.reader, task, patience=0)
    included = models.record(round_.j).included
    weights = Weights(ledger, task_id)
    # With secure aggregation, only a group's sum is known, so each group is one player, named after its first member.
    groups = {min(group): tuple(sorted(group)) for group in weights.of(round_)}
    require_few_players(sum(group in included for group in groups) or len(included))
    trainer, training = trainer_for(task.model.kind, holdout, holdout), TrainingTask.from_spec(task)  # only evaluates

    def loss(model: ModelBlob) -> float:
        return trainer.evaluate(training, model)["loss"]

    with (
        closing(trainer),
        AggregationWorker() as worker,
        tempfile.TemporaryDirectory(prefix="fabric-fl-shapley-") as folder,
    ):
        start = models.files(round_.j - 1)
        means = TaskInputs(task, models, session.reader, models.layout(0), weights)
        updates = ledger.updates(task_id, round_.number)
        inputs = round_inputs(means, round_, updates, included, (start.model, start.state))
        shares = shapley_round(inputs, included, worker.aggregate, loss, Path(folder))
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
