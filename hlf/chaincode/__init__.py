"""A Python shim for Fabric's chaincode as a service (CCaaS), independent of any application.

::

    from hlf.chaincode import Response, ServerConfig, Stub, serve

    class Counter:
        def invoke(self, stub: Stub) -> Response:
            count = int(stub.get_state("count") or b"0") + 1
            stub.put_state("count", b"%d" % count)
            return Response.success(b"%d" % count)

    serve(Counter(), ServerConfig.from_env(os.environ))
"""

from hlf.chaincode.chaincode import Chaincode
from hlf.chaincode.config import ServerConfig
from hlf.chaincode.errors import (
    CcaasError,
    ConfigError,
    InvalidArgumentError,
    InvalidKeyError,
    NotSupportedError,
    PeerError,
    RefusedError,
    StreamClosedError,
)
from hlf.chaincode.identity import ClientIdentity
from hlf.chaincode.query import KV, KeyModification, Page, Results
from hlf.chaincode.response import Response
from hlf.chaincode.server import Server, serve
from hlf.chaincode.stub import Stub
from hlf.chaincode.tls import TLSConfig

__all__ = [
    "KV",
    "CcaasError",
    "Chaincode",
    "ClientIdentity",
    "ConfigError",
    "InvalidArgumentError",
    "InvalidKeyError",
    "KeyModification",
    "NotSupportedError",
    "Page",
    "PeerError",
    "RefusedError",
    "Response",
    "Results",
    "Server",
    "ServerConfig",
    "StreamClosedError",
    "Stub",
    "TLSConfig",
    "serve",
]
