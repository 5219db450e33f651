"""Registry of model kinds, through which trainers, analyses and other packages plug into the core.

A task names the kind of its model, and everything that depends on the kind asks here: reading a task file, joining,
training, aggregating, predicting and exporting. An entry names its code as ``module:name``, which is imported when it
is needed. An analysis is listed by its class, here or by the entry point `fabric_fl.kinds` of another package, and
`analyses.jobs.kinds` derives its `Kind` from that class.

A task's creator may name a kind that is not listed. Its task file then names the files of its model, and every
organisation takes part from a program, with a trainer that knows the kind.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping, MutableMapping
from contextlib import suppress
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fabric_fl.learning.errors import LearningUnavailableError, ModelError
from fabric_fl.plugins import AddedKindError, load_plugin, require_package

if TYPE_CHECKING:
    from fabric_fl.learning.trainer import Trainer
    from fl_chaincode.records import Round, Task

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class Export:
    """An export format for models.

    Attributes:
        write: Called as `write(place, task, number, model, state)`; returns the path of what it has written.
        suffix: File name extension; "" if a folder is written.
        state: Whether `write` needs the server optimizer's state. Otherwise it is not fetched, and `write` gets None.
        code: Whether `write` imports code that the task names, which the user has to allow.
    """

    write: str
    suffix: str = ""
    state: bool = False
    code: bool = False


@dataclass(frozen=True)
class Kind:
    """The registry entry of a kind of model, such as `keras`: its properties, and the code that implements it.

    Code is named by its import path, ``module:name``; "" means that the kind has no such code.

    Attributes:
        trainers: Trainer classes, called as `trainer(data, holdout, reading=…)`. The first whose library is installed
            is used.
        own_code: Called as `own_code(task, site, data, holdout, options)` with the arguments of `train`; returns the
            trainer that calls the organisation's own code. Empty if the task describes the training.
        adapter: Called as `adapter(trainer, private)` with the organisation's trainer and its private folder; returns
            the trainer to use instead. Empty if the organisation's trainer is used directly.
        describe: Called with a `ModelRequest`; returns the `ModelDescription`. Empty if task files name model files.
        architecture: Called as `architecture(text)` with the file that a task file names; returns the text for the
            ledger, or rejects one that no trainer would build. Empty if any text is accepted.
        fields: The fields under `model` in a task file besides `kind`, each with a line of help.
        task: Fields of a task that the kind fixes, so that task files omit them.
        everybody: Whether all trainers take part in each round.
        holds_out: Whether records are held out for scoring. Otherwise all records are used for training.
        metrics: Whether its trainers compute the metrics of `metrics.py`.
        optimizers: Names of the optimizers that its trainers support. Empty if custom loops may support others.
        losses: Names of the losses that a task file may choose. Empty if any is accepted.
        continues: Whether another task may continue from its newest model.
        outputs: Called as `outputs(task, model, terms, table)`; returns the predictions for the table's records, as
            arrays `[n]` by name. Empty if the model makes no predictions for single records.
        needs: Called as `needs(task)`; returns the columns in which a record must have a value for a prediction. Empty
            if the schema decides that.
        reads: Called as `reads(task)`; returns the columns that the model reads for a prediction. Empty if it reads
            all.
        keras: Called as `keras(model_spec, model)`; returns an equivalent `tf.keras.Model`.
        exports: Export formats by name.
        results: Called as `results(task, model)`; returns the tables that `fabric-fl results` shows.
        module: Called as `module(task, model)` with the task's record; returns the model in its own library.
        arrays: Called as `arrays(task, model, x)`; returns the model's outputs for an array of features.
        counts: Version of the rule that protects the counts of records which organisations send before a task: 1
            reports small counts as 0, and 2 rounds randomly to multiples of three.
        role: Called as `role(job, masked_role)`; returns the `CustomRole` that acts in place of the trainer's role.
        pieces: Called as `pieces(task, round)`; returns further inputs for aggregation and replay: by organisation, the
            size of each secret share in its update.
        is_planned: Called as `is_planned(task, options, spec)` before an organisation joins a task; returns whether the
            task's model has the options in its analysis plan. Without it, only the kinds are compared.
        follow_up: Called as `follow_up(organisation, task, options)` when a task with an analysis plan has ended; takes
            part in the further tasks of that plan.
        review: Called as `review(model, spec, place)` before a task is created; yields notes for its creator.
        options: Called as `options(kind, fields, spec)`; raises `KindOptionError` if the fields do not fit the schema.
        again: Called as `again(task, trainers)`; returns the `ModelDescription` of the same analysis for new records.
        analysis: Called as `analysis(kind, architecture, spec)`; returns the `Analysis` that describes a task, or None.
        replay: Called as `replay(task, before, after)` in an audit; returns why a round's model cannot follow from the
            one before it, or "".
    """

    trainers: tuple[str, ...] = ()
    adapter: str = ""
    describe: str = ""
    architecture: str = ""
    fields: Mapping[str, str] = field(default_factory=dict)
    task: Mapping[str, Any] = field(default_factory=dict)
    everybody: bool = False
    holds_out: bool = True
    metrics: bool = False
    optimizers: str = ""
    losses: str = ""
    continues: bool = True
    outputs: str = ""
    needs: str = ""
    reads: str = ""
    keras: str = ""
    exports: Mapping[str, Export] = field(default_factory=dict)
    results: str = ""
    counts: int = 1
    module: str = ""
    arrays: str = ""
    role: str = ""
    pieces: str = ""
    is_planned: str = ""
    follow_up: str = "fabric_fl.analyses.jobs.curves:take_part_in_curves"
    review: str = ""
    options: str = ""
    again: str = ""
    analysis: str = ""
    replay: str = ""
    own_code: str = ""

    @property
    def is_analysis(self) -> bool:
        """Whether the result is a table of statistics, with no held-out records to measure a loss on."""
        return bool(self.results) and not self.holds_out

    answers = is_analysis  # Released programs use this name.

    def fixed(self, trainers: int) -> dict[str, Any]:
        """Return the fields of a task specification that this kind of model dictates, and the creator cannot choose.

        If the kind needs every organisation in each round, the result sets `k` (trainers selected per round) and
        `min_updates` to `trainers`, the number of trainers.
        """
        return {**({"k": trainers, "min_updates": trainers} if self.everybody else {}), **self.task}


SUMS: Mapping[str, Any] = {
    "training": {"optimizer": "sgd", "learning_rate": "1", "epochs": 1, "batch_size": 1},
    "server": {"step": "fedavg", "learning_rate": "1"},
    "max_examples": 1,
    "aggregation": {"rule": "none"},
}
"""Fixed fields of a task that only sums: all updates have equal weight, and the next model is their mean."""

_HIDDEN = {"hidden": "the number of hidden units, or 0 for none; by default 16, and 0 with `privacy`"}
_KERAS = Export("fabric_fl.learning.models.export:save_keras", ".keras")
FILE_EXPORT = {"file": Export("fabric_fl.learning.models.model_file:save_model", ".flmodel")}
"""The export for `SavedModel.load`, offered by every kind that predicts for single records."""

MASKED_SUMS: Mapping[str, Any] = {
    **SUMS,
    "quantisation": {"f": 13, "bound": 1 << 30},  # so that digits are exact, see analyses/encoding.py
    "masking": {"groups": 1},
    "scoring": {"rule": "none"},
}
"""Fixed fields of a task that sums exact totals. It is always masked, because totals reveal more than weights do."""

XGBOOST_EXPORT = {"xgboost": Export("fabric_fl.analyses.jobs.model_kind:save_xgboost", ".json")}

STUDIES: Mapping[str, str] = {
    "linear": "fabric_fl.analyses.kinds.regressions:Linear",
    "logistic": "fabric_fl.analyses.kinds.regressions:Logistic",
    "poisson": "fabric_fl.analyses.kinds.regressions:Poisson",
    "cox": "fabric_fl.analyses.kinds.regressions:Cox",
    "survival": "fabric_fl.analyses.kinds.survival:Survival",
    "summary": "fabric_fl.analyses.kinds.summary:Summary",
    "trees": "fabric_fl.analyses.kinds.trees:BoostedTrees",
}
"""The `Analysis` of each kind that adds up totals over each organisation's own records."""

LINKED: Mapping[str, str] = {
    "crossed-linear": "fabric_fl.analyses.kinds.linked:LinkedLinear",
    "crossed-logistic": "fabric_fl.analyses.kinds.linked:LinkedLogistic",
}
"""The `Analysis` of each kind whose columns come from different organisations."""

_KIND_OF_ANALYSIS = "fabric_fl.analyses.jobs.kinds:kind_of_analysis"


class _Kinds(MutableMapping[str, Kind]):
    """The registry's mapping from names to kinds of model. A statistical analysis is imported on first access."""

    def __init__(self, others: Mapping[str, Kind], analyses: Iterable[str]) -> None:
        self._known: dict[str, Kind | None] = {**others, **dict.fromkeys(analyses)}

    def __getitem__(self, name: str) -> Kind:
        known = self._known[name]
        if known is None:
            known = self._known[name] = import_object(_KIND_OF_ANALYSIS)(name)
        return known

    def __setitem__(self, name: str, kind: Kind) -> None:
        self._known[name] = kind

    def __delitem__(self, name: str) -> None:
        del self._known[name]

    def __contains__(self, name: object) -> bool:
        return name in self._known

    def __iter__(self) -> Iterator[str]:
        return iter(self._known)

    def __len__(self) -> int:
        return len(self._known)


_BUILT_IN_KINDS: Mapping[str, Kind] = {
    "keras": Kind(
        trainers=("fabric_fl.learning.tff.trainer:TFFTrainer", "fabric_fl.learning.keras.trainer:KerasTrainer"),
        describe="fabric_fl.learning.models.defaults:describe_requested",
        architecture="fabric_fl.learning.keras.convert:task_architecture",
        fields=_HIDDEN,
        metrics=True,
        optimizers="fabric_fl.learning.tff.model:OPTIMIZERS",
        losses="fabric_fl.learning.tff.model:LOSSES",
        outputs="fabric_fl.learning.models.prediction:keras_outputs",
        keras="fabric_fl.learning.models.export:network_of_keras",
        module="fabric_fl.learning.models.export:keras_module",
        arrays="fabric_fl.learning.models.prediction:keras_arrays",
        exports=FILE_EXPORT
        | {"keras": _KERAS, "tff": Export("fabric_fl.learning.models.tff_checkpoint:save_program_state", state=True)},
    ),
    "numpy-mlp": Kind(
        trainers=("fabric_fl.learning.numpy_trainer:NumpyTrainer",),
        describe="fabric_fl.learning.models.defaults:describe_requested",
        fields=_HIDDEN,
        metrics=True,
        optimizers="fabric_fl.learning.numpy_trainer:OPTIMIZERS",
        losses="fabric_fl.learning.numpy_trainer:LOSSES",
        outputs="fabric_fl.learning.models.prediction:mlp_outputs",
        keras="fabric_fl.learning.models.export:network_of_mlp",
        arrays="fabric_fl.learning.numpy_trainer:probabilities",
        exports=FILE_EXPORT | {"keras": _KERAS},
    ),
    "torch": Kind(
        trainers=("fabric_fl.learning.torch.trainer:TorchTrainer",),
        describe="fabric_fl.learning.torch.model:describe_requested",
        fields={
            "factory": "the function that builds the module, `package.module:name`; each organisation must allow it",
            "args": "the factory's arguments: numbers and words",
            "input": "the shape of one example; not needed with `data`",
            "loss": "the name of a Keras loss, such as `sparse_categorical_crossentropy_from_logits`, or `own`",
            "trained": "patterns of the names of trained parameters; by default all",
            "classes": "names of the classes, in the order of their numbers: `[normal, pneumonia]`",
            "lora": "adapters instead of whole layers: `{r: 8, target_modules: [q_proj]}`",
        },
        metrics=True,
        outputs="fabric_fl.learning.models.prediction:torch_outputs",
        module="fabric_fl.learning.torch.model:committed_module",
        arrays="fabric_fl.learning.torch.model:module_outputs",
        exports=FILE_EXPORT
        | {
            "torch": Export("fabric_fl.learning.torch.export:save_state", ".safetensors", code=True),
            "onnx": Export("fabric_fl.learning.torch.export:save_onnx", ".onnx", code=True),
        },
    ),
    "weights": Kind(
        own_code="fabric_fl.learning.own_code.factory:own_code_trainer",
        module="fabric_fl.learning.own_code.models:arrays_by_name",
        exports={"arrays": Export("fabric_fl.learning.own_code.models:save_arrays", ".safetensors")},
    ),
    "counts": Kind(
        trainers=("fabric_fl.learning.numpy_trainer:NumpyTrainer",),  # has the table, and needs no TensorFlow
        adapter="fabric_fl.tabular.counts_task:CountsTrainer",
        analysis="fabric_fl.analyses.registry:planned_analysis",
        task={
            **SUMS,
            "rounds": 1,
            "quantisation": {"f": 10, "bound": 1 << 30},  # so that one element can hold a count of 2^20 rows
            "scoring": {"rule": "none"},
            "budget": 0,
        },
        everybody=True,
        continues=False,
    ),
    "worth": Kind(
        trainers=("fabric_fl.learning.numpy_trainer:NumpyTrainer",),
        adapter="fabric_fl.tabular.benefit.task:BenefitTrainer",
        task={**MASKED_SUMS, "rounds": 1, "budget": 0},
        everybody=True,
        holds_out=False,
        continues=False,
        results="fabric_fl.tabular.benefit.task:benefit_report",
    ),
}
"""The built-in kinds that are not analyses."""

KINDS: MutableMapping[str, Kind] = _Kinds(_BUILT_IN_KINDS, STUDIES)

CROSSED: Mapping[str, Kind] = _Kinds({}, LINKED)
"""The kinds that replace `linear` and `logistic` in a linked analysis (vertical federated learning)."""

_MISSING = {
    "trainers": (
        "no trainer is known for it",
        "Take part from a program, with the trainer that the task's creator names: Participant.connect(…, "
        "trainer=…). There, me.compare and me.evaluate measure a model.",
    ),
    "outputs": (
        "it does not predict anything for single records",
        "Fetch the model: `fabric-fl models fetch TASK --out FILE` writes its weights.",
    ),
    "keras": (
        "it is not a network that Keras can build",
        "Take the weights as they are: `fabric-fl models fetch TASK --out FILE` writes them as safetensors.",
    ),
    "results": ("it has no tables of results", "`fabric-fl round list TASK` shows the metrics of its models."),
}
_OWN_CODE = (
    "each organisation trains it with its own code",
    "Take part from a program, with `me.train(task, data, model=…, fit=…)`: see `fabric-fl docs own-code`.",
)


def kind_of(name: str) -> Kind:
    """Return a kind's registry entry, or an empty `Kind` if neither the registry nor an installed package has it."""
    if name in KINDS:
        return KINDS[name]
    if name in CROSSED:
        return CROSSED[name]
    try:
        added = load_plugin(name)
    except AddedKindError as error:  # `require_kind` refuses what needs it; a page of all tasks goes on without it
        logger.warning("%s", error.message)
        return Kind()
    return (None if added is None else _added_kind(name, added.target)) or Kind()


def _added_kind(name: str, made: Any) -> Kind | None:
    """Convert the object that a plug-in package registers to a `Kind`, the registry's entry for a type of model.

    A `Kind` is returned as it is, a statistical analysis is wrapped in one, and anything else gives None.
    """
    return made if isinstance(made, Kind) else import_object(_KIND_OF_ANALYSIS)(name, made)


def require_kind(name: str, architecture: str = "") -> None:
    """Raise an error if a kind of model comes from a plugin package that is missing or unusable here.

    Args:
        name: The kind of a task's model.
        architecture: The architecture from the task's record, which names the plug-in's package.

    Raises:
        AddedKindError: The package is missing or unusable. The message names it.
    """
    if name in KINDS or name in CROSSED:
        return
    added = require_package(name, architecture)
    if added is not None and _added_kind(name, added.target) is None:
        raise AddedKindError(
            f"the package {added.package} adds the kind {name}, which is neither a Study nor a Kind",
            remedy="Tell the package's author: `fabric-fl docs own-studies` shows what the entry point must name.",
        )


def import_object(text: str) -> Any:
    """Import what ``module:name`` names."""
    module, _, name = text.partition(":")
    return getattr(import_module(module), name)


def part_of(kind: str, part: str, architecture: str = "") -> Any:
    """Import and return the function that implements a capability, such as prediction, for a kind of model.

    Args:
        kind: Name of the model's kind.
        part: The attribute of the kind's registry entry (`Kind`) that names the function, such as `outputs`.
        architecture: The architecture from the task's record, which names the plug-in's package if there is one.

    Raises:
        ModelError: The kind has no such function (FL-MODEL-KIND).
        AddedKindError: The kind comes from a plug-in package that is not installed here.
    """
    if text := getattr(kind_of(kind), part):
        return import_object(text)
    require_kind(kind, architecture)
    raise _missing_part_error(kind, part)


def require_optimizer(kind: str, optimizer: str, *, noise: bool = False) -> None:
    """Refuse, before a task is created, an optimizer with which nobody could train this kind.

    Args:
        kind: Name of the model's kind.
        optimizer: The task's name for the optimizer.
        noise: Whether the task uses DP-SGD, which supports fewer optimizers.

    Raises:
        ModelError: The choice is not supported. The message lists the supported ones (FL-MODEL-OPTION).
    """
    known = kind_of(kind)
    text = "fabric_fl.learning.privacy.dp_sgd:OPTIMIZERS" if noise and known.trainers else known.optimizers
    _require_one_of(text, optimizer, f"a model of the kind {kind}{' with noise' if noise else ''} trains with", noise)


def require_loss(kind: str, loss: str) -> None:
    """Refuse, before a task is created, a loss that no trainer of this kind computes.

    Raises:
        ModelError: The choice is not supported. The message lists the supported ones (FL-MODEL-OPTION).
    """
    _require_one_of(kind_of(kind).losses, loss, f"a model of the kind {kind} has the loss")


def _require_one_of(text: str, name: str, begins: str, everywhere: bool = False) -> None:
    """Raise ModelError if the optimizer or loss `name` is not one that a kind of model supports.

    `text` is the import path (`module:attribute`) of the supported names; if it is empty, any name passes. The message
    starts with `begins`. Unless `everywhere` is set, it suggests other kinds of model that support the name.
    """
    known: tuple[str, ...] = import_object(text) if text else (name,)
    if name in known:
        return
    trained = () if everywhere else (other for other in KINDS if other not in STUDIES)
    tables = {other: (KINDS[other].optimizers, KINDS[other].losses) for other in trained}
    others = [other for other, lists in tables.items() if any(name in import_object(own) for own in lists if own)]
    raise ModelError(
        f"{begins} {' or '.join(known)}, not {name}",
        code="FL-MODEL-OPTION",
        remedy=f"Choose {'one of these' if len(known) > 1 else known[0]}"
        + (f", or the kind {' or '.join(others)}, which knows {name}." if others else "."),
    )


def require_trainer(name: str) -> Kind:
    """Return the registry entry of a kind that has a built-in trainer.

    Raises:
        ModelError: No trainer is known (FL-MODEL-KIND).
    """
    known = kind_of(name)
    if not known.trainers:
        raise _missing_part_error(name, "trainers")
    return known


def make_trainer(kind: str, data: Any, holdout: Any = None, **options: Any) -> Trainer:
    """Make the trainer for a kind of models from an organisation's data.

    Args:
        kind: Name of the model's kind.
        data: Training data, in a form that the trainer accepts.
        holdout: Held-out data; ignored if the kind trains on all records.
        options: Further keyword arguments of the trainer, such as `reading`.

    Raises:
        DataError: The data are not fit to train on.
        ModelError: No trainer is known (FL-MODEL-KIND).
        LearningUnavailableError: The trainer does not run here.
    """
    known = require_trainer(kind)

    def made(text: str) -> Trainer:
        trainer: Trainer = import_object(text)(data, holdout if known.holds_out else None, **options)
        return trainer

    *preferred, last = known.trainers
    for text in preferred:
        with suppress(LearningUnavailableError):
            return made(text)
    return made(last)


def trainer_in(kind: str, trainer: Trainer, private: Path) -> Trainer:
    """Return the trainer to use for a kind of model: `trainer` itself, or the wrapper that the kind registers for it.

    For example, a task that only counts records wraps the trainer in an object that sends counts from the trainer's
    table instead of training.
    """
    adapter = kind_of(kind).adapter
    if not adapter:
        return trainer
    adapted: Trainer = import_object(adapter)(trainer, private)
    return adapted


def pieces_of(task: Task, round_: Round) -> Mapping[str, Mapping[str, int]]:
    """Return, by organisation, the name and length of each array of secret shares in its update for a round.

    Aggregation and audits need these to read the updates of a linked analysis (vertical federated learning). The result
    is empty for other tasks.
    """
    pieces = kind_of(task.model.kind).pieces
    return import_object(pieces)(task, round_) if pieces else {}


def export_forms() -> dict[str, Export]:
    """Return the export formats of all built-in kinds, by name."""
    listed = [*(kind.exports for kind in _BUILT_IN_KINDS.values()), XGBOOST_EXPORT]
    return {name: form for exports in listed for name, form in exports.items()}  # without loading a study


def export_of(kind: str, form: str) -> Export:
    """Return a kind's export format with the name `form`.

    Raises:
        ModelError: The kind has no such format (FL-MODEL-KIND).
    """
    exports = kind_of(kind).exports
    if form not in exports:
        known = f"`--as {'` or `--as '.join(exports)}` exports it, and " if exports else ""
        raise ModelError(
            f"the task's model is of the kind {kind!r}, which is not exported as {form}",
            code="FL-MODEL-KIND",
            remedy=f"Take it in another form: {known}`fabric-fl models fetch TASK --out FILE` writes its weights as "
            "safetensors.",
        )
    return exports[form]


def _missing_part_error(kind: str, part: str) -> ModelError:
    """Return the error for a kind of model that lacks a capability, such as a trainer or predictions."""
    what, remedy = _OWN_CODE if part == "trainers" and kind_of(kind).own_code else _MISSING[part]
    return ModelError(f"the task's model is of the kind {kind!r}: {what}", code="FL-MODEL-KIND", remedy=remedy)
