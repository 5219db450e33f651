"""Training and evaluating on an organisation's own data.

Importing this loads neither numpy nor TensorFlow: names are loaded when they are first used.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from fabric_fl._lazy import loader
from fabric_fl.learning.errors import (
    DataError,
    LearningError,
    LearningUnavailableError,
    ModelError,
    TrainerError,
    TrainingError,
)

if TYPE_CHECKING:
    from fabric_fl.learning.allowed import allowing
    from fabric_fl.learning.crossing import NoData
    from fabric_fl.learning.keras.trainer import KerasTrainer
    from fabric_fl.learning.log_trainer import LogTrainer
    from fabric_fl.learning.model import ModelDescription
    from fabric_fl.learning.numpy_trainer import NumpyTrainer, describe_mlp
    from fabric_fl.learning.policy import decide, play
    from fabric_fl.learning.savedmodel import SavedModel
    from fabric_fl.learning.tff.model import build_keras_model, describe_keras_model
    from fabric_fl.learning.tff.trainer import TFFTrainer
    from fabric_fl.learning.torch.model import describe_torch_model
    from fabric_fl.learning.torch.trainer import TorchTrainer
    from fabric_fl.learning.trainer import (
        CountingTrainer,
        GradientTrainer,
        Trainer,
        TrainingTask,
        TrainResult,
        make_update,
        training_seed,
    )

__all__ = [
    "CountingTrainer",
    "DataError",
    "GradientTrainer",
    "KerasTrainer",
    "LearningError",
    "LearningUnavailableError",
    "LogTrainer",
    "ModelDescription",
    "ModelError",
    "NoData",
    "NumpyTrainer",
    "SavedModel",
    "TFFTrainer",
    "TorchTrainer",
    "TrainResult",
    "Trainer",
    "TrainerError",
    "TrainingError",
    "TrainingTask",
    "allowing",
    "build_keras_model",
    "decide",
    "describe_keras_model",
    "describe_mlp",
    "describe_torch_model",
    "make_update",
    "play",
    "training_seed",
]

__getattr__ = loader(
    __name__,
    {
        "CountingTrainer": "trainer",
        "GradientTrainer": "trainer",
        "KerasTrainer": "keras.trainer",
        "LogTrainer": "log_trainer",
        "ModelDescription": "model",
        "NoData": "crossing",
        "NumpyTrainer": "numpy_trainer",
        "SavedModel": "savedmodel",
        "TFFTrainer": "tff.trainer",
        "TorchTrainer": "torch.trainer",
        "TrainResult": "trainer",
        "Trainer": "trainer",
        "TrainingTask": "trainer",
        "allowing": "allowed",
        "build_keras_model": "tff.model",
        "decide": "policy",
        "describe_keras_model": "tff.model",
        "describe_mlp": "numpy_trainer",
        "describe_torch_model": "torch.model",
        "make_update": "trainer",
        "play": "policy",
        "training_seed": "trainer",
    },
)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
