"""The fabric-fl chaincode: the smart contract that runs federated learning and records each global model's hash.

Its entry point is `dispatch`, a pure function of the state, the caller and the call's arguments. The rules are loaded
on first use, because many programs need only records or hashes.
"""

from typing import TYPE_CHECKING

from fl_chaincode._moved import MOVED
from fl_chaincode.errors import FLError
from hlf import import_aliases

if TYPE_CHECKING:
    from fl_chaincode.dispatching import Outcome, dispatch

__all__ = ["FLError", "Outcome", "dispatch"]

import_aliases.install(MOVED)


def __getattr__(name: str) -> object:
    """Import `Outcome` and `dispatch` on first use, so that importing the package does not load the whole contract."""
    if name not in ("Outcome", "dispatch"):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from fl_chaincode import dispatching

    return getattr(dispatching, name)
