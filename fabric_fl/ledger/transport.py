"""Send chaincode calls: encode them as JSON, retry with backoff, and raise `LedgerRefused` if one is rejected.

Transient failures are retried with fresh reads: conflicts with other transactions, peers that briefly disagree, and a
gateway or chaincode process that restarts. A transaction that may have been sent is followed up under its own ID, and
never created a second time. A refusal's remedy names commands instead of contract functions.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from copy import copy
from functools import partial
from numbers import Integral
from typing import Any, Protocol, Self, TypeVar

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.conflicts import LostConflicts, WriteFinder
from fabric_fl.ledger.newer_fields import without_newer_fields
from fabric_fl.ledger.older_contracts import ContractTooOldError, is_too_old
from fabric_fl.ledger.unknown_outcome import advising
from fl_chaincode import canonical
from fl_chaincode.codec import Record
from fl_chaincode.errors import HELP, FLError
from fl_chaincode.errors import parse as parse_refusal
from hlf.gateway.errors import GatewayError
from hlf.gateway.retry import DISAGREEMENT, DOUBTFUL_RETRY_S, Backoff, is_doubtful, is_transient
from hlf.osutil import scheduler


class _Parsable(Protocol):
    """A record, or a response of a query."""

    @classmethod
    def from_json(cls, value: Any, /) -> Self: ...


P = TypeVar("P", bound=_Parsable)
R = TypeVar("R", bound=Record)
T = TypeVar("T")
PATIENCE = 60.0  # seconds for which a call is tried again
_OUTAGE_S = 5.0  # After this many seconds without a response, the contract counts as having been unavailable.


class Contract(Protocol):
    """The interface for submitting and evaluating calls: a channel's contract, or the in-memory one."""

    def submit(self, name: str, /, *args: str) -> bytes:
        """Call a contract function in a transaction, and return its result once it is committed."""
        ...

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Call a contract function as a query, without changing the ledger, and return its result."""
        ...


class LedgerRefused(FabricFLError):  # noqa: N818 -- what happened; nothing is wrong with the program
    """The contract refused the call; nothing was written.

    Attributes:
        code: The contract's own code, such as FL-ROUND-SEALED.
        remedy: The advice for that code.
    """

    code = "FL-LEDGER-REFUSED"

    def __init__(self, code: str, message: str, *, remedy: str | None = None) -> None:
        super().__init__(message, code=code, remedy=remedy or remedy_of(code, message))


class LedgerFormatError(FabricFLError):
    """The installed fabric-fl cannot parse a response of the contract, usually because the contract is newer."""

    code = "FL-LEDGER-FORMAT"
    remedy = "The contract is newer than this program: upgrade the program."


class ContractCalls:
    """The base class of the groups of client calls: it encodes arguments, retries calls and parses responses.

    Args:
        contract: The contract that receives the calls.
        patience: Seconds for which a call is retried after it first failed.
        find_write: Returns the write that has invalidated a transaction, so that its author can be named.

    Attributes:
        has_answered: Whether the contract has answered any call yet.
        outage_ended: When it last answered after an outage, by `scheduler.monotonic`; minus infinity if there was none.
        outage_began: When that outage began.

    Every method raises LedgerRefused if the contract refuses, ContractTooOldError if it is too old to know the call,
    and a GatewayError if a call still fails after `patience` seconds.
    """

    def __init__(
        self, contract: Contract, *, patience: float = PATIENCE, find_write: WriteFinder | None = None
    ) -> None:
        self._find_write = find_write
        self._contract = contract
        self._patience = patience
        self.has_answered = False
        self.outage_began = self.outage_ended = -math.inf
        self._unanswered_since: float | None = None
        self._is_tolerant = False
        self._origin: ContractCalls | None = None  # In a derived client: the original, which records outages for both.

    @property
    def is_unanswered(self) -> bool:
        """Whether a call is under way, or the last one has failed without an answer of the contract."""
        return self._unanswered_since is not None

    def tolerant(self) -> Self:
        """Return a client for lists and histories, which omits the fields that a newer contract has added to records.

        Its `task` and `status` return a task with such fields as a `NewerTask`. Do not train or audit with it, because
        both need every field.
        """
        if self._is_tolerant:
            return self
        client = copy(self)
        client._is_tolerant, client._origin = True, self._origin or self
        return client

    def _from_json(self, kind: type[P], value: Any) -> P:
        """Parse a record, or a response that holds records; a tolerant client omits their newer fields."""
        try:
            return kind.from_json(value)
        except FLError:
            if not self._is_tolerant:
                raise
            return kind.from_json(without_newer_fields(kind, value))

    def _write(self, kind: type[R], function: str, *args: Any) -> R:
        return parsed(kind.from_json, self._submit(function, *args))

    def _read(self, kind: type[P], function: str, *args: Any) -> P:
        return parsed(partial(self._from_json, kind), self._evaluate(function, *args))

    def _read_all(self, kind: type[P], function: str, *args: Any) -> tuple[P, ...]:
        return self._list(partial(self._from_json, kind), function, *args)

    def _list(self, read: Callable[[Any], T], function: str, *args: Any) -> tuple[T, ...]:
        return parsed(lambda items: tuple(read(item) for item in items), self._evaluate(function, *args))

    def _evaluate(self, function: str, *args: Any) -> bytes:
        return (self._origin or self)._call_with_retry(self._contract.evaluate, function, *map(_encode_argument, args))

    def _submit(self, function: str, *args: Any) -> bytes:
        encoded = map(_encode_argument, args)
        with advising("Repeat the call with the same arguments, which pays nothing twice."):
            return (self._origin or self)._call_with_retry(self._contract.submit, function, *encoded)

    def _call_with_retry(self, call: Callable[..., T], *args: str) -> T:
        """Call the contract, retrying transient gateway errors with backoff. A rejection raises `LedgerRefused`.

        `args` begin with the contract function's name.

        A rejection is not raised at once if the gateway reports too few endorsements (`DISAGREEMENT`), because a peer
        may only lag behind. An error that changed nothing, and is not known to be transient or permanent
        (`is_doubtful`), is retried for at most `DOUBTFUL_RETRY_S`.
        """
        backoff: Backoff | None = None
        doubt: Backoff | None = None
        conflicts = LostConflicts(args[0], self._find_write)
        if self._unanswered_since is None:
            self._unanswered_since = scheduler.monotonic()
        while True:
            try:
                answer = call(*args)
            except GatewayError as error:
                refused = contract_refusal_in(error)
                self.has_answered |= refused is not None
                if refused is not None and DISAGREEMENT not in error.message:
                    self._note_answer()
                    raise _with_cause(refused, *args) from None  # The errors of the transport would only repeat it.
                backoff = backoff or Backoff(self._patience)
                if is_doubtful(error):
                    doubt = doubt or Backoff(min(self._patience, DOUBTFUL_RETRY_S))
                    if doubt.wait():
                        continue
                explained = conflicts.explained(error)
                if not is_transient(error) or not backoff.wait():
                    raise (_with_cause(refused, *args) if refused else explained) from error
            except LedgerRefused as refused:  # from a contract in this process
                self._note_answer()
                raise _with_cause(refused, *args) from refused.__cause__
            else:
                self._note_answer()
                return answer

    def _note_answer(self) -> None:
        """Record that a chaincode call got a response, and set `outage_ended` to now if it followed a long silence.

        A long wait for a response is the only sign of a network outage here, because automatic retries hide the errors.
        """
        since, now = self._unanswered_since, scheduler.monotonic()
        self.has_answered, self._unanswered_since = True, None
        if since is not None and now - since >= _OUTAGE_S:
            self.outage_began, self.outage_ended = since, now


def _with_cause(refusal: LedgerRefused, function: str, *arguments: str) -> FabricFLError:
    """Return the error for a rejected call: `ContractTooOldError` if the contract's age is the cause."""
    if not is_too_old(refusal.code, function, arguments):
        return refusal
    return ContractTooOldError(f"the channel's contract is older than this program: {refusal.message}")


def _encode_argument(value: Any) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, int):
        return str(value)
    try:
        return canonical.encode(_with_plain_integers(value)).decode()
    except FLError as error:
        raise LedgerRefused(error.code, error.message) from None


def _with_plain_integers(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {name: _with_plain_integers(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_with_plain_integers(item) for item in value]
    if isinstance(value, bool):
        return value
    return int(value) if isinstance(value, Integral) else value


def decoded(data: bytes) -> Any:
    """Decode the canonical JSON of a contract's response, raising `LedgerFormatError` if it is malformed."""
    try:
        return canonical.decode(data)
    except FLError as error:
        raise LedgerFormatError(error.message) from error


def parsed(read: Callable[[Any], T], data: bytes) -> T:
    """Decode a contract's JSON response and convert it with `read`, raising `LedgerFormatError` if either fails."""
    return converted(read, decoded(data))


def converted(read: Callable[[Any], T], value: Any) -> T:
    """Convert a decoded response, or a part of it, with `read`, raising `LedgerFormatError` if that fails."""
    try:
        return read(value)
    except FLError as error:
        raise LedgerFormatError(error.message) from error
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        raise LedgerFormatError(f"a field of the answer is missing or of another kind: {error}") from error


def contract_refusal_in(error: GatewayError) -> LedgerRefused | None:
    """Return the contract's rejection from a gateway error's details as `LedgerRefused`, or None if there is none."""
    for detail in error.details:
        refusal = parse_refusal(detail.message)
        if refusal is not None:
            return LedgerRefused(*refusal)
    return None


COMMANDS = {
    "attestations:Read": "ledger list attestation",
    "consortium:Init": "consortium init",
    "consortium:Motions": "consortium motions",
    "consortium:Read": "consortium show",
    "declarations:List": "participant declarations",
    "declarations:Submit": "participant declare PURPOSE --data FILE",
    "fl:Describe": "ledger describe",
    "models:Latest": "models latest TASK",
    "offers:Read": "market list",
    "participants:Register": "participant register NAME",
    "prices:Read": "prices show",
    "records:Page": "ledger list KIND",
    "tasks:List": "task list",
    "tasks:Read": "task show TASK",
    "tasks:Start": "task start TASK",
    "tasks:Status": "task show TASK",
    "tokens:Allowance": "tokens allowance OWNER SPENDER",
    "tokens:Entries": "ledger list token/entry",
    "validations:List": "ledger list validation",
    "validators:Read": "task validators TASK",
}
"""The `fabric-fl` command that corresponds to each contract function, for use in remedies."""

_FUNCTION = re.compile(r"\b[a-z]+:[A-Z][A-Za-z]+\b")


_SPECIFIC_REMEDIES = {
    (
        "FL-PARTICIPANT-INACTIVE",
        "is withdrawn",
    ): "A withdrawal is final: the others continue without this organisation.",
    ("FL-TASK-WAITING", "cannot start without"): (
        "Wait for them, or continue without them: `fabric-fl task next TASK NEW --without ORG`."
    ),
    ("FL-CONFLICT", "from another list"): "Set FL_CONSORTIUM to the same list at every organisation's contract.",
    **dict.fromkeys(
        (("FL-CONFLICT", "with another key"), ("FL-CONFLICT", "another update"), ("FL-CONFLICT", "something else in")),
        "An organisation takes part in a task with one private folder: continue with the one it began with.",
    ),
}
"""Remedies that override a code's usual one, by (code, phrase in the message)."""


def remedy_of(code: str, message: str = "") -> str:
    """Return the advice for a contract's error code, with `fabric-fl` commands in place of contract functions."""
    text = next(
        (remedy for (of, phrase), remedy in _SPECIFIC_REMEDIES.items() if of == code and phrase in message), None
    )
    text = text or HELP.get(code, "The contract is newer than this program: upgrade the program.")
    return _FUNCTION.sub(lambda match: f"`fabric-fl {COMMANDS[match[0]]}`" if match[0] in COMMANDS else match[0], text)
