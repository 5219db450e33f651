"""Read and replace the weights of a list or dict of Keras models or PyTorch modules, such as a GAN's two."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from typing import Any

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.library_lookup import described_library_of
from fabric_fl.learning.nested_arrays.convert import leaves
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.roles import Part, Role, first_places
from fabric_fl.learning.own_code.settings import Setting
from fabric_fl.learning.own_code.signatures import Fit
from fabric_fl.learning.own_code.weights import Weights
from fabric_fl.learning.trainer import TrainingTask


def is_model_group(thing: Any) -> bool:
    """Return whether an object is a list or dict that holds only models of Keras or PyTorch."""
    members = [member for _, member in leaves(thing)] if isinstance(thing, Mapping | list | tuple) else []
    return bool(members) and all(callable(member) and described_library_of(member) for member in members)


class ModelGroup(Weights):
    """The weights of several models. An array's name begins with its model's key or index, as in `critic.bias`."""

    def __init__(self, models: Any) -> None:
        named = sorted(leaves(models), key=lambda pair: pair[0])  # The order of a dict must not matter.
        self._members = {key: library.weights(own) for key, own in named if (library := described_library_of(own))}
        self._places = [(key, place) for key, member in self._members.items() for place in range(len(member.parts))]
        self.has_stable_names = all(member.has_stable_names for member in self._members.values())
        parts = [
            part._replace(name=f"{key}.{part.name}") for key, member in self._members.items() for part in member.parts
        ]
        first = set(first_places(parts).values())  # Models may share layers.
        super().__init__(
            models, [part if at in first else part._replace(role=Role.TIED) for at, part in enumerate(parts)]
        )

    @property
    def device(self) -> Any:
        return next(member.device for member in self._members.values() if member.sent)

    def choose_roles(self, chosen: Mapping[str, Sequence[str]]) -> None:
        super().choose_roles(chosen)
        for part, (key, place) in zip(self.parts, self._places, strict=True):
            own = self._members[key].parts
            own[place] = own[place] if part.role is Role.TIED else own[place]._replace(role=part.role)
        for member in self._members.values():
            member.choose_roles({})

    def assign(self, arrays: Mapping[int, Array]) -> None:
        placed = [(*self._places[place], array) for place, array in arrays.items()]
        for key, member in self._members.items():
            member.assign({place: array for owner, place, array in placed if owner == key})
        self._refresh_tensor_references()

    def train(self, fit: Fit, job: Job, task: TrainingTask) -> None:
        """Call the user's `fit`, which must train the models in place."""
        with ExitStack() as stack:
            for number, member in enumerate(self._members.values()):
                stack.enter_context(member.training(job.seed + (number << 16), task))
            returned = fit(self.model, job)
        self._refresh_tensor_references()
        own = {id(member.model) for member in self._members.values()}
        if any(is_model_group([item]) and id(item) not in own for _, item in leaves(returned)):
            raise TrainerError(
                "`fit` has returned another model than those that it was given",
                remedy="Train the models of a list or dict in place, and return nothing. Nothing was sent.",
            )

    def watch(self, part: Part) -> Callable[[Part], bool]:
        key, place = next(at for own, at in zip(self.parts, self._places, strict=True) if own.value is part.value)
        member = self._members[key]
        has_changed = member.watch(member.parts[place])
        return lambda _part: has_changed(member.parts[place])

    def adapted(self) -> list[str]:
        return [f"{key}.{name}" for key, member in self._members.items() for name in member.adapted()]

    def class_weights(self) -> list[str]:
        return [f"{key}.{name}" for key, member in self._members.items() for name in member.class_weights()]

    def optimizer_steps(self) -> int:
        return sum(member.optimizer_steps() for member in self._members.values())

    def require_all_arrays(self) -> None:
        for member in self._members.values():
            member.require_all_arrays()

    def review(self) -> None:
        for member in self._members.values():
            member.review()

    def settings(self) -> list[Setting]:
        return [setting for member in self._members.values() for setting in member.settings()]

    def loss_settings(self) -> list[Setting]:
        return [setting for member in self._members.values() for setting in member.loss_settings()]

    def copy(self) -> Any:
        inexact = (member for member in self._members.values() if not member.is_copied_exactly())
        copied = deepcopy(self.model, {id(member.model): member.copy() for member in inexact})
        if len(first_places(ModelGroup(copied).parts)) != len(first_places(self.parts)):
            raise ValueError("the copies of its models would not share their layers")
        return copied

    def is_copied_exactly(self) -> bool:
        return all(member.is_copied_exactly() for member in self._members.values())

    def trial_outputs(self, batch: Any) -> dict[str, Array]:
        return dict(leaves({key: member.trial_outputs(batch) for key, member in self._members.items()}))

    @contextmanager
    def _restoring_values(self) -> Iterator[None]:
        with ExitStack() as restore:
            for member in self._members.values():
                restore.enter_context(member.preserved())
            yield

    def _refresh_tensor_references(self) -> None:
        values = (self._members[key].parts[place].value for key, place in self._places)
        self.parts = [part._replace(value=value) for part, value in zip(self.parts, values, strict=True)]
