"""Convert between a task's models and Flower's records, and store Flower's messages without their model."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
from flwr.app import Array as FlowerArray
from flwr.app import ArrayRecord, Message, RecordDict
from flwr.common import Code, Parameters, parameters_to_ndarrays
from flwr.common.serde import message_from_proto, message_to_proto
from flwr.proto.message_pb2 import Message as MessageProto

from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.learning.datasets.convert import Array


@dataclass(frozen=True)
class ModelForm:
    """The names and types of the arrays in an app's model.

    Attributes:
        types: Each array's type, by its name and in the model's order.
        integers: The initial values of the arrays that do not hold real numbers, which a task does not average.
    """

    types: Mapping[str, str]
    integers: Mapping[str, Array]

    @classmethod
    def of(cls, arrays: Mapping[str, Array]) -> Self:
        """Return the form of a model that is given as arrays by name."""
        integers = {name: array for name, array in arrays.items() if array.dtype.kind != "f"}
        return cls({name: array.dtype.name for name, array in arrays.items()}, integers)

    def record(self, arrays: Iterable[Array]) -> ArrayRecord:
        """Return all of a model's arrays, given in its order, as Flower's record."""
        pairs = zip(self.types.items(), arrays, strict=True)
        return record_of({name: np.asarray(array, dtype) for (name, dtype), array in pairs})

    def committed(self, averaged: Iterable[Array]) -> ArrayRecord:
        """Return a committed model, which has only the arrays of real numbers, as Flower's record."""
        remaining = iter(averaged)
        return self.record(self.integers[name] if name in self.integers else next(remaining) for name in self.types)


def record_of(arrays: Mapping[str, Array]) -> ArrayRecord:
    """Return arrays by name as Flower's record."""
    return ArrayRecord({name: FlowerArray(np.asarray(array)) for name, array in arrays.items()})


def arrays_of(record: ArrayRecord) -> dict[str, Array]:
    """Return the arrays in Flower's record by name."""
    return {name: array.numpy() for name, array in record.items()}


def record_from(parameters: Parameters) -> ArrayRecord:
    """Return the model of Flower's classic API as a record, whose arrays are named by their positions.

    Raises:
        FlowerAppError: The parameters are not numpy's arrays.
    """
    try:
        return record_of({str(place): array for place, array in enumerate(parameters_to_ndarrays(parameters))})
    except (ValueError, EOFError) as error:
        raise FlowerAppError(
            "the app's `Parameters` are not numpy's arrays, which is all that a task can aggregate",
            remedy="Build them with `ndarrays_to_parameters`. For trees, see `fabric-fl docs statistics`.",
        ) from error


def parameters_of(record: ArrayRecord) -> Parameters:
    """Return a record as the model of Flower's classic API. Both share the arrays' bytes."""
    return Parameters([array.data for array in record.values() if array.data], "numpy.ndarray")


def weight_of(content: RecordDict, key: str) -> Any:
    """Return the metric by which a reply is weighted; None if it has none."""
    return next((record[key] for record in content.metric_records.values() if key in record), None)


def error_of(reply: Message) -> str | None:
    """Return why a ClientApp has not done what it was asked; None if it has. A classic client sends a status."""
    if reply.has_error():
        return str(reply.error.reason)
    for name in ("fitres.status", "evaluateres.status", "getparametersres.status"):
        if (status := reply.content.config_records.get(name)) and status["code"] != Code.OK.value:
            return str(status["message"] or Code(status["code"]).name)
    return None


def is_close(first: ArrayRecord, second: ArrayRecord) -> bool:
    """Return whether two records have the same arrays, apart from rounding."""
    return list(first) == list(second) and all(
        first[name] == array or np.allclose(first[name].numpy(), array.numpy(), 1e-3, 1e-6)
        for name, array in second.items()
    )


def packed(message: Message, *models: ArrayRecord) -> bytes:
    """Return a message as bytes, with an empty record in place of each of its records that is among `models`."""
    left_out = {id(model) for model in models}
    content = {key: ArrayRecord() if id(record) in left_out else record for key, record in message.content.items()}
    bare = copy(message)
    bare.content = RecordDict(content)
    return bytes(message_to_proto(bare).SerializeToString())


def unpacked(data: bytes, model: ArrayRecord) -> Message:
    """Return the message that `packed` has stored, with this model."""
    message = message_from_proto(MessageProto.FromString(data))
    for key in [key for key, record in message.content.array_records.items() if not record]:
        message.content[key] = ArrayRecord(dict(model))  # The receiver may empty it.
    return message


def common_message(messages: Sequence[Message], model: ArrayRecord) -> bytes:
    """Return the one message that a strategy sends to all its nodes, packed.

    Raises:
        FlowerAppError: The messages differ, or do not hold this model.
    """
    first = messages[0]
    kind = first.metadata.message_type
    if any((each.metadata.message_type, each.content) != (kind, first.content) for each in messages):
        raise FlowerAppError(
            f"the strategy sends different {kind} messages to different nodes, and a task gives all the same",
            remedy="Send one message to all. Let the ClientApp take its own settings from `context.node_config`.",
        )
    for record in first.content.array_records.values():
        if record == model:
            return packed(first, record)
    raise FlowerAppError(
        f"the strategy's {kind} message does not hold the aggregated model, which is all that a task can send",
        remedy="Send the arrays that the last aggregation has returned, unchanged. The ClientApp may convert them.",
    )
