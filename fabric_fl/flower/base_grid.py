"""A grid of Flower that lists its nodes, and rejects all messages."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from flwr.app import Message, RecordDict
from flwr.serverapp import Grid

from fabric_fl.flower.errors import FlowerAppError


def own_messages_error() -> FlowerAppError:
    """Return the error for a ServerApp that does not leave its messages to a strategy's `start`."""
    return FlowerAppError(
        "the ServerApp sends its own messages or runs a workflow, and a task can express only a strategy's `start`",
        remedy="In place of SecAgg+, call a strategy's `start`: masks are the default. For queries, survival curves, "
        "trees and vertical learning, see `fabric-fl docs statistics` and `fabric-fl docs crossing`.",
    )


class BaseGrid(Grid):
    """A grid from which a strategy can sample nodes.

    Args:
        nodes: The nodes' IDs.
    """

    def __init__(self, nodes: Sequence[int]) -> None:
        self.nodes = list(nodes)

    def get_node_ids(self) -> list[int]:
        return list(self.nodes)

    def create_message(
        self, content: RecordDict, message_type: str, dst_node_id: int, group_id: str, ttl: float | None = None
    ) -> Message:
        return Message(content, dst_node_id, message_type, ttl=ttl, group_id=group_id)

    def send_and_receive(self, messages: Iterable[Message], *, timeout: float | None = None) -> Iterable[Message]:
        raise own_messages_error()

    def push_messages(self, messages: Iterable[Message]) -> Iterable[str]:
        raise own_messages_error()

    def pull_messages(
        self, reply_to_message_ids: Iterable[str] | None = None, *, message_ids: Iterable[str] | None = None
    ) -> Iterable[Message]:
        raise own_messages_error()

    def set_run(self, run: Any) -> None:
        raise own_messages_error()

    @property
    def run(self) -> Any:
        raise own_messages_error()
