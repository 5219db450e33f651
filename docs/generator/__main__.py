"""Builds the manual's site with Zensical. Its sources are gathered in build/manual; nothing is written into docs/."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import yaml

from . import links, reference
from .text import with_columns_marked

_HERE = Path(__file__).parent
_ROOT = _HERE.parents[1]
_BUILD = _ROOT / "build" / "manual"
_LOADED = re.compile(r'<(?!a )\w+ [^>]*\b(?:src|href)="((?:https?:)?//[^"]*)')
_UNSEARCHED = "---\nsearch: {exclude: true}\n---\n"


def main() -> None:
    """Build the site, and fail on a broken link or if a page would load something from another host."""
    shutil.rmtree(_BUILD, ignore_errors=True)
    shutil.copytree(_ROOT / "docs", _BUILD / "docs", ignore=shutil.ignore_patterns("*.md", _HERE.name))
    shutil.copy(_HERE / "site.css", _BUILD / "docs")
    generated = reference.pages(_ROOT / "docs")
    for path, text in (_written_pages() | generated).items():
        file = _BUILD / "docs" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, "utf-8")
    settings = yaml.safe_load((_HERE / "site.yml").read_text("utf-8"))
    settings["nav"] = _with_folders(settings["nav"], generated)
    (_BUILD / "site.yml").write_text(yaml.safe_dump(settings, sort_keys=False), "utf-8")

    build = [sys.executable, "-m", "zensical", "build", "--strict", "--config-file", str(_BUILD / "site.yml")]
    if status := subprocess.call(build):
        sys.exit(status)
    for file in sorted((_BUILD / "site").rglob("*.html")):
        if loaded := _LOADED.search(file.read_text("utf-8")):
            sys.exit(f"{file} loads {loaded[1]} from another host. Put a copy into docs/, and link to that.")


def _written_pages() -> dict[str, str]:
    """Return the README, the pages of docs/ and the files to which they link, each by its path in the site."""
    paths = ["README.md", *(file.relative_to(_ROOT).as_posix() for file in _ROOT.glob("docs/**/*.md"))]
    written = {path: (_ROOT / path).read_text("utf-8") for path in paths}
    pages = {links.site_path(path): with_columns_marked(links.relinked(path, text)) for path, text in written.items()}
    targets = {target for path, text in written.items() for target in links.linked(path, text)}
    # A link to a missing file stays, so that Zensical reports it.
    others = {path for path in targets - written.keys() if (_ROOT / path).exists() and not path.startswith("docs/")}
    for path in others:
        text = links.shown(_ROOT, path)
        left_out = set(links.linked(path, text)) - written.keys() - others
        pages[links.site_path(path)] = _UNSEARCHED + links.relinked(path, text, left_out)
    return pages


def _with_folders(entry: Any, generated: Iterable[str]) -> Any:
    """Return the navigation, with the pages of each folder of the reference in place of the folder's name."""
    if isinstance(entry, list):
        return [_with_folders(each, generated) for each in entry]
    if isinstance(entry, dict):
        return {title: _with_folders(each, generated) for title, each in entry.items()}
    return [path for path in generated if path.startswith(f"{entry}/")] or entry


if __name__ == "__main__":
    main()
