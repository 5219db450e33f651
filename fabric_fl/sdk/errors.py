"""The error that the SDK raises for an unknown organisation name."""

from fabric_fl.errors import FabricFLError


class UnknownNameError(FabricFLError, KeyError):
    """No organisation has this name."""

    code = "FL-NAME-UNKNOWN"
    remedy = "Use an organisation's registered name or its MSP ID."
