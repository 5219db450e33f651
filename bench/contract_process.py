"""Run the chaincode for benchmarks, with two extra functions: a no-op, and one that fills a token account.

Noop() writes nothing. Fill(owner, first, count) writes `count` entries of one token each.
"""

import os

from fl_chaincode.economy import tokens
from fl_chaincode.server import FLChaincode
from hlf.chaincode import Response, ServerConfig, Stub, serve


class BenchChaincode(FLChaincode):
    """The real contract with two more functions for benchmarks: `Noop`, and `Fill`, which writes token entries."""

    def invoke(self, stub: Stub) -> Response:
        """Handle the benchmark functions `Noop` and `Fill`, and pass any other call on to the real contract."""
        function, *arguments = stub.parameters
        if function == "Fill":
            owner, first, count = arguments[0], int(arguments[1]), int(arguments[2])
            for number in range(first, first + count):
                entry = tokens.entry(owner, 1, f"filled/{number}", "payment")
                stub.put_state(entry.key, entry.encode())
        return Response.success(b"") if function in ("Noop", "Fill") else super().invoke(stub)


if __name__ == "__main__":
    serve(BenchChaincode(os.environ["FL_CONSORTIUM"].split(",")), ServerConfig.from_env(os.environ))
