"""Commands that are printed run as they stand: they name the folders, task and file that the present one was given."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, TypeVar

import click
from click.core import ParameterSource

F = TypeVar("F", bound=Callable[..., Any])
_GIVEN = "fabric_fl.given"
_ARGUMENTS = "fabric_fl.arguments"
_COMMAND = re.compile(r"`(fabric-fl [^`]+)`")


def remember_arguments(context: click.Context) -> None:
    """Keep all that a command was given."""
    context.find_root().meta[_ARGUMENTS] = context.params


def remember(context: click.Context, parameter: click.Parameter, value: Path | None) -> Path | None:
    """Keep what was named on the command line, above all this folder; the callback of --profile and --home."""
    remember_arguments(context)  # click adds the others to them
    if parameter.name and context.get_parameter_source(parameter.name) == ParameterSource.COMMANDLINE:
        context.find_root().meta.setdefault(_GIVEN, {})[parameter.name] = str(value)
    return value


def home_option(help_text: str = "The network's directory.") -> Callable[[F], F]:
    """Return the option --home, by which commands name the directory of a network."""
    return click.option(
        "--home",
        type=click.Path(path_type=Path, file_okay=False),
        default=Path(".network"),
        show_default=True,
        callback=remember,
        help=help_text,
    )


def runnable(command: str) -> str:
    """Return a `fabric-fl` command with the folders that it needs, and with what it shares with the present one."""
    context = click.get_current_context(silent=True)
    if context is None:
        return command
    command = _filled_in(command, context.find_root().meta.get(_ARGUMENTS, {}))
    given = context.find_root().meta.get(_GIVEN, {})
    target: click.Command | None = context.find_root().command
    for word in command.split()[1:]:
        if not isinstance(target, click.Group):
            break
        target = target.get_command(context, word)
    takes = {parameter.name for parameter in target.params} if target is not None else set()
    options = [
        f" --{name} {shlex.quote(folder)}"
        for name, folder in given.items()
        if name in takes and f"--{name}" not in command
    ]
    return command + "".join(options)


def _filled_in(command: str, arguments: Mapping[str, Any]) -> str:
    """Return a command that names the present task instead of TASK, and a table of one's own instead of FILE."""
    known = {"TASK": arguments.get("task"), "PURPOSE": arguments.get("purpose")}
    if command.startswith("fabric-fl data "):
        known |= {"FILE": arguments.get("data") or arguments.get("file"), "SCHEMA": arguments.get("schema")}
        if known["TASK"] and not known["SCHEMA"]:
            command = command.replace("--schema SCHEMA", "--task TASK")
    return " ".join(shlex.quote(str(known[word])) if known.get(word) else word for word in command.split(" "))


def with_runnable(text: str) -> str:
    """Return a text whose commands, between backquotes, run as they stand."""
    return _COMMAND.sub(lambda match: f"`{runnable(match[1])}`", text)
