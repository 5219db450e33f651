"""The declaration of a contract function: its implementation (rule), argument decoders and access conditions."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

Decoder = Callable[[str, str], Any]


@dataclass(frozen=True)
class Query:
    """A function that only reads. Anybody whom the channel lets read may call it.

    Attributes:
        rule: called with the state and the decoded arguments; returns the answer.
        arguments: name and decoder of each, in order.
        caller: whether the answer depends on the caller, whom the rule then gets before the arguments.
    """

    rule: Callable[..., Any]
    arguments: Mapping[str, Decoder]
    caller: bool = False


@dataclass(frozen=True)
class Write:
    """A function that writes.

    Attributes:
        rule: called with the state, the caller and the decoded arguments; returns the record that it has written.
        arguments: name and decoder of each, in order.
        role: the role that the caller's certificate must have in its attribute fl.roles; None if any caller may call,
            because only ledger data guards the function.
        active: whether the caller's organisation must be registered and active.
        owner: whether it must be registered and not suspended: one that has withdrawn still disposes of what it owns.
        optional: how many of the last arguments may be left out.
        configured: whether the rule also gets the operator's list of organisations.
        prefetch: called with the caller and the decoded arguments; returns keys that the rule reads in any case, so
            that the peer is asked once.
    """

    rule: Callable[..., Any]
    arguments: Mapping[str, Decoder]
    role: str | None = None
    active: bool = False
    owner: bool = False
    optional: int = 0
    configured: bool = False
    prefetch: Callable[..., Iterable[str]] | None = None
