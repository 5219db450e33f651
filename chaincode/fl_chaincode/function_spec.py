"""The declaration of a contract function: its implementation (rule), argument decoders and access conditions."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

Decoder = Callable[[str, str], Any]


@dataclass(frozen=True)
class Query:
    """The declaration of a read-only contract function. Anyone who may read the channel can call it.

    Attributes:
        rule: the implementation, which gets the state and the decoded arguments and returns the response.
        arguments: the name and decoder of each argument, in order.
        caller: whether the implementation also gets the `Caller`, after the state.
        optional: how many of the last arguments may be left out.
    """

    rule: Callable[..., Any]
    arguments: Mapping[str, Decoder]
    caller: bool = False
    optional: int = 0


@dataclass(frozen=True)
class Write:
    """The declaration of a contract function that writes to the ledger.

    Attributes:
        rule: the implementation, which gets the state, the caller and the decoded arguments, and returns the record
            that it has written.
        arguments: the name and decoder of each argument, in order.
        role: the role that the caller's certificate must have in its attribute fl.roles; None if any will do, or if
            the implementation checks the role itself.
        active: whether the caller's organisation must be registered and active.
        withdrawn: whether `active` also admits a withdrawn organisation, whose calls the implementation then limits.
        owner: whether the caller's organisation must be registered and not suspended. Unlike `active`, this admits a
            withdrawn organisation, which may still spend its tokens.
        optional: how many of the last arguments may be left out.
        configured: whether the implementation gets, as its last argument, the MSP IDs in this chaincode process's
            environment variable FL_CONSORTIUM. consortium:Init writes them to the ledger as the first members.
        prefetch: a function that gets the caller and the decoded arguments, and returns the keys that the
            implementation always reads, so that one request to the peer fetches them all.
    """

    rule: Callable[..., Any]
    arguments: Mapping[str, Decoder]
    role: str | None = None
    active: bool = False
    withdrawn: bool = False
    owner: bool = False
    optional: int = 0
    configured: bool = False
    prefetch: Callable[..., Iterable[str]] | None = None
