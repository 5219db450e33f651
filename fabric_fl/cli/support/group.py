"""A click group that accepts singular and plural command names, and suggests a command after a typing error."""

from __future__ import annotations

import difflib
import inspect
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import click

_SENTENCE_END = re.compile(r"(?<=\.) (?=[A-Z`])")


class CommandGroup(click.Group):
    """A command group with headings, whose help does not truncate the commands' summaries.

    Args:
        headings: The names of the commands below each heading of the help. Other commands follow them.
    """

    def __init__(self, *args: Any, headings: Mapping[str, Sequence[str]] | None = None, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.headings = headings or {}

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Return the subcommand with this name, in its singular or plural form; None if there is none."""
        return next(filter(None, map(self._named, _singular_and_plural(cmd_name))), None)

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        """Find the subcommand to run. For an unknown name, fail with a suggestion of similar commands."""
        typed = args[0]
        if not ctx.resilient_parsing and not typed.startswith("-") and self.get_command(ctx, typed) is None:
            similar = " or ".join(f"`{ctx.command_path} {words}`" for words in self._suggest_commands(ctx, typed))
            ctx.fail(f"No such command {typed!r}." + (f" Did you mean {similar}?" if similar else ""))
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help's list of subcommands with their full summaries, grouped under headings."""
        summaries = self._summaries()
        widest = max(map(len, summaries))
        placed = {name for names in self.headings.values() for name in names}
        others = {"Other commands" if placed else "Commands": sorted(summaries.keys() - placed)}
        for heading, names in {**self.headings, **others}.items():
            if names:
                with formatter.section(heading):
                    formatter.write_dl([(name.ljust(widest), summaries[name]) for name in names])

    def _named(self, name: str) -> click.Command | None:
        return self.commands.get(name)

    def _summaries(self) -> dict[str, str]:
        helps = {name: command.help or "" for name, command in self.commands.items()}
        paragraphs = {name: inspect.cleandoc(text).partition("\n\n")[0] for name, text in helps.items()}
        return {name: _SENTENCE_END.split(" ".join(text.split()))[0] for name, text in paragraphs.items()}

    def _suggest_commands(self, ctx: click.Context, typed: str) -> list[str]:
        names = self.list_commands(ctx)
        below = [
            f"{name} {inner.name}"
            for name in names
            if isinstance(group := self._named(name), CommandGroup) and (inner := group.get_command(ctx, typed))
        ]
        return below or difflib.get_close_matches(typed.lower(), names, n=1)


def _singular_and_plural(name: str) -> Iterator[str]:
    yield name
    yield name.removesuffix("s") if name.endswith("s") else f"{name}s"
