"""Hatch build hook: bundle the chaincode server, `hlf.chaincode`, into the contract's wheel."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class BundleHlfHook(BuildHookInterface):  # type: ignore[type-arg]  # hatchling's own, without a configuration
    """Add the required parts of `hlf` to the wheel that container images install."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add the files, except to an editable install, where a partial copy would shadow the whole of `hlf`."""
        if version != "editable":
            hlf = Path(self.root).parent / "hlf"
            build_data["force_include"] |= {str(hlf / name): f"hlf/{name}" for name in ("__init__.py", "chaincode")}
