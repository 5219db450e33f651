"""A committed model together with the arrays that a task does not hold, such as frozen ones, for saving it whole."""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from fabric_fl.aggregation import ModelBlob
from fabric_fl.aggregation.tensors import storable_name
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.accounting import names_of
from fabric_fl.learning.own_code.architecture import KIND, Architecture
from fabric_fl.learning.own_code.copies import warn_if_saved_wrongly
from fabric_fl.learning.own_code.keras_weights import KerasWeights
from fabric_fl.learning.own_code.listing import Listed, Listing, list_arrays, listing_of, with_names_of
from fabric_fl.learning.own_code.models import arrays_by_name, weights_in
from fabric_fl.learning.own_code.roles import Part, Role, first_places
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.notices import warn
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
        known: The task's listing of the creator's arrays, if it has one.
    """

    model: Any
    parts: Sequence[Part]
    committed: Mapping[int, tuple[str, Array]]
    is_keras: bool = False
    known: Listing = ()

    @property
    def is_pretrained(self) -> bool:
        """Whether the object is a model of PEFT or Transformers, which are saved as folders."""
        return hasattr(self.model, "save_pretrained") and hasattr(self.model, "state_dict")

    @property
    def listing(self) -> Listing:
        """The listing of this object's arrays, for the proof of a task that has none."""
        return listing_of(self._listed.values())

    def arrays(self) -> dict[str, Array]:
        """Return all arrays by name. They have the task's names, if the object names them otherwise.

        They also have the task's order, which a proof requires of an npz file. Only a Keras model keeps its own,
        because it loads its arrays by position.
        """
        self._warn_of_local_arrays()
        first, arrays = first_places(self.parts), {}
        for place in sorted(self._listed) if self.is_keras else self._listed:
            part = self.parts[place]
            committed = self.committed.get(first[id(part.value)] if part.role is Role.TIED else place)
            arrays[self._listed[place].name] = as_array(part.value) if committed is None else committed[1]
        return arrays

    def save_pretrained(self, folder: Path) -> None:
        """Write the folder that `from_pretrained` of PEFT or Transformers loads."""
        self._warn_of_local_arrays()
        exact = {id(self.parts[place].value): torch.from_numpy(array) for place, (_, array) in self.committed.items()}
        state = self.model.state_dict(keep_vars=True)
        # Transformers would omit weights that it can compute again, and the task's digest covers all frozen ones.
        omitted, self.model._keys_to_ignore_on_save = getattr(self.model, "_keys_to_ignore_on_save", None), None
        # Transformers 5 would give the arrays their older names, which the proof does not know.
        can_rename = "save_original_format" in inspect.signature(self.model.save_pretrained).parameters
        options = {"save_original_format": False} if can_rename else {}
        try:
            self.model.save_pretrained(
                str(folder),
                state_dict={name: exact.get(id(tensor), tensor) for name, tensor in state.items()},
                **options,
            )
        finally:
            self.model._keys_to_ignore_on_save = omitted

    def save_keras(self, path: Path) -> None:
        """Write the file that Keras's `load_model` reads."""
        self._warn_of_local_arrays()
        warn_if_saved_wrongly(self.model)
        self.model.save(str(path))

    @cached_property
    def _listed(self) -> dict[int, Listed]:
        sent = {place: name for place, (name, _) in self.committed.items()}
        return with_names_of(self.known, list_arrays(self.parts, sent), list(sent.values()))

    def _warn_of_local_arrays(self) -> None:
        if local := [part for part in self.parts if part.role is Role.LOCAL]:
            warn(
                logger,
                "FL-WARN-LOCAL-ARRAYS",
                "The saved model includes your organisation's local arrays (%s), which no other member has seen. "
                "`fabric-fl models export TASK --out FILE` writes only the committed ones.",
                names_of(local),
            )


def whole_model(task: Task, model: ModelBlob, build: Callable[[], Any]) -> WholeModel:
    """Return a committed model inside the object that `build` returns, or only its arrays if there is no such object.

    There is none for an organisation that has not passed its own model, and may not import the task's factory.
    """
    committed = arrays_by_name(task, model)
    listing: Listing = ()
    try:
        weights = weights_in(build())
        if task.model.kind == KIND:
            architecture = Architecture.from_text(task.model.architecture)
            weights.choose_roles(architecture.chosen)
            weights.arrange(model.layout, architecture)
            places, listing = dict(zip(weights.sent_places, committed.items(), strict=True)), architecture.listing
        else:  # A task that describes its module uses the module's names, but its adapters are merged.
            known = {storable_name(part.name): place for place, part in enumerate(weights.parts)}
            places = {known[name]: (name, array) for name, array in committed.items() if name in known}
    except ModelError:
        parts = [Part(name, array, Role.TRAINED) for name, array in committed.items()]
        return WholeModel(committed, parts, dict(enumerate(committed.items())))
    return WholeModel(weights.model, weights.parts, places, isinstance(weights, KerasWeights), listing)
