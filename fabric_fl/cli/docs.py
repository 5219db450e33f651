"""`fabric-fl docs`: the manual, which is installed with the package."""

from __future__ import annotations

import difflib
from pathlib import Path

import click

from fabric_fl.cli.support.output import Output, with_output

_PACKAGE = Path(__file__).parents[1]


def pages() -> dict[str, Path]:
    """Return the Markdown file of each page of the manual, by name, from the installed package or a checkout."""
    folder = _PACKAGE / "docs" if (_PACKAGE / "docs").is_dir() else _PACKAGE.parent / "docs"
    return {file.stem: file for file in sorted(folder.rglob("*.md"))}


def _find_manual_page(_context: click.Context, _argument: click.Parameter, given: str | None) -> Path | None:
    if given is None:
        return None
    known, name = pages(), Path(given.partition("#")[0]).stem.lower()
    if name not in known:
        similar = difflib.get_close_matches(name, known, n=1)
        advice = f"Did you mean {similar[0]}?" if similar else "`fabric-fl docs` lists the pages."
        raise click.BadParameter(f"the manual has no page {given!r}. {advice}")
    return known[name]


@click.command()
@click.argument("page", required=False, callback=_find_manual_page)
@with_output
def docs(page: Path | None, out: Output) -> None:
    """Print a PAGE of the manual, or list the pages."""
    if page is None:
        titles = {name: _markdown_title(file) for name, file in pages().items()}
        out.table(("PAGE", "TITLE"), titles.items(), titles)
    elif out.is_json:
        out.value({"page": page.stem, "file": str(page), "text": page.read_text("utf-8")})
    else:
        click.echo_via_pager(page.read_text("utf-8").rstrip())


def _markdown_title(page: Path) -> str:
    return next((line[2:] for line in page.read_text("utf-8").splitlines() if line.startswith("# ")), "")
