"""Write to the terminal. Commands print only through these functions, because any text may quote a partner's."""

from __future__ import annotations

from typing import Any

import click

from hlf.osutil.harmless_text import harmless, harmless_name


def echo(text: str = "", *, err: bool = False, nl: bool = True) -> None:
    """Print a text as `click.echo` does, but made harmless."""
    click.echo(harmless(text), err=err, nl=nl)


def echo_for_spreadsheet(text: str, *, nl: bool = True) -> None:
    """Print a formula or a CSV file, whose headers keep their closed marks of direction."""
    click.echo(harmless_name(text), nl=nl)


def confirm(question: str, **options: Any) -> bool:
    """Ask for yes or no as `click.confirm` does, with the question made harmless."""
    return click.confirm(harmless(question), **options)


def prompt(question: str, **options: Any) -> Any:
    """Ask for a value as `click.prompt` does, with the question and the default made harmless where they are shown."""
    default = options.get("default")
    if isinstance(default, str) and (shown := harmless(default, is_one_line=True)) != default:
        question, options = f"{question} [{shown}]", options | {"show_default": False}
    return click.prompt(harmless(question), **options)
