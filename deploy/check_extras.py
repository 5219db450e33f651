"""Fail the image's build if a package of an extra is missing: `python deploy/check_extras.py --extra tff`.

uv installs an extra without an error even if the markers of its packages exclude this processor.
"""

from __future__ import annotations

import argparse
import importlib.metadata
import re
import sys
import tomllib
from pathlib import Path


def is_installed(name: str) -> bool:
    """Return whether this Python has the distribution with this name."""
    return any(True for _ in importlib.metadata.distributions(name=name))


def main() -> None:
    """Exit with a message if one of the extras that the options of `uv sync` name is incomplete."""
    parser = argparse.ArgumentParser(allow_abbrev=False)
    parser.add_argument("--extra", action="append", default=[])
    project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text("utf-8"))["project"]
    for extra in parser.parse_known_args()[0].extra:
        names = [re.split(r"[^\w.-]", line)[0] for line in project["optional-dependencies"][extra]]
        if missing := [name for name in names if not is_installed(name)]:
            sys.exit(
                f"The extra {extra} cannot be installed for this processor: it lacks {', '.join(missing)}.\n"
                "Build with --platform linux/amd64, or with --build-arg EXTRAS=... that leaves it out."
            )


if __name__ == "__main__":
    main()
