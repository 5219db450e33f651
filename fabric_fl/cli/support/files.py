"""Check a command's input files early, and take the path of its output."""

from __future__ import annotations

import difflib
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import click

from fabric_fl.errors import FabricFLError

F = TypeVar("F", bound=Callable[..., Any])
_OUT = "fabric_fl.out"


def require_files(*paths: Path | None) -> None:
    """Check that each input file can be opened, so that a mistyped name fails at once and not after hours.

    A folder must be one that `data pack` wrote.

    Raises:
        FabricFLError: A file cannot be opened (FL-DATA-FILE).
    """
    for path in paths:
        if path is None:
            continue
        if path.is_dir():
            from fabric_fl.data.packed import open_arrays

            open_arrays(path)
            continue
        try:
            path.open("rb").close()
        except OSError as error:
            raise FabricFLError(
                f"{path} cannot be read: {error.strerror}", code="FL-DATA-FILE", remedy=_unreadable_file_advice(path)
            ) from error


def _unreadable_file_advice(path: Path) -> str:
    try:
        names = [entry.name for entry in path.parent.iterdir() if entry.is_file() or (entry / "x.npy").exists()]
    except OSError:
        return f"There is no folder {path.parent}; name the file with its folder."
    similar = difflib.get_close_matches(path.name, names, n=1, cutoff=0.8)
    return (
        f"Did you mean {path.with_name(similar[0])}?"
        if similar
        else ("Check the name, and that you have permission to read the file.")
    )


def output_argument(name: str, kind: click.Path) -> Callable[[F], F]:
    """Return a decorator that adds the output path as a command's last argument, with `--out` as an alternative."""

    def chosen(context: click.Context, argument: click.Parameter, value: Path | None) -> Path:
        given: list[Path] = [path for path in (value, context.meta.get(_OUT)) if path is not None]
        if not given:
            raise click.MissingParameter(ctx=context, param=argument)
        if len(given) > 1:
            raise click.UsageError(f"{name.upper()} and --out both say where to write: give one of them.")
        return given[0]

    argument = click.argument(name, metavar=name.upper(), type=kind, required=False, callback=chosen)
    option = click.option(
        "--out",
        "out_path",
        type=kind,
        is_eager=True,
        expose_value=False,
        callback=lambda context, _option, path: context.meta.update({_OUT: path}),
        help=f"Another way to give {name.upper()}.",
    )
    return lambda command: argument(option(command))
