"""A minimal key-value chaincode and its server, for benchmarking the ledger without fabric-fl's own chaincode."""

import os

from hlf.chaincode import Response, ServerConfig, Stub, serve


class KeyValue:
    """A minimal chaincode for benchmarks, which stores and reads values by key."""

    def invoke(self, stub: Stub) -> Response:
        """Handle a chaincode call: `Put` stores a value under a key, and any other function reads the key."""
        function, key, *value = stub.parameters
        if function == "Put":
            stub.put_state(key, value[0].encode())
            return Response.success(b"")
        return Response.success(stub.get_state(key) or b"")


if __name__ == "__main__":
    serve(KeyValue(), ServerConfig.from_env(os.environ))
