"""`Updates`: the single updates of a committed round, as a user's code sees them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from fabric_fl.aggregation.tensors import Array
from fabric_fl.learning.errors import TrainerError

Changes = dict[str, Array]


class Sender(NamedTuple):
    """An organisation whose update is in a model, and the number of examples that it has stated."""

    name: str
    msp_id: str
    examples: int


class Updates(Mapping[str, Changes]):
    """The updates in one committed model, by the organisation's name. An MSP ID is accepted as a key, too.

    An update is a dict with the change of each array: the organisation's trained weights minus the model before.
    It is read each time that it is asked for, so a loop keeps only one in memory.

    Attributes:
        examples: Each organisation's number of examples, by its name.
    """

    def __init__(self, senders: Sequence[Sender], read: Callable[[str], Changes]) -> None:
        self.examples = {sender.name: sender.examples for sender in senders}
        self._msp_ids = {key: sender.msp_id for sender in senders for key in (sender.msp_id, sender.name)}
        self._read = read

    def __getitem__(self, organisation: str) -> Changes:
        return self._read(self._msp_ids[organisation])

    def __contains__(self, organisation: object) -> bool:
        return organisation in self._msp_ids

    def __iter__(self) -> Iterator[str]:
        return iter(self.examples)

    def __len__(self) -> int:
        return len(self.examples)

    def __repr__(self) -> str:
        return f"Updates({list(self)})"


def no_updates() -> Updates:
    """Return the updates of a model that no round has made."""
    return Updates((), lambda _: {})


class UpdateSource(NamedTuple):
    """The two functions that read a task's updates. Both take the number of a committed model first."""

    senders: Callable[[int], Sequence[Sender]]
    changes: Callable[[int, str], Changes]

    def of(self, number: int) -> Updates:
        """Return the updates in the model with this number."""
        return Updates(self.senders(number), partial(self.changes, number))


class RoundUpdates:
    """`job.updates`. Users copy their `job` or send it to another process, which a connection would not survive."""

    def __init__(self, source: UpdateSource | None, number: int) -> None:
        self._source, self._number = source, number

    def __call__(self) -> Updates:
        if self._source is None:
            raise TrainerError(
                "this `job` was pickled, and so cannot read updates",
                remedy="Call `job.updates()` in `fit` itself, and pass on the arrays.",
            )
        return self._source.of(self._number)

    def __deepcopy__(self, _: object) -> RoundUpdates:
        return self

    def __reduce__(self) -> tuple[type[RoundUpdates], tuple[None, int]]:
        return RoundUpdates, (None, self._number)
