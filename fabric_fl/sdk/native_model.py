"""Convert a committed model to a native object, such as a Keras model or a `torch.nn.Module`."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from typing import Any

from fabric_fl.learning import Trainer, TrainingTask, allowing
from fabric_fl.learning.import_allowlist import allowed_factories
from fabric_fl.learning.models.model_file import SavedModel
from fabric_fl.learning.registry import kind_of, part_of
from fabric_fl.learning.torch import KIND as TORCH
from fabric_fl.learning.trainer import abilities
from fabric_fl.models import CommittedModel
from fl_chaincode.records import Task


def module_builder(task: Task, trainer: Trainer, brought: Any = None) -> Callable[[CommittedModel], Any]:
    """Return a function that turns a task's committed models into native objects, such as Keras or PyTorch models.

    A task holds no PyTorch code. So a PyTorch module is the one that the creator passed, or the trainer's, or a new one
    from the factory function that the task names, if importing that function is allowed now.

    Args:
        task: The task's record.
        trainer: The organisation's trainer.
        brought: The PyTorch module from which the task was created, if that happened in this process.
    """
    kind, factories = task.model.kind, allowed_factories()
    of_trainer = abilities(trainer).module if kind == TORCH or not kind_of(kind).trainers else None

    def build(model: CommittedModel) -> Any:
        with allowing(*factories):
            if brought is not None:
                return part_of(kind, "module")(task, model.weights, deepcopy(brought))
            if of_trainer is not None:
                return of_trainer(TrainingTask.from_spec(task), model.weights)
            if module := kind_of(kind).module:
                return module(task, model.weights)
            return SavedModel(task, model.number, model.weights)

    return build
