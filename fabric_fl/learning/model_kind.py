"""The base class of all kinds of model. A task names its kind, and everything that depends on the kind asks it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from fabric_fl.aggregation import ModelBlob, StateBlob
    from fabric_fl.data import DataSpec, Table
    from fabric_fl.learning.datasets.convert import Array
    from fabric_fl.learning.models.description import ModelDescription, ModelRequest
    from fabric_fl.learning.own_code.site import Site
    from fabric_fl.learning.trainer import Trainer, TrainingTask
    from fl_chaincode.records import Round, Task
    from fl_chaincode.specification import ModelSpec
    from hlf.osutil.strictyaml import Field


@dataclass(frozen=True)
class Export:
    """An export format for models.

    Attributes:
        write: A function `write(place, task, number, model, state)` that returns the path of what it has written; or
            its import path, ``module:name``.
        suffix: File name extension; "" if a folder is written.
        state: Whether `write` needs the server optimizer's state. Otherwise it is not fetched, and `write` gets None.
        code: Whether `write` imports code that the task names, which the user has to allow.
        earlier: Whether `write` takes the argument `earlier`, which fetches the models of all earlier rounds one by
            one. Only `models export` passes it.
    """

    write: Callable[[Path, Task, int, ModelBlob, StateBlob | None], Path] | str
    suffix: str = ""
    state: bool = False
    code: bool = False
    earlier: bool = False


@dataclass(frozen=True)
class AnalysisHooks:
    """The functions that only statistical analyses need. Each is optional.

    Attributes:
        analysis: `(kind, architecture, terms)` returns the `Analysis` that describes a task, or None.
        options: `(kind, fields, terms)` raises `KindOptionError` if the fields do not fit the schema.
        review: `(model, terms, place)` yields notes for a task's creator, before the task is created.
        is_planned: `(task, options, terms)` returns whether a task's model has the options in its analysis plan.
            Without it, an organisation compares only the kinds before it joins.
        role: `(job, masked_role)` returns the `CustomRole` that acts in place of the trainer's role.
        pieces: `(task, round)` returns, by organisation, the size of each secret share in its update.
        replay: `(task, before, after)` returns why a round's model cannot follow from the one before it, or "".
        follow_up: `(participation, task, options)` takes part in the further tasks of a plan, when its task has ended.
            Without it, the organisation takes part in the plan's survival curves.
        again: `(task, trainers)` describes the same analysis for new records.
    """

    analysis: Callable[[str, str, DataSpec], Any] | None = None
    options: Callable[[str, Mapping[str, Any], DataSpec], object] | None = None
    review: Callable[[Mapping[str, Any], DataSpec, Field], Iterable[str]] | None = None
    is_planned: Callable[[Task, Mapping[str, Any], DataSpec], bool] | None = None
    role: Callable[[Any, Any], Any] | None = None
    pieces: Callable[[Task, Round], Mapping[str, Mapping[str, int]]] | None = None
    replay: Callable[[Task, ModelBlob, ModelBlob], str] | None = None
    follow_up: Callable[[Any, Task, Any], None] | None = None
    again: Callable[[Task, int], ModelDescription] | None = None


class ModelKind:
    """A kind of model, such as `keras`. A subclass sets the values that differ, and defines the methods that it offers.

    A method that a kind does not define is None, so callers can ask what the kind offers. Import large libraries inside
    the methods, because commands that only list tasks load the class, too.

    Attributes:
        fields: The fields under `model` in a task file besides `kind`, each with a line of help.
        task: Fields of a task that the kind fixes, so that task files omit them.
        everybody: Whether all trainers take part in each round.
        holds_out: Whether records are held out for scoring. Otherwise all records are used for training.
        metrics: Whether its trainers compute the metrics of `metrics.py`.
        continues: Whether another task may continue from its newest model.
        is_counting: Whether this is the built-in kind that sends the initial counts. No other kind may set it.
        counts: Version of the rule that protects the initial counts before a task of this kind: 1 reports small counts
            as 0, and 2 rounds randomly to multiples of three.
        exports: Export formats by name.
        hooks: The further functions of a statistical analysis.
        describe: `(request)` returns the architecture and initial weights. Without it, task files name model files.
        architecture: `(text)` returns the ledger's text for the architecture file that a task file names, or rejects
            one that no trainer would build. Without it, any text is accepted.
        optimizers: `()` returns the names of the optimizers that a task may choose. Without it, any is accepted.
        losses: `()` returns the names of the losses that a task file may choose. Without it, any is accepted.
        trainers: `()` returns trainer classes, which are called as `trainer(data, holdout, reading=…)`. The next is
            tried if one raises `LearningUnavailableError`.
        own_code: `(task, site, data, holdout, options)` returns a trainer that calls the organisation's own code, given
            the arguments of `train`.
        adapter: `(trainer, private)` returns the trainer that acts in place of the organisation's, given its private
            folder.
        outputs: `(task, model, terms, table)` returns the predictions for a table's records, as arrays `[n]` by name.
        needs: `(task)` returns the columns that must have a value for a prediction. Without it, the schema decides.
        reads: `(task)` returns the columns that a prediction reads. Without it, all are read.
        arrays: `(task, model, x)` returns the model's outputs for an array of features.
        results: `(task, model)` returns the `Report` that `fabric-fl results` shows.
        module: `(task, model)` returns the model as an object of its own library.
        keras: `(described, model)` returns an equivalent `tf.keras.Model`, given the `model` of the task's record.
    """

    fields: Mapping[str, str] = {}
    task: Mapping[str, Any] = {}
    everybody: bool = False
    holds_out: bool = True
    metrics: bool = False
    continues: bool = True
    is_counting: bool = False
    counts: int = 1
    exports: Mapping[str, Export] = {}
    hooks: AnalysisHooks = AnalysisHooks()

    describe: Callable[[ModelRequest], ModelDescription] | None = None
    architecture: Callable[[str], str] | None = None
    optimizers: Callable[[], Collection[str]] | None = None
    losses: Callable[[], Collection[str]] | None = None
    trainers: Callable[[], Iterable[Callable[..., Trainer]]] | None = None
    own_code: Callable[[Task, Site, Any, Any, Mapping[str, Any]], Trainer] | None = None
    adapter: Callable[[Trainer, Path], Trainer] | None = None
    outputs: Callable[[TrainingTask, ModelBlob, DataSpec, Table], Mapping[str, Array]] | None = None
    needs: Callable[[TrainingTask], Collection[str]] | None = None
    reads: Callable[[TrainingTask], Collection[str]] | None = None
    arrays: Callable[[TrainingTask, ModelBlob, Array], Array] | None = None
    results: Callable[[TrainingTask, ModelBlob], Any] | None = None
    module: Callable[[Task, ModelBlob], Any] | None = None
    keras: Callable[[ModelSpec, ModelBlob], Any] | None = None

    @property
    def is_analysis(self) -> bool:
        """Whether the result is a table of statistics, with no held-out records to measure a loss on."""
        return bool(self.results) and not self.holds_out

    @property
    def is_trained(self) -> bool:
        """Whether updates are steps of training, of which one can be left out, rather than totals that must add up."""
        return not ("aggregation" in self.task or self.everybody or self.is_analysis)

    def fixed(self, trainers: int) -> dict[str, Any]:
        """Return the fields of a task with this many trainers that the kind dictates, and the creator cannot choose."""
        return {**({"k": trainers, "min_updates": trainers} if self.everybody else {}), **self.task}
