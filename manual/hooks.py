"""The hooks that mkdocs.yml names. They add pages in memory, and write nothing into docs/."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

from manual import links, reference

_ROOT = Path(__file__).parents[1]
_LOADED = re.compile(r'<(?!a )\w+ [^>]*\b(?:src|href)="((?:https?:)?//[^"]*)')
_UNSEARCHED = "---\nsearch: {exclude: true}\n---\n"


def on_config(config: MkDocsConfig) -> None:
    """Give headings the anchors that they have on GitHub, so that one link works in both places."""
    config.mdx_configs["toc"]["slugify"] = lambda title, _: re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Add the README, the files to which pages link, and the reference."""
    paths = ["README.md", *(f"docs/{file.src_uri}" for file in files.documentation_pages())]
    written = {path: (_ROOT / path).read_text("utf-8") for path in paths}
    targets = {target for path, text in written.items() for target in links.linked(path, text)}
    # A link to a missing file stays, so that mkdocs reports it.
    others = sorted(path for path in targets - written.keys() if (_ROOT / path).exists() and path[:5] != "docs/")

    def add(path: str, text: str, inclusion: InclusionLevel = InclusionLevel.INCLUDED) -> None:
        files.append(File.generated(config, path, content=text, inclusion=inclusion))

    add("index.md", links.relinked("README.md", written["README.md"]))
    add("site.css", Path(__file__).with_name("site.css").read_text("utf-8"))
    for path in others:
        text = links.shown(_ROOT, path)
        left_out = [target for target in links.linked(path, text) if target not in {*written, *others}]
        add(links.site_path(path), _UNSEARCHED + links.relinked(path, text, left_out), InclusionLevel.NOT_IN_NAV)
    generated = reference.pages(_ROOT / "docs")
    for path, text in generated.items():
        add(path, text)
    config.nav = _with_folders(config.nav, generated)


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    """Point a written page's links at the site's pages."""
    return markdown if page.file.generated_by else links.relinked(f"docs/{page.file.src_uri}", markdown)


def on_post_page(output: str, page: Page, **_: Any) -> None:
    """Fail the strict build if a page would load something from another host."""
    for address in _LOADED.findall(output):
        logging.getLogger("mkdocs").warning("%s loads %s from another host", page.file.src_uri, address)


def _with_folders(entry: Any, generated: Iterable[str]) -> Any:
    """Return the navigation, with the pages of each folder of the reference in place of the folder's name."""
    if isinstance(entry, list):
        return [_with_folders(each, generated) for each in entry]
    if isinstance(entry, dict):
        return {title: _with_folders(each, generated) for title, each in entry.items()}
    return [path for path in generated if path.startswith(f"{entry}/")] or entry
