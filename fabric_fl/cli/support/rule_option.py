"""The option `--rule`, which gives an audit the user's copy of a task's own rule."""

from __future__ import annotations

import runpy
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from fabric_fl.aggregation.own_rule import OwnRule

with_rule = click.option(
    "--rule",
    metavar="FILE.py:NAME",
    help="The task's own aggregation rule, to check its factors too. The file is run, so read it first.",
)


def load_rule(given: str | None) -> OwnRule | None:
    """Run the Python file that `--rule` names, and return the rule from it; None without the option."""
    if given is None:
        return None
    from fabric_fl.aggregation.errors import RuleError
    from fabric_fl.aggregation.own_rule import as_rule

    file, _, name = given.rpartition(":")
    if not (file and name.isidentifier()):
        raise click.BadParameter("name a file and a function in it, as in rules.py:fednova", param_hint="--rule")
    sys.path.insert(0, str(Path(file).resolve().parent))  # As for a script, which may import the files beside it.
    try:
        defined = runpy.run_path(file)
    except Exception as error:
        raise RuleError(f"{file} cannot be run: {error!r}", remedy="Name a file that only defines the rule.") from error
    if name not in defined:
        raise RuleError(f"{file} does not define {name}", remedy="Give the name of the function after the colon.")
    return as_rule(defined[name])
