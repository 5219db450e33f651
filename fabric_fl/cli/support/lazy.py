"""A command group that imports its commands when they are called, so that `fabric-fl --help` loads none of them.

A command that fails ends with a code, a sentence and a remedy on stderr, and exit code 1.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import click

from fabric_fl.cli.support.printed_commands import with_runnable
from fabric_fl.cli.support.remedies import remedy
from fabric_fl.errors import FabricFLError


@contextmanager
def handle_errors(status: int = 1) -> Iterator[None]:
    """Turn an error of the SDK into its lines on stderr and the exit code `status`."""
    try:
        yield
    except FabricFLError as error:
        click.echo(f"error {error.code}: {error.message}", err=True)
        click.echo(with_runnable(remedy(error)), err=True)
        sys.exit(status)


class LazyGroup(click.Group):
    """A group that knows its commands by name, module and one line of help.

    Args:
        lazy: The commands below each heading of the help: by name "module:attribute", and the line that is shown.
    """

    def __init__(self, *args: Any, lazy: Mapping[str, Mapping[str, tuple[str, str]]], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._headings = lazy
        self._lazy = {name: command for commands in lazy.values() for name, command in commands.items()}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self._lazy)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self._lazy:
            return None
        module, _, attribute = self._lazy[cmd_name][0].partition(":")
        command: click.Command = getattr(importlib.import_module(module), attribute)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        widest = max(map(len, self._lazy))
        for heading, commands in self._headings.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(widest), line) for name, (_, line) in commands.items()])

    def invoke(self, ctx: click.Context) -> Any:
        with handle_errors():
            return super().invoke(ctx)
