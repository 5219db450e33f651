"""The trainer for PyTorch modules, with the built-in training loop or the organisation's own."""

from __future__ import annotations

import copy
import logging
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from numbers import Real
from typing import Any, Literal

import numpy as np

from fabric_fl.aggregation import Layout, ModelBlob, Tensors
from fabric_fl.data import ReadingOptions
from fabric_fl.learning.base_trainer import BaseTrainer
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.examples import class_weights, require_max_examples, require_weighted_classes
from fabric_fl.learning.datasets.holdout_reads import HoldoutReads
from fabric_fl.learning.errors import DataError, ModelError, OptionError, TrainerError, TrainingError
from fabric_fl.learning.interruption import unless_interrupted
from fabric_fl.learning.metrics import measure
from fabric_fl.learning.optimizers import settings_of
from fabric_fl.learning.own_code.accounting import names_of
from fabric_fl.learning.own_code.frozen_statistics import FrozenStatisticsCheck
from fabric_fl.learning.own_code.idle_fit import IdleFitCheck
from fabric_fl.learning.own_code.job import Job, track_reads, warn_of_ignored_steps, warn_of_unread_share
from fabric_fl.learning.own_code.loads import note_load
from fabric_fl.learning.own_code.roles import Part, Role
from fabric_fl.learning.own_code.site import Site
from fabric_fl.learning.own_code.start_check import StartCheck
from fabric_fl.learning.privacy.example_counts import ExampleCounts
from fabric_fl.learning.seeding import ConstantSeedCheck, seeded
from fabric_fl.learning.torch import KIND
from fabric_fl.learning.torch.custom_loop import OwnLoop, Penalty
from fabric_fl.learning.torch.data import TorchData, features_and_labels, to_device
from fabric_fl.learning.torch.distributed import RankedTrainer
from fabric_fl.learning.torch.dp_sgd import require_without_statistics, train_module_dp_sgd
from fabric_fl.learning.torch.frozen import frozen_in_evaluation, watch_tensor
from fabric_fl.learning.torch.losses import IGNORED, LOSSES
from fabric_fl.learning.torch.model import TaskModule, build_module, module_of, with_merged_adapters
from fabric_fl.learning.torch.modes import in_evaluation
from fabric_fl.learning.torch.module_spec import OWN, Recipe
from fabric_fl.learning.torch.runtime import require_torch, torch
from fabric_fl.learning.trainer import PausedRound, TrainingTask, TrainResult, require_kind
from fabric_fl.notices import warn

_log = logging.getLogger(__name__)

OwnLoss = Callable[[Any, Any], Any]
OPTIMIZERS: Mapping[str, tuple[str, Mapping[str, float]]] = {
    "sgd": ("SGD", {}),
    "sgdm": ("SGD", {}),
    "adam": ("Adam", {}),
    "adamw": ("AdamW", {}),
    "adagrad": ("Adagrad", {"initial_accumulator_value": 0.1}),
    "rmsprop": ("RMSprop", {"alpha": 0.9}),
}
"""PyTorch's classes by their names in tasks, with TensorFlow Federated's defaults for what no task can set."""


class TorchTrainer(BaseTrainer, RankedTrainer):
    """Train and evaluate a PyTorch module on one organisation's data.

    Args:
        data: Arrays as (features, labels) or (features, labels, weights); a `Dataset` with a length, which may read
            from disk; a `DataLoader` of one. If the task has a schema, also a table: a file, a DataFrame, or
            a database cursor.
        holdout: Held-out data in the same forms as `data`, or a share of `data` such as 0.2. They are used for scoring,
            never for training.
        model: The organisation's own module, which must be the task's; it is trained in place. Or a function that
            builds it. Without it, the task's factory makes one.
        allow: Full names of the model-building functions (factories) that a task may import, such as
            `torchvision.models:resnet18`. No others are imported.
        loss: Called as `loss(net, batch)`, for tasks with the loss `own`; returns the batch's mean loss.
        fit: Called as `fit(net, job)`, with a `Job`; replaces the built-in loop. It trains the module in place, or
            returns a trained copy.
        device: The device to train on; by default a GPU, if there is one.
        autocast: `bfloat16` trains with half the memory, and less exactly.
        accumulate: Number of parts into which each batch is divided, to save memory.
        workers: Number of processes that read the data set.
        reading: Options for reading a table: its column headers, units and category labels.
        class_weight: Weight of each class in the loss, by class number.

    Raises:
        LearningUnavailableError: PyTorch is not installed.
        DataError: The data cannot be used.
        OptionError: An option cannot be used.
    """

    corrects_drift = True  # It supports FedProx and SCAFFOLD.
    counts_steps = True
    site: Site | None = None
    """The organisation for which `fit` is called, which `Participant.train` sets."""

    def __init__(
        self,
        data: Any,
        holdout: Any = None,
        *,
        model: Any = None,
        allow: Collection[str] = (),
        loss: OwnLoss | None = None,
        fit: Callable[[Any, Job], object] | None = None,
        device: Any = None,
        autocast: Literal["bfloat16"] | None = None,
        accumulate: int = 1,
        workers: int = 0,
        reading: ReadingOptions | None = None,
        class_weight: Mapping[int, float] | None = None,
    ) -> None:
        require_torch()
        if autocast not in (None, "bfloat16") or accumulate < 1:
            raise OptionError(
                "autocast must be bfloat16 or None, and accumulate at least 1",
                remedy="For float16, which needs a GradScaler, train with your own `fit`.",
            )
        self._workers = workers
        super().__init__(data, holdout, reading, class_weight or None)
        self._given, self._is_share = data, isinstance(holdout, Real)
        self._allow = allow
        is_builder = callable(model) and not isinstance(model, torch.nn.Module)
        self._own = model() if is_builder else model
        self._loss, self._fit = loss, None if fit is None else OwnLoop(fit)
        self._constant_seed, self._idle_fit, self._start = ConstantSeedCheck(), IdleFitCheck(), StartCheck()
        self._frozen_statistics, self._reads = FrozenStatisticsCheck(), HoldoutReads(is_share=self._is_share)
        self._device = _device(device)
        self._autocast, self._accumulate = autocast, accumulate
        self._key: tuple[str, Layout] | None = None
        self._module: TaskModule | None = None

    @property
    def adds_noise(self) -> bool:
        """Whether the trainer can train with DP-SGD, which it cannot with a custom loop or loss."""
        return self._fit is None and self._loss is None

    @property
    def runs_own_code(self) -> bool:
        """Whether the organisation's own `fit` replaces the built-in loop."""
        return self._fit is not None

    @property
    def own_code_of(self) -> str | None:
        """The name with which messages refer to the owner of `fit`; None with the built-in loop."""
        return None if self._fit is None else "your organisation" if self.site is None else self.site.name

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Check before the first round that module and data fit the task.

        Two examples are passed through the module. All examples are read once, so that an invalid one does not stop a
        round while the others wait.
        """
        self._read(task)
        require_max_examples(len(self._data), task.max_examples)
        self._check_weights_and_sampler(task)
        if self._fit is None:
            require_optimizer(task.optimizer)
        module = self._prepared(task, model)
        if task.privacy is not None:
            require_without_statistics(task, module)
        self._load(module, model)
        module.net.eval()
        for data in (self._data, self._holdout):
            if data is not None:
                few = np.arange(min(2, len(data)))
                with torch.no_grad():
                    for batch in data.batches([few]):
                        loss, outputs, _ = self._forward(task, module, to_device(batch, self._device))
                if not loss.isfinite():
                    raise _not_finite_error(data, "the loss of the first examples is not finite")
                if task.loss.startswith("sparse_"):
                    require_weighted_classes(self._class_weight, task.loss, outputs.shape[1])
                    _compare_classes(Recipe.from_text(task.architecture).classes, data.classes, outputs.shape[1])
                data.read_all(task.batch_size)
        if self._fit is None and task.loss != OWN:
            self._warn_of_idle_weights(task, module)

    def num_examples(self, task: TrainingTask) -> int:
        """Return the number of training examples, which a masked task needs before the first round."""
        self._read(task)
        return len(self._data)

    def example_counts(self) -> ExampleCounts | None:
        """Return how many of the examples are equal; None if they hold objects whose values are unknown."""
        with seeded(0):  # A data set may change its examples at random.
            return ExampleCounts.of_any(each for side in self._given_examples() for each in side.each_example())

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Train from the given global model on the organisation's data, and return initial minus final weights.

        Without noise, on a CPU and with the same number of threads, equal calls give the same bits.
        """
        if self._ranks is not None and task.privacy is None:  # Noise is drawn in one process.
            self._ranks.ask(task, model, seed)
        arrays = self._train_in_rank(task, model, seed).weights()
        if not all(np.isfinite(array).all() for array in arrays):
            raise _not_finite_error(self._data, "training diverged: the weights are not finite any more")
        delta = [initial - array for initial, array in zip(model.tensors.arrays(), arrays, strict=True)]
        update = Tensors(dict(zip(model.tensors.names, delta, strict=True)))
        has_changed = any(array.any() for array in delta)
        if self._fit is not None and not has_changed and self._idle_fit.explain("`fit`", task.round):
            return PausedRound(update, len(self._data))
        self._idle_fit.require_work("`fit`", task.round, has_changed=has_changed)
        return TrainResult(update, len(self._data))

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Return the held-out loss, a classifier's accuracy and the task's metrics; only the loss if it is custom."""
        self._read(task)
        name = "your organisation" if self.site is None else self.site.name
        with self._reads.around_evaluation(self._held_out().dataset, None, name):
            loss, answers, labels = self._holdout_loss_and_predictions(task, model)
        return {"loss": loss, **({} if task.loss == OWN else measure(task.loss, answers, labels, task.metrics))}

    def has_changing_holdout(self) -> bool:
        """Return whether evaluations have read different held-out examples."""
        return self._reads.is_unrepeatable

    def holdout_answers(self, task: TrainingTask, model: ModelBlob) -> tuple[Array, Array]:
        """Return a model's prediction for each held-out example, and the labels.

        Raises:
            DataError: There is no holdout, or the task uses a user-supplied loss function (FL-DATA-HOLDOUT).
        """
        if task.loss == OWN:
            raise DataError("with a custom loss, predictions cannot be compared with labels", code="FL-DATA-HOLDOUT")
        return self._holdout_loss_and_predictions(task, model)[1:]

    def holdout_gradient(self, task: TrainingTask, model: ModelBlob) -> Tensors:
        """Gradient of the holdout's mean loss by each weight; zeros for running statistics."""
        gradient = [np.zeros(shape, np.float32) for shape in model.tensors.shapes]
        for loss, _, _, share in self._over_holdout(task, model):
            assert self._module is not None
            parts = [part for _, part in self._module.parts()]
            learnt = [part for part in parts if part.requires_grad]
            slopes = torch.autograd.grad(loss * share, learnt, allow_unused=True)
            for index, slope in enumerate(slopes):  # parameters come first
                if slope is not None:
                    gradient[index] += slope.float().cpu().numpy()
        return Tensors(dict(zip(model.tensors.names, gradient, strict=True)))

    def holdout_examples(self, task: TrainingTask, _model: ModelBlob) -> int:
        """Return the number of held-out examples on which `evaluate` measures a model."""
        self._read(task)
        return len(self._held_out())

    def module(self, task: TrainingTask, model: ModelBlob) -> Any:
        """Return a CPU copy of the module with `model`'s weights and its adapters merged, in eval mode."""
        module = self._prepared(task, model)
        self._load(module, model)
        return in_evaluation(with_merged_adapters(copy.deepcopy(module.net).to("cpu")))

    def module_without_data(self) -> Callable[[TrainingTask, ModelBlob], Any]:
        """Return a function like `module`, which does not keep the data in memory."""
        return partial(_copy_with_weights, self._own, self._allow)

    def leave_last_model(self, task: TrainingTask, last: Callable[[], ModelBlob]) -> None:
        """Give the user's module the model that `last` returns, if that is a PyTorch module's."""
        if self._own is not None and task.kind == KIND:
            model = last()
            self._load(self._prepared(task, model), model)

    def close(self) -> None:
        """Drop the cached PyTorch module, to free its memory."""
        self._key, self._module = None, None

    def _load(self, module: TaskModule, model: ModelBlob) -> None:
        module.load(model)
        note_load(self._own)

    def _to_train_on(self, data: Any) -> TorchData:
        return TorchData(data, self._workers)

    def _to_score_on(self, data: Any) -> TorchData:
        """Wrap the held-out data as `TorchData`, rejecting sample weights."""
        held_out = TorchData(data, self._workers)
        if held_out.weights is not None:
            raise DataError("a holdout cannot have weights", code="FL-DATA-WEIGHTS")
        return held_out

    def _prepared(self, task: TrainingTask, model: ModelBlob) -> TaskModule:
        """Return the task's PyTorch module on the device, building it and checking it on first use."""
        if self._module is not None and self._key == (task.architecture, model.layout):
            return self._module
        require_kind(task, KIND)
        if task.loss not in LOSSES and (task.loss != OWN or self._loss is None):
            raise ModelError(
                "in this task each trainer computes its own loss"
                if task.loss == OWN
                else f"the loss {task.loss!r} is unknown",
                code="FL-MODEL-OPTION",
                remedy="Give it to the trainer: TorchTrainer(…, loss=…) takes a function of the module and a batch.",
            )
        recipe = Recipe.from_text(task.architecture)
        module = TaskModule(build_module(recipe, self._allow) if self._own is None else self._own, recipe)
        module.require(recipe, model.layout)
        module.net.to(self._device)
        self._key, self._module = (task.architecture, model.layout), module
        return module

    def _train_in_rank(self, task: TrainingTask, model: ModelBlob, seed: int) -> TaskModule:
        """Train the task's module from these weights, and return it."""
        self._read(task)
        module = self._prepared(task, model)
        self._load(module, model)
        with seeded(self._seed_of_rank(seed), task.seed_key), _reporting_out_of_memory():
            if task.privacy is not None:
                train_module_dp_sgd(task, module, self._data, self._device)
            elif self._fit is None:
                self._run_built_in_loop(task, module, seed)
            else:
                self._run_own_loop(task, module, seed)
        return module

    def _run_built_in_loop(self, task: TrainingTask, module: TaskModule, seed: int) -> None:
        """Train the module in place for the task's epochs, with gradient accumulation and across all ranks."""
        module.train()
        learnt = [part for _, part in module.parts() if part.requires_grad]
        optimizer = make_optimizer(task.optimizer, float(task.learning_rate), learnt, task.settings)
        penalty = Penalty(task, [part for _, part in module.parts()])
        batches = list(unless_interrupted(task.batches(partial(self._data.shuffled, self._batch_size(task), seed))))
        own = batches if self._ranks is None else [batch[self._ranks.rank :: self._ranks.size] for batch in batches]
        # Micro-batches are read one at a time, to save memory. Each has at least two examples, because batch
        # normalisation cannot train on one.
        parts = [
            np.array_split(batch, max(1, min(self._accumulate, len(batch) // 2))) if len(batch) else []
            for batch in unless_interrupted(own)
        ]
        read = self._data.batches([part for split in parts for part in split])
        for batch, split in zip(batches, parts, strict=True):
            optimizer.zero_grad()
            for part in unless_interrupted(split):
                weights = None if self._data.weights is None else self._data.weights[part]
                loss, _, _ = self._forward(task, module, to_device(next(read), self._device), weights, is_training=True)
                (loss * (len(part) / len(batch))).backward()
            if self._ranks is not None:
                self._ranks.add_gradients(learnt)
            if task.algorithm is not None:
                penalty().backward()
            optimizer.step()

    def _batch_size(self, task: TrainingTask) -> int:
        """Return the batch size of the built-in loop. Under `torchrun`, a loader's size is that of one rank."""
        own = getattr(getattr(self._given, "batch_sampler", None), "batch_size", None)
        if own is None or own == 1:  # A loader that names no size has 1.
            return task.batch_size
        return task.batch_size_for(own * (self._ranks.size if self._ranks else 1))

    def _run_own_loop(self, task: TrainingTask, module: TaskModule, seed: int) -> None:
        """Train with the user's `fit` instead of the built-in loop."""
        assert self._fit is not None
        learnt = {name for name, part in module.net.named_parameters() if part.requires_grad}
        module.train()
        penalty, site = Penalty(task, [part for _, part in module.parts()]), self.site
        own: dict[str, Any] = {} if site is None else {"organisation": site.name}
        metrics = None if site is None or task.is_alone else site.metrics  # A model for comparison has no rounds.
        if metrics is not None:
            own["log"] = partial(metrics.log, task.round)
        if site is not None and not task.is_alone:
            own["updates"] = site.updates_in(task.round - 1)
        committed = [part for name, part in module.parts() if name in learnt]
        data = self._data.in_form_of(self._given)
        job, read = track_reads(Job.of(task, seed, self._device, len(self._data), penalty=penalty, data=data, **own))
        calling = nullcontext() if site is None else site.calling("fit")
        moved: list[str] = []
        with (
            _keeping_unsent_weights(module, moved.append),
            self._idle_fit.counting_steps(self._start.note_step),
            self._start.around_fit(committed, task.round, str(self.own_code_of), metrics),
            self._constant_seed.around_fit(seed),
            calling,
        ):
            self._fit(module.called, job, penalty)
        self._frozen_statistics.note(moved, task.round, str(self.own_code_of), metrics)
        penalty.require_used()
        if misuse := penalty.misuse(len(self._data)):
            raise misuse
        warn_of_ignored_steps(job, read)
        if self._is_share and "data" not in read:
            self._is_share = False
            warn_of_unread_share()
        module.net.to(self._device)
        for name, part in module.net.named_parameters():
            part.requires_grad_(name in learnt)

    def _check_weights_and_sampler(self, task: TrainingTask) -> None:
        """Raise DataError for sample weights, class weights or a `DataLoader` sampler that training cannot use."""
        has_weights = self._data.weights is not None or self._class_weight is not None
        if has_weights and (self._fit is not None or task.loss == OWN or task.privacy is not None):
            raise DataError(
                "weights of examples or classes count only with the built-in loop and loss, and without noise",
                code="FL-DATA-WEIGHTS",
                remedy="Leave out the weights, or apply them in your own `fit` or `loss`.",
            )
        if self._data.has_repeats and self._fit is None:
            raise DataError(
                "the DataLoader's sampler repeats examples in a way that the built-in loop cannot imitate",
                code="FL-DATA-TYPE",
                remedy="Use a WeightedRandomSampler or a Subset, or train with your own `fit`.",
            )

    def _warn_of_idle_weights(self, task: TrainingTask, module: TaskModule) -> None:
        """Warn of trainable weights that get no gradient from the built-in loss, such as those of a second head."""
        module.train()
        (batch,) = self._data.batches([np.arange(min(2, len(self._data)))])
        learnt = [(name, part) for name, part in module.parts() if part.requires_grad]
        with seeded(0), suppress(DataError):  # A normalisation cannot train on a single example.
            loss, _, _ = self._forward(task, module, to_device(batch, self._device))
            slopes = torch.autograd.grad(loss, [part for _, part in learnt], allow_unused=True)
            if idle := [name for (name, _), slope in zip(learnt, slopes, strict=True) if slope is None]:
                warn(
                    _log,
                    "FL-WARN-NOT-TRAINED",
                    "these weights did not affect the loss of two examples, and may never be trained: %s. The "
                    "built-in loss uses only the module's first output; a task with the loss `own` can use all",
                    ", ".join(idle[:6]) + (f" and {len(idle) - 6} more" if len(idle) > 6 else ""),
                )

    def _weights(self, labels: Any, weights: Array | None) -> Any:
        """Return each example's weight in a batch's loss, sample weight times class weight; None if neither is set."""
        if self._class_weight is not None:
            if labels.numel() > len(labels) and not labels.is_floating_point():
                message, remedy = "class_weight needs one class for each example", "Weight them in your own `loss`."
                raise DataError(message, code="FL-DATA-WEIGHTS", remedy=remedy)
            weights = (1 if weights is None else weights) * class_weights(labels.cpu().numpy(), self._class_weight)
        return None if weights is None else torch.tensor(weights, dtype=torch.float32, device=self._device)

    def _forward(
        self,
        task: TrainingTask,
        module: TaskModule,
        batch: Any,
        weights: Array | None = None,
        is_training: bool = False,
    ) -> tuple[Any, Any, Any]:
        """Run the module on a batch; return (mean loss, outputs, labels), the last two None with a custom loss."""
        if task.loss == OWN:
            assert self._loss is not None
            with self._autocast_context():
                return self._loss(module.called, batch), None, None
        features, labels = features_and_labels(batch)
        try:
            with self._autocast_context():
                outputs = module.outputs(features).float()
        except torch.OutOfMemoryError:
            raise
        except (RuntimeError, ValueError, TypeError, IndexError) as error:
            message = f"the model does not take {_describe_features(features)}: {str(error).splitlines()[0]}"
            raise DataError(message, code="FL-DATA-SHAPE") from error
        return (
            LOSSES[task.loss](outputs, labels, self._weights(labels, weights) if is_training else None),
            outputs,
            labels,
        )

    def _over_holdout(self, task: TrainingTask, model: ModelBlob) -> Iterator[tuple[Any, Any, Any, float]]:
        """Yield (mean loss, outputs, labels, fraction of the held-out examples) for each held-out batch."""
        self._read(task)
        held_out, module = self._held_out(), self._prepared(task, model)
        self._load(module, model)
        module.net.eval()
        # Gradients take as much memory as in training. Without them, four times as many examples fit.
        trained = min(task.batch_size, self._batch_size(task))
        size = -(-trained // self._accumulate) * (1 if torch.is_grad_enabled() else 4)
        chosen = held_out.in_order(size)
        with _reporting_out_of_memory():
            for numbers, batch in zip(unless_interrupted(chosen), held_out.batches(chosen), strict=True):
                yield *self._forward(task, module, to_device(batch, self._device)), len(numbers) / len(held_out)

    def _holdout_loss_and_predictions(self, task: TrainingTask, model: ModelBlob) -> tuple[float, Array, Array]:
        """Return the mean held-out loss, the predictions `[n, …, classes]` and the labels.

        If the task uses a custom loss, the predictions and labels are empty.
        """
        total, answers, labels = 0.0, [np.zeros((0, 1), np.float32)], [np.zeros((0, 1), np.float32)]
        with torch.no_grad():
            for loss, outputs, given, share in self._over_holdout(task, model):
                total += float(loss) * share
                if outputs is not None:
                    answers.append(_classes_last(outputs.cpu().numpy()))
                    labels.append(_labels_like(outputs, given.cpu().numpy(), task.loss))
        if len(answers) == 1:
            return total, answers[0], labels[0]
        predictions, true = np.concatenate(answers[1:]), np.concatenate(labels[1:])
        if task.loss.startswith("sparse_") and (true == IGNORED).any():
            counted = true.reshape(predictions.shape[:-1]) != IGNORED
            return total, predictions[counted], true.reshape(counted.shape)[counted]
        return total, predictions, true

    def _autocast_context(self) -> AbstractContextManager[Any]:
        """Return a context that computes in bfloat16 if `autocast` was chosen, and otherwise does nothing."""
        if self._autocast is None:
            return nullcontext()
        context: AbstractContextManager[Any] = torch.autocast(self._device.type, torch.bfloat16)
        return context


@contextmanager
def _keeping_unsent_weights(module: TaskModule, on_moved: Callable[[str], None]) -> Iterator[None]:
    """Raise TrainerError if the block changes a floating-point tensor that updates omit. Counters are only reset."""

    def unsent() -> dict[str, Part]:
        sent = {id(tensor) for _, tensor in module.parts()}
        return {
            name: Part(name, tensor, Role.FROZEN)
            for name, tensor in module.net.state_dict(keep_vars=True).items()
            if torch.is_tensor(tensor) and tensor.is_floating_point() and id(tensor) not in sent
        }

    watches = {name: watch_tensor(module.net, part, on_moved) for name, part in unsent().items()}
    try:
        with frozen_in_evaluation(module.net, watches):
            yield
    finally:
        changed = [part for name, part in unsent().items() if name in watches and watches[name](part)]
    if changed:
        raise TrainerError(
            f"`fit` has changed {names_of(changed)}, which the task does not send, so the change would be lost",
            remedy="To train it together, the creator adds it to `trained` in a new task, or creates one from "
            "`weights_of(module, send=[…])`. Otherwise leave it unchanged, and build your module again. Nothing was "
            "sent.",
        )


@contextmanager
def _reporting_out_of_memory() -> Iterator[None]:
    try:
        yield
    except torch.OutOfMemoryError as error:
        raise TrainingError(
            f"the device is out of memory: {str(error).splitlines()[0]}",
            code="FL-TRAIN-MEMORY",
            remedy="Give the trainer a larger `accumulate`, which divides each batch in training and in scoring.",
        ) from error


def _copy_with_weights(own: Any, allow: Collection[str], task: TrainingTask, model: ModelBlob) -> Any:
    """Return a CPU copy of the user's module, or else a new one from the task's factory, with `model`'s weights."""
    net = build_module(Recipe.from_text(task.architecture), allow) if own is None else copy.deepcopy(own).to("cpu")
    return module_of(task.architecture, model, net)


def _device(given: Any) -> Any:
    """Return the `torch.device` to train on: the one given, or else a GPU if there is one, or else the CPU.

    Under `torchrun`, the default GPU is the one with this process's local rank.
    """
    if given is None and (accelerator := getattr(torch, "accelerator", None)) and accelerator.is_available():
        kind, index = accelerator.current_accelerator().type, os.environ.get("LOCAL_RANK")
        return torch.device(kind) if index is None else torch.device(kind, int(index))
    try:
        return torch.device(given or "cpu")
    except (RuntimeError, TypeError) as error:
        raise OptionError(
            f"{given!r} is not one device",
            remedy='Name one, such as "cuda:0". For several GPUs, start the program with torchrun: '
            "see `fabric-fl docs models`.",
        ) from error


def _describe_features(features: Any) -> str:
    """Return a phrase for error messages that gives a batch's input names, number of inputs, or shape."""
    if isinstance(features, Mapping):
        return f"the inputs {', '.join(map(str, features))}"
    if isinstance(features, list | tuple):
        return f"{len(features)} inputs"
    return f"examples of the shape {list(getattr(features, 'shape', ()))[1:]}"


def _classes_last(array: Array) -> Array:
    """Move the class axis of PyTorch outputs to the end: `[n, classes, …]` becomes `[n, …, classes]`."""
    return np.moveaxis(array, 1, -1) if array.ndim > 2 else array.reshape(len(array), -1)


def _labels_like(outputs: Any, labels: Array, loss: str) -> Array:
    """Return labels as metrics need them: class indices unchanged, others in the outputs' shape, classes last."""
    return labels if loss.startswith("sparse_") else _classes_last(labels.reshape(tuple(outputs.shape)))


def _compare_classes(named: tuple[str, ...], own: tuple[str, ...], outputs: int) -> None:
    """Check that a data set's class names have the same order, and so the same label numbers, as the task's.

    torchvision numbers the class folders that it finds, so a missing folder shifts the labels. If the task names no
    classes, only warn if the number of classes differs from the model's.

    Args:
        named: The task's class names; empty if it does not name them.
        own: The data set's class names; empty if it has none.
        outputs: Number of the model's classes.

    Raises:
        DataError: The task names its classes, and the data set has others, or has them in another order.
    """
    if not own or own == named:
        return
    if not named:
        if len(own) != outputs:
            warn(
                _log,
                "FL-WARN-CLASSES",
                "the data set has %d classes (%s), and the task's model has %d. Check that each class has the same "
                "number as in the task; a data set's target_transform can renumber them",
                *(len(own), ", ".join(own), outputs),
            )
        return
    numbers = [named.index(name) for name in own if name in named]
    raise DataError(
        f"the data set's classes are {', '.join(own)}, and the task's are {', '.join(named)}",
        code="FL-DATA-CLASSES",
        remedy=f"Number them as the task does, with the data set's argument target_transform={numbers}.__getitem__."
        if len(numbers) == len(own)
        else "Call them as the task does: for an ImageFolder these are the names of its folders.",
    )


def _not_finite_error(data: TorchData, otherwise: str) -> DataError | TrainingError:
    """Return a DataError that names the first example with NaN or infinity, or a TrainingError if there is none."""
    number = data.first_non_finite()
    if number is None:
        return TrainingError(otherwise)
    return DataError(f"example {number} of the data set holds NaN or infinity", code="FL-DATA-NOT-FINITE")


def require_optimizer(name: str) -> None:
    """Refuse an optimizer that PyTorch does not have.

    Raises:
        ModelError: PyTorch has no optimizer of that name.
    """
    if name not in OPTIMIZERS:
        raise ModelError(
            f"PyTorch has no optimizer {name!r}; known are {', '.join(OPTIMIZERS)}",
            code="FL-MODEL-OPTION",
            remedy="The creator chooses one of these, or trainers use their own loops: TorchTrainer(…, fit=…).",
        )


def make_optimizer(
    name: str, learning_rate: float, parameters: Iterable[Any], settings: Iterable[tuple[str, str]] = ()
) -> Any:
    """Return a new `torch.optim.Optimizer` by its name in a task, with the task's settings."""
    require_optimizer(name)
    kind, fixed = OPTIMIZERS[name]
    options: dict[str, Any] = {**fixed, **settings_of(name, settings)}
    if "epsilon" in options:
        options["eps"] = options.pop("epsilon")
    if "beta_1" in options:
        options["betas"] = options.pop("beta_1"), options.pop("beta_2")
    return getattr(torch.optim, kind)(list(parameters), lr=learning_rate, **options)
