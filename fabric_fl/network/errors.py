"""Errors of starting, monitoring and stopping a network.

FabricFLError
└── NetworkError
    ├── ConsortiumError     consortium.yaml is invalid
    ├── EngineError         the engine that was asked for cannot run here
    │   └── DockerError     Docker does not answer, or refused
    ├── PortTakenError      another process listens on a port that the network needs
    ├── NetworkChangedError the requested settings differ from the existing network's
    ├── ExchangeError       a file from another organisation's machine does not match this network
    ├── InvitationError     an invitation or a request to join cannot be used
    ├── OrdererError        the channel's orderers cannot be changed in this way
    ├── BackupError         a backup cannot be made or restored
    ├── OthersAwaitedError  this machine is waiting for other members, such as for their certificates
    ├── UpgradeError        the installed contract cannot replace the one that runs
    ├── NoNetworkError      there is no such network, program or log
    └── NotReadyError       the network did not endorse in time
"""

from __future__ import annotations

from fabric_fl.errors import FabricFLError


class NetworkError(FabricFLError):
    """A network cannot be started, changed or stopped."""

    code = "FL-NETWORK"
    remedy = "Run `fabric-fl network status` to see what is running, and `fabric-fl network logs` to read its messages."


class ConsortiumError(NetworkError):
    """The consortium.yaml file, or a command-line option that refers to its contents, is invalid."""

    code = "FL-NETWORK-CONSORTIUM"
    remedy = "Correct that line; network/consortium.yaml in the repository is a complete example."


class EngineError(NetworkError):
    """Fabric or devnet, its built-in stand-in, is not available here or cannot run the requested network."""

    code = "FL-NETWORK-ENGINE"
    remedy = "ENGINE=devnet starts the embedded ledger, which needs nothing."


class DockerError(EngineError):
    """Docker or Docker Compose is missing, unsupported or does not respond, or a Docker command failed."""

    code = "FL-NETWORK-DOCKER"
    remedy = "Correct what Docker's message names, and run the command again."


class PortTakenError(NetworkError):
    """Another process already listens on a port that the network needs."""

    code = "FL-NETWORK-PORT"


class NetworkChangedError(NetworkError):
    """The directory already holds a network that cannot be changed to the requested settings."""

    code = "FL-NETWORK-CHANGED"
    remedy = "Use the settings with which this network was started, or choose another --home for a new one."


class NoNetworkError(NetworkError):
    """There is no network in the given directory, or the network has no process or log of the given name."""

    code = "FL-NETWORK-NONE"
    remedy = "Start one with `fabric-fl network up`, or pass its folder with --home."


class UpgradeError(NetworkError):
    """The installed release of the contract cannot replace the one that the channel runs."""

    code = "FL-NETWORK-UPGRADE"
    remedy = "Install the release that the members have agreed on, and run `fabric-fl network upgrade` again."


class ExchangeError(NetworkError):
    """The certificates or genesis block that members' machines send each other cannot be exported or imported."""

    code = "FL-NETWORK-EXCHANGE"
    remedy = "Ask the sender to run `fabric-fl network share FILE` again."


class InvitationError(NetworkError):
    """An invitation, a join request or a proposal to admit or dismiss an organisation is invalid or cannot be used."""

    code = "FL-NETWORK-INVITATION"
    remedy = "Ask the sender for the file again, and compare the six words by phone."


class OrdererError(NetworkError):
    """An orderer cannot be added to the channel, be removed from it, or rejoin it."""

    code = "FL-NETWORK-ORDERER"
    remedy = "`fabric-fl orderer list` shows the channel's orderers."


class BackupError(NetworkError):
    """A backup of a site's network cannot be made or restored."""

    code = "FL-NETWORK-BACKUP"
    remedy = "`fabric-fl docs operations` describes backups."


class OthersAwaitedError(NetworkError):
    """The network cannot start until certificates or the genesis block from other members' machines are imported."""

    code = "FL-NETWORK-OTHERS"


class NotReadyError(NetworkError):
    """A network's process cannot start or be reached, or a step in starting the network did not succeed in time."""

    code = "FL-NETWORK-NOT-READY"
