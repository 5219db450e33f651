"""`fabric-fl new`: copy a project template.

A template is a folder of `examples/` that has a README.md. Its name up to the first underscore is the value of
`--with`. The wheel has these folders in `fabric_fl/templates`.
"""

from __future__ import annotations

from pathlib import Path

import click

from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.errors import FabricFLError

_PACKAGE = Path(__file__).parents[2]
_SOURCES = (".py", ".md", ".toml")  # not bytecode, or what a run of the template has left there


def templates() -> dict[str, Path]:
    """Return each template's folder by its name, from the installed package or a checkout."""
    folder = _PACKAGE / "templates" if (_PACKAGE / "templates").is_dir() else _PACKAGE.parent / "examples"
    return {readme.parent.name.partition("_")[0]: readme.parent for readme in sorted(folder.glob("*/README.md"))}


@click.command()
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
@click.option("--with", "library", type=click.Choice(list(templates())), required=True, help="The library to use.")
@with_output
def new(folder: Path, library: str, out: Output) -> None:
    """Start a project in a new or empty FOLDER, with a model, a simulation and one organisation's job."""
    template = templates()[library]
    files = [file.relative_to(template) for file in sorted(template.rglob("*")) if file.suffix in _SOURCES]
    try:
        if folder.exists() and any(folder.iterdir()):
            raise _folder_error(folder, "it is not empty")
        for file in files:
            (folder / file).parent.mkdir(parents=True, exist_ok=True)
            (folder / file).write_bytes((template / file).read_bytes())
    except OSError as error:
        raise _folder_error(folder, error.strerror or str(error)) from error
    readme = (template / "README.md").read_text("utf-8").rstrip()
    text = f"The project is in {folder}. This is its README.md:\n\n{readme}"
    out.text(text, {"folder": str(folder), "files": [file.as_posix() for file in files]})


def _folder_error(folder: Path, reason: str) -> FabricFLError:
    return FabricFLError(
        f"the project cannot be written to {folder}: {reason}",
        code="FL-OUTPUT-FILE",
        remedy="Name a new or empty folder, in a place that is writable and has free space.",
    )
