"""The released versions, each with a folder of what it left behind."""

from pathlib import Path

VERSIONS = sorted(path.parent for path in Path(__file__).parent.glob("*/inventory.json"))
OLDEST_AND_NEWEST = [Path(__file__).parent / name for name in ("092fd7c", "d5d37d83")]
"""The versions whose files `make test` opens. A new release replaces the second."""
