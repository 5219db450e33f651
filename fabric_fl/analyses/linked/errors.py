"""The errors that end a linked regression, such as a missing or malformed protocol message."""

from __future__ import annotations

from fabric_fl.errors import FabricFLError


class CrossingError(FabricFLError):
    """A vertical federated (linked) regression cannot continue, so each party that detects the cause ends the task.

    The code gives the cause: too many records (FL-CROSS-MANY), too few people in common (FL-CROSS-FEW), a column that
    singles people out (FL-CROSS-GROUPS), data that cannot be fitted (FL-CROSS-APART), or parties whose messages kept
    differing (FL-EXCHANGE-DIFFERS).
    """

    code = "FL-CROSS"
    remedy = "`fabric-fl docs crossing` says what a linked analysis needs."


class MessageError(FabricFLError):
    """A party's message in a linked analysis is missing, unexpected or of the wrong size.

    Attributes:
        name: Name of the message.
        parties: The parties that may be at fault.
    """

    code = "FL-EXCHANGE-MESSAGE"
    remedy = "The round is run again with new keys. Ask these organisations which program they use."

    def __init__(self, message: str, name: str, parties: tuple[int, ...]) -> None:
        super().__init__(message)
        self.name, self.parties = name, parties
