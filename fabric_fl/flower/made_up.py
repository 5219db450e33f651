"""Replies with made-up values, for a strategy's trial. They have every record and metric that it asks for."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Any, TypeVar

from flwr.app import ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict

_Record = TypeVar("_Record")


class MadeUp:
    """A guess at the types of the values that a strategy reads from replies. Each is a number, unless it is a text.

    A strategy may log such a value. If it computes with one, it differs from every rule of a task.

    Args:
        is_true: Whether a value that the strategy takes as a flag is set.
        texts: The names of the values that are texts, such as a site's name.

    Attributes:
        asked: The names that the strategy has asked for.
        flags: Those of them that it has taken as flags.
    """

    def __init__(self, *, is_true: bool = True, texts: Collection[str] = ()) -> None:
        self.is_true, self._texts = is_true, texts
        self.asked: set[str] = set()
        self.flags: set[str] = set()

    def others(self, *, has_raised: bool) -> Iterator[MadeUp]:
        """Yield the guesses to try after this one has failed, with an exception or with other models."""
        if self.flags:
            yield MadeUp(is_true=False)
        if has_raised:
            yield from (MadeUp(texts=[name]) for name in sorted(self.asked))
            if len(self.asked) > 1:
                yield MadeUp(texts=self.asked)

    def reply(self, message: Message, arrays: ArrayRecord, metrics: MetricRecord, number: float) -> Message:
        """Return a reply with these arrays and metrics, in which every other metric is `number`."""
        content = _AnyRecords({"arrays": arrays, "metrics": self.filled(metrics, number)})
        content.config, content.sent = self.filled(ConfigRecord(), number), message.content
        return Message(content, reply_to=message)

    def filled(self, record: _Record, number: float) -> _Record:
        """Return one of Flower's records, which now has a value for every name."""

        def value(name: str) -> object:
            self.asked.add(name)
            made_up = _Number(number)
            made_up.name, made_up.guess = name, self
            return f"{number:.0f}" if name in self._texts else made_up

        return _with_default(record, value)


class _Number(float):
    """A made-up number, which notes when it is taken as a flag."""

    name: str
    guess: MadeUp

    def __bool__(self) -> bool:
        self.guess.flags.add(self.name)
        return self.guess.is_true

    def __reduce__(self) -> tuple[Any, ...]:
        return float, (float(self),)


class _AnyRecords(RecordDict):
    """A reply's content, with a record for every name.

    Attributes:
        config: What stands in for any ConfigRecord.
        sent: The content of the message that is answered. A reply often has its arrays under the same name.
    """

    config: ConfigRecord
    sent: RecordDict

    def __getitem__(self, name: str) -> Any:
        if name not in self:
            name = "arrays" if isinstance(self.sent.get(name), ArrayRecord) else "metrics"
        return super().__getitem__(name)

    def get(self, name: str, default: Any = None) -> Any:
        return self[name] if name in self else default

    @property
    def array_records(self) -> Any:
        return _with_default(super().array_records, lambda _: self["arrays"])

    @property
    def metric_records(self) -> Any:
        return _with_default(super().metric_records, lambda _: self["metrics"])

    @property
    def config_records(self) -> Any:
        return _with_default(super().config_records, lambda _: self.config)


class _Defaults(dict[str, Any]):
    """A dict that has a value for every name, and does not store it."""

    default: Callable[[str], object]

    def __missing__(self, name: str) -> object:
        return self.default(name)


def _with_default(record: _Record, default: Callable[[str], object]) -> _Record:
    """Give one of Flower's typed dicts a default. They keep their items in the dict `_data`."""
    vars(record)["_data"] = data = _Defaults(vars(record)["_data"])
    data.default = default
    return record
