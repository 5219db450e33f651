"""Convert a committed model to a native object, such as a Keras model or a `torch.nn.Module`."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from typing import TYPE_CHECKING, Any, NamedTuple

from fabric_fl.aggregation import ModelBlob
from fabric_fl.learning import Trainer, TrainingTask, allowing
from fabric_fl.learning.import_allowlist import allowed_factories
from fabric_fl.learning.models.model_file import SavedModel
from fabric_fl.learning.registry import kind_of, part_of
from fabric_fl.learning.torch import KIND as TORCH
from fabric_fl.learning.trainer import abilities, is_built_in
from fabric_fl.models import CommittedModel
from fl_chaincode.records import Task

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions


class ModelUse(NamedTuple):
    """What an organisation's trainer knows about using a task's models.

    Attributes:
        module: Puts committed weights into the user's kind of model; None if the trainer has no such model.
        reading: The options with which the trainer reads its table; None if it has no table.
    """

    module: Callable[[TrainingTask, ModelBlob], Any] | None = None
    reading: ReadingOptions | None = None

    @classmethod
    def of(cls, trainer: Trainer) -> ModelUse:
        """Return what a trainer knows. The result keeps the trainer in memory."""
        able = abilities(trainer)
        return cls(able.module, None if able.table is None else able.table.reading)

    @classmethod
    def without_data(cls, trainer: Trainer, task: Task) -> ModelUse:
        """Return what a trainer knows about its task, in a form that lets its data be freed."""
        is_needed = is_built_in(trainer) and _needs_users_model(task.model.kind)
        detach = getattr(trainer, "module_without_data", None) if is_needed else None
        return cls.of(trainer)._replace(module=None if detach is None else detach())


def module_builder(task: Task, use: ModelUse, brought: Any = None) -> Callable[[CommittedModel], Any]:
    """Return a function that turns a task's committed models into native objects, such as Keras or PyTorch models.

    A task holds no PyTorch code. So a PyTorch module is the one that the creator passed, or the trainer's, or a new one
    from the factory function that the task names, if importing that function is allowed now.

    Args:
        task: The task's record.
        use: What the organisation's trainer knows about the task's models.
        brought: The PyTorch module from which the task was created, if that happened in this process.
    """
    kind, factories = task.model.kind, allowed_factories()
    of_trainer = use.module if _needs_users_model(kind) else None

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


def _needs_users_model(kind: str) -> bool:
    return kind == TORCH or not kind_of(kind).trainers
