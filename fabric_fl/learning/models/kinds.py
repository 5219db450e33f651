"""The kinds of model that organisations train: Keras, numpy and PyTorch networks, and weights for their own code.

The help of `fabric-fl models export` loads this module, so each method imports its library itself.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from fabric_fl.learning.model_kind import Export, ModelKind
from fabric_fl.learning.registry import FILE_EXPORT

if TYPE_CHECKING:
    from fabric_fl.aggregation import ModelBlob
    from fabric_fl.data import DataSpec, Table
    from fabric_fl.learning.datasets.convert import Array
    from fabric_fl.learning.models.description import ModelDescription, ModelRequest
    from fabric_fl.learning.own_code.site import Site
    from fabric_fl.learning.trainer import Trainer, TrainingTask
    from fl_chaincode.records import Task
    from fl_chaincode.specification import ModelSpec

_SAVE_ARRAYS = "fabric_fl.learning.own_code.models:save_arrays"
_ARRAY_EXPORTS = {"arrays": Export(_SAVE_ARRAYS, ".safetensors"), "npz": Export(_SAVE_ARRAYS, ".npz")}


class _SmallNetwork(ModelKind):
    """A kind whose task files can ask for a network with one hidden layer."""

    fields: Mapping[str, str] = {
        "hidden": "the number of hidden units, or 0 for none; by default 16, and 0 with `privacy`"
    }
    metrics = True
    exports = FILE_EXPORT | {"keras": Export("fabric_fl.learning.models.export:save_keras", ".keras")} | _ARRAY_EXPORTS

    def describe(self, request: ModelRequest) -> ModelDescription:
        from fabric_fl.learning.models.defaults import describe_requested

        return describe_requested(request)


class KerasKind(_SmallNetwork):
    """Keras models, which TensorFlow Federated trains if it is installed, and otherwise Keras 3."""

    exports = _SmallNetwork.exports | {
        "tff": Export("fabric_fl.learning.models.tff_checkpoint:save_program_state", state=True)
    }

    def architecture(self, text: str) -> str:
        from fabric_fl.learning.keras.convert import task_architecture

        return task_architecture(text)

    def optimizers(self) -> Collection[str]:
        from fabric_fl.learning.tff.model import OPTIMIZERS

        return OPTIMIZERS

    def losses(self) -> Collection[str]:
        from fabric_fl.learning.tff.model import LOSSES

        return LOSSES

    def trainers(self) -> Sequence[type[Trainer]]:
        from fabric_fl.learning.keras.trainer import KerasTrainer
        from fabric_fl.learning.tff.trainer import TFFTrainer

        return TFFTrainer, KerasTrainer

    def outputs(self, task: TrainingTask, model: ModelBlob, terms: DataSpec, table: Table) -> dict[str, Array]:
        import numpy as np

        from fabric_fl.learning.metrics import to_probabilities
        from fabric_fl.learning.models.prediction import name_outputs
        from fabric_fl.learning.tff.model import build_keras_model

        answers = np.asarray(build_keras_model(task.architecture, model)(terms.inputs(table)), np.float64)
        return name_outputs(terms, to_probabilities(task.loss, answers))

    def arrays(self, task: TrainingTask, model: ModelBlob, x: Array) -> Array:
        import numpy as np

        from fabric_fl.learning.keras.model import build_keras_3_model, has_keras_3
        from fabric_fl.learning.tff.model import build_keras_model
        from fabric_fl.learning.tff.stateful import without_state

        build = build_keras_3_model if has_keras_3() else build_keras_model
        architecture = without_state(task.architecture) or task.architecture  # Each example starts without state.
        return np.asarray(build(architecture, model).predict(x, verbose=0))

    def module(self, task: Task, model: ModelBlob) -> Any:
        from fabric_fl.learning.models.export import keras_module

        return keras_module(task, model)

    def keras(self, described: ModelSpec, model: ModelBlob) -> Any:
        from fabric_fl.learning.models.export import network_of_keras

        return network_of_keras(described, model)


class MlpKind(_SmallNetwork):
    """Multilayer perceptrons, which need only numpy."""

    def optimizers(self) -> Collection[str]:
        from fabric_fl.learning.numpy_trainer import OPTIMIZERS

        return OPTIMIZERS

    def losses(self) -> Collection[str]:
        from fabric_fl.learning.numpy_trainer import LOSSES

        return LOSSES

    def trainers(self) -> Sequence[type[Trainer]]:
        from fabric_fl.learning.numpy_trainer import NumpyTrainer

        return (NumpyTrainer,)

    def outputs(self, task: TrainingTask, model: ModelBlob, terms: DataSpec, table: Table) -> dict[str, Array]:
        from fabric_fl.learning.models.prediction import name_outputs

        return name_outputs(terms, self.arrays(task, model, terms.inputs(table)))

    def arrays(self, task: TrainingTask, model: ModelBlob, x: Array) -> Array:
        from fabric_fl.learning.numpy_trainer import probabilities

        return probabilities(task, model, x)

    def keras(self, described: ModelSpec, model: ModelBlob) -> Any:
        from fabric_fl.learning.models.export import network_of_mlp

        return network_of_mlp(described, model)


class TorchKind(ModelKind):
    """PyTorch modules. `net` is the caller's module; without it, the factory that the task names builds one."""

    fields: Mapping[str, str] = {
        "factory": "the function that builds the module, `package.module:name`; each organisation must allow it",
        "args": "the factory's arguments: numbers and words",
        "input": "the shape of one example; not needed with `data`",
        "loss": "the name of a Keras loss, such as `sparse_categorical_crossentropy_from_logits`, or `own`",
        "trained": "patterns of the names of trained parameters; by default all",
        "classes": "names of the classes, in the order of their numbers: `[normal, pneumonia]`",
        "lora": "adapters instead of whole layers: `{r: 8, target_modules: [q_proj]}`",
    }
    metrics = True
    exports = FILE_EXPORT | {
        "torch": Export("fabric_fl.learning.torch.export:save_state", ".safetensors", code=True),
        "onnx": Export("fabric_fl.learning.torch.export:save_onnx", ".onnx", code=True),
        **_ARRAY_EXPORTS,
    }

    def describe(self, request: ModelRequest) -> ModelDescription:
        from fabric_fl.learning.torch.model import describe_requested

        return describe_requested(request)

    def trainers(self) -> Sequence[type[Trainer]]:
        from fabric_fl.learning.torch.trainer import TorchTrainer

        return (TorchTrainer,)

    def outputs(self, task: TrainingTask, model: ModelBlob, terms: DataSpec, table: Table) -> dict[str, Array]:
        from fabric_fl.learning.metrics import to_probabilities
        from fabric_fl.learning.models.prediction import name_outputs

        return name_outputs(terms, to_probabilities(task.loss, self.arrays(task, model, terms.inputs(table))))

    def arrays(self, task: TrainingTask, model: ModelBlob, x: Array, net: Any = None) -> Array:
        from fabric_fl.learning.torch.model import module_outputs

        return module_outputs(task, model, x, net)

    def module(self, task: Task, model: ModelBlob, net: Any = None) -> Any:
        from fabric_fl.learning.torch.model import committed_module

        return committed_module(task, model, net)


class WeightsKind(ModelKind):
    """Named arrays, which each organisation trains with its own code."""

    exports: Mapping[str, Export] = _ARRAY_EXPORTS

    def own_code(self, task: Task, site: Site, data: Any, holdout: Any, options: Mapping[str, Any]) -> Trainer:
        from fabric_fl.learning.own_code.factory import own_code_trainer

        return own_code_trainer(task, site, data, holdout, options)

    def module(self, task: Task, model: ModelBlob) -> dict[str, Array]:
        from fabric_fl.learning.own_code.models import arrays_by_name

        return arrays_by_name(task, model)
