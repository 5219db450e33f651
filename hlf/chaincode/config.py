"""The configuration of a chaincode server: package ID, address, TLS, concurrency limits and timeouts."""

from collections.abc import Mapping
from dataclasses import dataclass

from hlf.chaincode.env import require_setting
from hlf.chaincode.errors import ConfigError
from hlf.chaincode.tls import TLSConfig

CHAINCODE_ID = ("CHAINCODE_ID", "CORE_CHAINCODE_ID_NAME")
SERVER_ADDRESS = ("CHAINCODE_SERVER_ADDRESS",)


@dataclass(frozen=True)
class ServerConfig:
    """The settings of a chaincode server.

    Attributes:
        chaincode_id: The ID of the chaincode package that the peers have installed, ``label:hash``.
        address: ``host:port`` to listen on; port 0 takes a free one.
        tls: The TLS settings; None to serve without TLS.
        workers: The number of threads that run transactions.
        max_in_flight: How many transactions may run or wait for a worker. Further ones are rejected with status 503.
        reply_timeout: Seconds that a transaction waits for each reply from its peer. A working peer replies well
            within its own limit for a transaction, by default 30 s, so this only ends waits for a dead peer.
        drain_timeout: Seconds that running transactions may take after SIGTERM. The default is below the 10 s after
            which Docker kills the process.
    """

    chaincode_id: str
    address: str
    tls: TLSConfig | None = None
    workers: int = 32
    max_in_flight: int = 1024
    reply_timeout: float = 120.0
    drain_timeout: float = 8.0

    def __post_init__(self) -> None:
        host, colon, port = self.address.rpartition(":")
        if not colon or not host or not (port.isascii() and port.isdigit()) or int(port) > 65535:
            raise ConfigError(f"{SERVER_ADDRESS[0]} must be host:port, as 0.0.0.0:9999, and is {self.address!r}")

    @classmethod
    def from_env(cls, environ: Mapping[str, str]) -> "ServerConfig":
        """Build the server's settings from the environment variables of Fabric's chaincode as a service.

        Raises:
            ConfigError: A variable is missing or contradicts another.
        """
        return cls(
            chaincode_id=require_setting(environ, CHAINCODE_ID, "the package id, as `peer lifecycle` prints it"),
            address=require_setting(environ, SERVER_ADDRESS, "where to listen, as 0.0.0.0:9999"),
            tls=TLSConfig.from_env(environ),
        )
