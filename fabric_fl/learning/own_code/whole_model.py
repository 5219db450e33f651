"""A committed model together with the arrays that a task does not hold, such as frozen ones, for saving it whole."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fabric_fl.aggregation import ModelBlob
from fabric_fl.aggregation.tensors import storable_name
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.accounting import names_of
from fabric_fl.learning.own_code.architecture import KIND, Architecture
from fabric_fl.learning.own_code.keras_weights import KerasWeights
from fabric_fl.learning.own_code.models import arrays_by_name, weights_in
from fabric_fl.learning.own_code.roles import Part, Role
from fabric_fl.learning.torch.runtime import torch
from fl_chaincode.records import Task

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class WholeModel:
    """An organisation's own model object, and the committed arrays in it.

    The committed values are saved as they are, also if the object has rounded them to a narrower type.

    Attributes:
        model: The object.
        parts: All of its arrays, in its library's order.
        committed: The task's name and the values of each array that the task holds, by its place in `parts`, in
            the task's order.
        is_keras: Whether the object is a Keras model.
    """

    model: Any
    parts: Sequence[Part]
    committed: Mapping[int, tuple[str, Array]]
    is_keras: bool = False

    @property
    def is_pretrained(self) -> bool:
        """Whether the object is a model of PEFT or Transformers, which are saved as folders."""
        return hasattr(self.model, "save_pretrained") and hasattr(self.model, "state_dict")

    def arrays(self) -> dict[str, Array]:
        """Return all arrays by name. A committed one has the task's name, if the object names it otherwise.

        The committed ones have the task's order, which a proof requires of an npz file. Only a Keras model keeps its
        own, because it loads its arrays by position.
        """
        self._warn_of_local_arrays()
        taken, arrays = {name for name, _ in self.committed.values()}, {}
        moved = {} if self.is_keras else dict(zip(sorted(self.committed), self.committed, strict=True))
        for place in (moved.get(slot, slot) for slot in range(len(self.parts))):
            part = self.parts[place]
            own = part.plain_name
            if place in self.committed:
                name, values = self.committed[place]
                arrays[own if storable_name(own) == name else name] = values
            elif part.role not in (Role.METRIC, Role.VOCABULARY):
                is_free = storable_name(own) not in taken and own not in arrays  # Keras repeats and renumbers names.
                arrays[own if is_free else f"{place}/{own}"] = as_array(part.value)
        return arrays

    def save_pretrained(self, folder: Path) -> None:
        """Write the folder that `from_pretrained` of PEFT or Transformers loads."""
        self._warn_of_local_arrays()
        exact = {id(self.parts[place].value): torch.from_numpy(array) for place, (_, array) in self.committed.items()}
        state = self.model.state_dict(keep_vars=True)
        self.model.save_pretrained(
            str(folder), state_dict={name: exact.get(id(tensor), tensor) for name, tensor in state.items()}
        )

    def save_keras(self, path: Path) -> None:
        """Write the file that Keras's `load_model` reads."""
        self._warn_of_local_arrays()
        self.model.save(str(path))

    def _warn_of_local_arrays(self) -> None:
        if local := [part for part in self.parts if part.role is Role.LOCAL]:
            logger.warning(
                "The saved model includes your organisation's local arrays (%s), which no other member has seen. "
                "`fabric-fl models export TASK --out FILE` writes only the committed ones.",
                names_of(local),
            )


def whole_model(task: Task, model: ModelBlob, build: Callable[[], Any]) -> WholeModel:
    """Return a committed model inside the object that `build` returns, or only its arrays if there is no such object.

    There is none for an organisation that has not passed its own model, and may not import the task's factory.
    """
    committed = arrays_by_name(task, model)
    try:
        weights = weights_in(build())
        if task.model.kind == KIND:
            architecture = Architecture.from_text(task.model.architecture)
            weights.choose_roles(architecture.chosen)
            weights.arrange(model.layout, architecture)
            places = dict(zip(weights.sent_places, committed.items(), strict=True))
        else:  # A task that describes its module uses the module's names, but its adapters are merged.
            known = {storable_name(part.name): place for place, part in enumerate(weights.parts)}
            places = {known[name]: (name, array) for name, array in committed.items() if name in known}
    except ModelError:
        parts = [Part(name, array, Role.TRAINED) for name, array in committed.items()]
        return WholeModel(committed, parts, dict(enumerate(committed.items())))
    return WholeModel(weights.model, weights.parts, places, isinstance(weights, KerasWeights))
