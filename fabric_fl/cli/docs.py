"""`fabric-fl docs`: the manual, which is installed with the package."""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click

from fabric_fl.cli.support.output import Output, aligned, with_output

_PACKAGE = Path(__file__).parents[1]


def pages() -> dict[str, Path]:
    """Return the Markdown file of each page of the manual, by name, from the installed package or a checkout."""
    folder = _PACKAGE / "docs" if (_PACKAGE / "docs").is_dir() else _PACKAGE.parent / "docs"
    return {file.stem: file for file in sorted(folder.glob("*/*.md"))}


def contents() -> dict[str, list[str]]:
    """Return the names of the pages in each part of the manual, such as "Train", in the order of its site."""
    import yaml

    shipped = _PACKAGE / "docs" / "site.yml"
    settings = shipped if shipped.is_file() else _PACKAGE.parent / "docs" / "generator" / "site.yml"
    names = {f"{file.parent.name}/{file.name}": name for name, file in pages().items()}
    return {
        title: [names[path] for path in _paths(entries) if path in names]  # The site also has generated pages.
        for part in yaml.safe_load(settings.read_text("utf-8"))["nav"]
        for title, entries in part.items()
    }


def _paths(entry: Any) -> Iterator[str]:
    if isinstance(entry, str):
        yield entry
    else:
        for each in entry.values() if isinstance(entry, dict) else entry:
            yield from _paths(each)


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
        out.text(_listed(titles), titles)
    elif out.is_json:
        out.value({"page": page.stem, "file": str(page), "text": page.read_text("utf-8")})
    else:
        click.echo_via_pager(page.read_text("utf-8").rstrip())


def _listed(titles: dict[str, str]) -> str:
    lines = dict(zip(titles, aligned([(f"  {name}", title) for name, title in titles.items()], width=0), strict=True))
    return "\n\n".join("\n".join([f"{part}:", *(lines[name] for name in names)]) for part, names in contents().items())


def _markdown_title(page: Path) -> str:
    return next((line[2:] for line in page.read_text("utf-8").splitlines() if line.startswith("# ")), "")
