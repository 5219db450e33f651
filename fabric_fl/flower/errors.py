"""The error of a Flower App that cannot be run."""

from __future__ import annotations

from fabric_fl.errors import FabricFLError


class FlowerAppError(FabricFLError):
    """A Flower App cannot be loaded, or does something that a task cannot express."""

    code = "FL-FLOWER-APP"
    remedy = "`fabric-fl docs flower` says which apps run."
