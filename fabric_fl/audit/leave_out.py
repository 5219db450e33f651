"""Rebuild a task's models without one organisation's updates, after it has left or consent was withdrawn.

Nothing is retrained. The other updates are reused as revealed, although they were trained from models that the
organisation had influenced. Sums, robust aggregation and server steps are recomputed from the initial model on, each
round from the previous rebuilt model. A round with no other update, or with fewer than the aggregation rule needs,
leaves the model unchanged.
"""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from fabric_fl.aggregation import AggregationError, AggregationResult, BlobFile, RoundInputs, aggregate
from fabric_fl.aggregation.errors import RuleError
from fabric_fl.audit.recomputation import TaskInputs, round_inputs
from fabric_fl.blobs import BlobReader
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.weights import Weights
from fabric_fl.models import CommittedModels
from fl_chaincode.records import COMMITTED, Task
from fl_chaincode.specification import OWN_RULE, TOO_LONG


@dataclass(frozen=True)
class RebuiltRound:
    """The result of aggregating one committed round again without the updates of some organisations.

    Attributes:
        j: The number of the round's model, which unlike `number` does not count aborted rounds.
        committed: Digest of the model that was originally committed.
        included: Organisations whose updates are in the rebuilt model.
        rebuilt: Digest of the rebuilt model; that of the previous one if no update is left.
        state: Digest of the rebuilt server optimiser state; None until the optimiser has taken a step.
        kept: Reason why the rebuilt model is the same as the previous one; empty if it changed.
    """

    number: int
    j: int
    committed: str
    included: tuple[str, ...]
    rebuilt: str
    state: str | None
    kept: str = ""


def rebuild_without(
    ledger: FLLedger,
    reader: BlobReader,
    task_id: str,
    organisation: str | Collection[str],
    directory: Path,
    target: Path,
) -> Iterator[RebuiltRound]:
    """Aggregate a task's rounds again without one organisation's updates, and write the final model to `target`.

    Args:
        ledger: The ledger, which is only read.
        reader: Where updates and the initial model are fetched.
        task_id: The task.
        organisation: The organisation or organisations to exclude. In a task with secure aggregation, only whole
            masking groups can be excluded.
        directory: Folder for the models of all rounds. The caller removes them.
        target: File for the last model. `state_path` gives the path of its state.

    Raises:
        FabricFLError: The organisation does not train for the task (FL-AUDIT-ORGANISATION), or is a part of a masked
            group (FL-AUDIT-GROUP), or nothing has been committed (FL-AUDIT-UNCOMMITTED). Nothing was written.
        BlobUnavailableError: An update is no longer available.
    """
    task = ledger.task(task_id)
    left_out = {organisation} if isinstance(organisation, str) else set(organisation)
    _require_trainers(task, left_out)
    if task.aggregation.rule == OWN_RULE:
        raise RuleError(
            f"the models of {task.id} cannot be rebuilt, because the factors of its own rule depend on all updates",
            remedy="Train a new model without that organisation.",
        )
    committed = [round_ for round_ in ledger.rounds(task_id) if round_.status == COMMITTED]
    if not committed:
        raise FabricFLError(
            f"no model of {task_id} has been committed yet",
            code="FL-AUDIT-UNCOMMITTED",
            remedy="Run this again after the first round.",
        )
    models = CommittedModels(ledger, reader, task, patience=0)
    means = TaskInputs(task, models, reader, models.layout(0), Weights(ledger, task_id))
    files: tuple[BlobFile, BlobFile | None] = models.weights(0), None
    for round_ in committed:
        record = models.record(round_.j)
        folder = directory / f"{round_.number:08d}"
        folder.mkdir(parents=True, exist_ok=True)
        # With fewer updates to compare, the guard could let in one that it left out, so its decisions stand.
        arrived = {*record.included, *(who for who, code in record.refused.items() if code != TOO_LONG)} - left_out
        inputs = round_inputs(means, round_, ledger.updates(task_id, round_.number), arrived, files)
        result, kept = _aggregate_remaining_updates(replace(inputs, guard=None), folder)
        if result is not None:
            files = result.model, result.state
        included = () if result is None else result.included
        state = None if files[1] is None else files[1].digest
        yield RebuiltRound(round_.number, round_.j, record.digest, included, files[0].digest, state, kept)
    shutil.copyfile(files[0].path, target)
    if files[1] is not None:
        shutil.copyfile(files[1].path, state_path(target))


def _require_trainers(task: Task, left_out: set[str]) -> None:
    """Raise an error unless a task's model can be rebuilt without the updates of the organisations in `left_out`.

    Each of them must be a trainer of the task. With secure aggregation, they must make up whole masking groups, because
    one member's update cannot be separated from its group's sum.
    """
    for organisation in sorted(left_out):
        if organisation not in task.trainers:
            does = (
                "only validates it, which changes no model" if organisation in task.validators else "has no part in it"
            )
            raise FabricFLError(
                f"{organisation} is not a trainer of {task.id}: it {does}",
                code="FL-AUDIT-ORGANISATION",
                remedy=f"Updates came from {', '.join(task.trainers)}.",
            )
    groups = [group for group in task.groups if not left_out.isdisjoint(group)]
    whole = sorted(member for group in groups for member in group)
    for group in groups:
        absent = [member for member in group if member in left_out]
        if len(absent) < len(group):
            raise FabricFLError(
                f"{task.id} is masked: nobody can separate the update of {', '.join(absent)} from the sum of its group",
                code="FL-AUDIT-GROUP",
                remedy=f"Leave out whole groups: {' '.join(f'--without {member}' for member in whole)}."
                if len(whole) < len(task.trainers)
                else "Without all of them, no model is left. Train a new one without them: `fabric-fl task create "
                "FILE`.",
            )


def state_path(target: Path) -> Path:
    """Return the path of the file beside the model file `target` that holds its server optimiser's state."""
    return target.with_suffix(".state.safetensors")


def _aggregate_remaining_updates(inputs: RoundInputs, folder: Path) -> tuple[AggregationResult | None, str]:
    """Aggregate a round's updates other than those of the organisations that are being removed from the model.

    Return (result, ""), or (None, reason) if no usable update is left.
    """
    if not inputs.updates:
        return None, "no other update arrived"
    try:
        return aggregate(inputs, folder), ""
    except AggregationError as error:
        if error.code != "FL-AGGREGATE-EMPTY":
            raise
        return None, error.message
