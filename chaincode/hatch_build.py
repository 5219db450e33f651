"""Put what serves the contract into its wheel: it lies in the kit for Hyperledger Fabric, beside this folder."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class Kit(BuildHookInterface):  # type: ignore[type-arg]  # hatchling's own, without a configuration
    """Add the files to a wheel that images install."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add nothing where the checkout itself is read: a copy of a part would hide the whole kit there."""
        if version != "editable":
            kit = Path(self.root).parent / "hlf"
            parts = ("__init__.py", "_moved.py", "import_aliases.py", "chaincode")
            build_data["force_include"] |= {str(kit / name): f"hlf/{name}" for name in parts}
