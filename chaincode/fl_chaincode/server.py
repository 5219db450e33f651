"""The adapter between Fabric's chaincode stub and the contract: it turns a peer's request into a `dispatch` call."""

from collections.abc import Sequence
from functools import lru_cache

from fl_chaincode.caller import Caller
from fl_chaincode.dispatching import Outcome, dispatch
from fl_chaincode.errors import FLError
from fl_chaincode.function_spec import Query
from fl_chaincode.routes import FUNCTIONS
from fl_chaincode.state import Entries, Modification, Modifications
from hlf.chaincode import InvalidArgumentError, Response, Stub

# A peer silently truncates a range after ledger.state.totalQueryLimit entries (100,000 by default). So a range with at
# least this many entries is queried again, from after its last key.
REQUERY_THRESHOLD = 100
MAX_CACHED_KEYS, MAX_CACHED_CALL_LENGTH = 500, 500  # limits of `QueryState`'s cache: keys, and characters of a call
LOWEST_CHARACTER = "\x01"  # sorts before every character of a key

_caller = lru_cache(1024)(Caller.from_creator)  # cached, because parsing a certificate is slow

REFUSED = 400  # the status of a rejected call; 500 and above would mean that the chaincode is broken


class StubState:
    """The world state (`fl_chaincode.state.State`) as a peer serves it to one transaction."""

    def __init__(self, stub: Stub) -> None:
        self._stub = stub

    def get(self, key: str) -> bytes | None:
        """Read a key's value from the peer's world state; None if it is absent."""
        return self._stub.get_state(key)

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Read the values of several keys from the peer's world state, in order."""
        return self._stub.get_states(keys)

    def put(self, key: str, value: bytes) -> None:
        """Write a key's value through the chaincode stub."""
        self._stub.put_state(key, value)

    def delete(self, key: str) -> None:
        """Delete a key through the chaincode stub."""
        self._stub.del_state(key)

    def scan(self, start: str, end: str) -> Entries:
        """Yield keys and values with start <= key < end, querying the peer again if it may have cut the result."""
        count = REQUERY_THRESHOLD
        while count >= REQUERY_THRESHOLD:
            count = 0
            with self._stub.get_state_by_range(start, end) as results:
                for entry in results:
                    yield entry.key, entry.value
                    start = entry.key + LOWEST_CHARACTER
                    count += 1

    def history(self, key: str) -> Modifications:
        """Yield every committed write to a key, from the peer's history database."""
        with self._stub.get_history_for_key(key) as results:
            for modification in results:
                yield Modification(
                    modification.tx_id,
                    None if modification.is_delete else modification.value,
                    modification.timestamp // 1_000_000,
                )


class QueryState(StubState):
    """The world state for a query, which prefetches the keys that the last query with the same arguments read.

    This saves requests to the peer for polled queries such as tasks:Status. Use it only if the peer says that it
    discards the call's read set (`Stub.asks`). Otherwise the query could be submitted as a transaction, whose read set
    would include the prefetched keys, and so differ between endorsers.

    Args:
        stub: the chaincode stub of the call.
        last_keys: the keys that the query read last time; they are replaced in place by those that it reads now.
    """

    def __init__(self, stub: Stub, last_keys: dict[str, None]) -> None:
        super().__init__(stub)
        self._last_keys = last_keys
        self._expected = tuple(last_keys)
        self._values: dict[str, bytes | None] = {}
        last_keys.clear()

    def get(self, key: str) -> bytes | None:
        """Return a key's value from this query's cache, fetching it from the peer if necessary."""
        return self.get_many([key])[0]

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Return several keys' values; the first fetch also prefetches the keys that the same query read before."""
        if any(key not in self._values for key in keys):
            missing = [key for key in dict.fromkeys((*keys, *self._expected)) if key not in self._values]
            self._values |= zip(missing, super().get_many(missing), strict=True)
            self._expected = ()
        if len(self._last_keys) < MAX_CACHED_KEYS:
            self._last_keys.update(dict.fromkeys(keys))
        return [self._values[key] for key in keys]


def _last_keys_of(call: tuple[str, ...]) -> dict[str, None]:
    """Return the cached set of keys that the same query read before, to prefetch; long calls are not cached."""
    return _cached_keys(call) if sum(map(len, call)) <= MAX_CACHED_CALL_LENGTH else {}


@lru_cache(64)  # Only polled queries gain from this; most others name a round, and are never repeated.
def _cached_keys(_call: tuple[str, ...]) -> dict[str, None]:
    """Return the ledger keys that a query with these arguments read last time, as the keys of a shared dictionary.

    The dictionary is empty at first. `QueryState` fills it in place, and `lru_cache` keeps it for the next call.
    """
    return {}


class FLChaincode:
    """The handler of contract calls, to be passed to `hlf.chaincode.serve`.

    Args:
        consortium: The MSP IDs in the environment variable FL_CONSORTIUM, which consortium:Init writes to the ledger.
    """

    def __init__(self, consortium: Sequence[str]) -> None:
        self._consortium = tuple(consortium)

    def invoke(self, stub: Stub) -> Response:
        """Handle a peer's contract call. A rejected call gets status 400, and a message that starts with its code."""
        try:
            outcome = self._dispatch(stub)
        except FLError as error:
            return Response.refusal(str(error), REFUSED)
        if outcome.event is not None:
            stub.set_event(*outcome.event)
        return Response.success(outcome.payload)

    def _dispatch(self, stub: Stub) -> Outcome:
        try:
            function, *arguments = stub.parameters or ("",)
        except InvalidArgumentError as error:
            raise FLError("FL-ARGUMENT-INVALID", str(error)) from error
        try:
            caller = _caller(stub.creator)
        except ValueError as error:
            raise FLError("FL-CALLER-INVALID", "the creator's certificate cannot be read") from error
        can_prefetch = stub.asks and stub.reads_at_once and isinstance(FUNCTIONS.get(function), Query)
        state = QueryState(stub, _last_keys_of(stub.parameters)) if can_prefetch else StubState(stub)
        return dispatch(state, caller, function, arguments, self._consortium)
