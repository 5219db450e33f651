"""Errors about data, models and training.

FabricFLError
└── LearningError
    ├── DataError                   the organisation's data cannot be used with this task
    │   └── SamePatientsError       the data manager has to say whether these are patients of another population
    ├── ModelError                  the task's model cannot be used here
    ├── OptionError                 a trainer was given an option that it cannot use
    ├── TrainerError                a method of the trainer returned what cannot be used
    ├── TrainingError               training gave nothing that could be sent
    └── LearningUnavailableError    TensorFlow Federated does not run here
"""

from __future__ import annotations

from fabric_fl.errors import FabricFLError

_REMEDIES = {
    "FL-DATA-SHAPE": (
        "Prepare the data in the shape that the model expects: `fabric-fl task show TASK --all` has its architecture."
    ),
    "FL-DATA-TYPE": "Convert the data to numbers: float32 features, and labels as the loss takes them.",
    "FL-DATA-NOT-FINITE": "Remove or fill in the missing and infinite values before training.",
    "FL-DATA-EMPTY": "Give at least one example.",
    "FL-DATA-TOO-MANY": "Take part with a sample of the data, or in a task with a higher max_examples.",
    "FL-DATA-COPIES": "In a task with noise, pass each record once. The task's `epochs` repeat the data.",
    "FL-DATA-DECIMALS": "Nothing could be learnt from such a column, so ask the creator for a task with that schema. "
    "If the rounding is intended, round the column in your table.",
    "FL-DATA-LABELS": "Number the classes from 0, as the model's output counts them.",
    "FL-DATA-WEIGHTS": "Give each training example a weight of 0 or more. The holdout cannot have weights.",
    "FL-DATA-HOLDOUT": "Give the trainer a holdout: examples that it does not train on.",
    "FL-MODEL-UNSAFE": "Do not take part in this task, and send this message to its creator.",
    "FL-MODEL-SHAPE": "Tell the task's creator: its model's weights do not match the architecture.",
    "FL-MODEL-KIND": "Use the trainer for this kind of model; `fabric-fl task show TASK --all` names the kind.",
    "FL-MODEL-OPTION": "Ask the task's creator for another choice; `fabric-fl task replace FILE` corrects a task.",
}


class LearningError(FabricFLError):
    """An organisation cannot train or evaluate a model. Nothing was sent to the other organisations."""

    code = "FL-LEARN-FAILED"

    def __init__(self, message: str, *, code: str | None = None, remedy: str | None = None) -> None:
        super().__init__(message, code=code, remedy=remedy or _REMEDIES.get(code or ""))


class DataError(LearningError):
    """The organisation's data cannot be used with this task."""

    code = "FL-DATA-INVALID"


class ModelError(LearningError):
    """The task's model cannot be used here."""

    code = "FL-MODEL-INVALID"


class TFFModelError(ModelError):
    """An object of TensorFlow Federated that neither a task nor `weights_of` takes. The remedy has the whole route."""

    code = "FL-MODEL-KIND"


class TrainerError(LearningError):
    """A method of the trainer, such as `train` or `evaluate`, returned an invalid result."""

    code = "FL-TRAINER-RESULT"
    remedy = "Correct that method and start the program again: it continues where it stopped. Nothing was sent."


class OptionError(LearningError, ValueError):
    """A trainer was given an option that it cannot use."""

    code = "FL-TRAINER-OPTION"
    remedy = "Correct that option; `fabric-fl docs models` lists them."


class TrainingError(LearningError):
    """Training produced no usable update, for example because the weights became NaN or infinite."""

    code = "FL-TRAIN-DIVERGED"
    remedy = (
        "Scale the features, and a regression's target, to about 1. Or ask the task's creator for a lower "
        "learning rate, in a new task or with `fabric-fl task replace FILE`. The round continues without this "
        "organisation."
    )


class LearningUnavailableError(LearningError):
    """A library that the model needs, such as TensorFlow Federated or PyTorch, is missing or cannot run here."""

    code = "FL-LEARN-PLATFORM"
    remedy = (
        "Use Linux x86-64 with Python 3.11 and glibc 2.31 or newer. Elsewhere, train with numpy or your own code, and "
        "export to .flmodel."
    )
