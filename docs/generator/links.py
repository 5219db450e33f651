"""Links that work in the repository, made to work in the site.

The README is the site's first page, and docs/ is its root. Any other file or folder to which a page links becomes a
page below files/, because the project has no public address to point to.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from .text import block, escaped, page

_CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]+`|\[([^]\n]*)\]\((?!\w+:|#)([^)#]+)(#[^)]*)?\)", re.M | re.S)


def site_path(path: str) -> str:
    """Return where a file of the repository is in the site."""
    if path == "README.md":
        return "index.md"
    if path == "docs/README.md":
        return "contents.md"
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    return f"files/{path.removesuffix('.md')}.md"


def linked(path: str, text: str) -> Iterator[str]:
    """Yield the files to which the page at `path` links. All paths are relative to the repository."""
    return (_target(path, match[2]) for match in _CODE_OR_LINK.finditer(text) if match[2])


def relinked(path: str, text: str, left_out: Iterable[str] = ()) -> str:
    """Return a page with the links of the site. Links to the files `left_out` become text."""
    absent = set(left_out)

    def link(match: re.Match[str]) -> str:
        if not match[2]:
            return match[0]
        if (target := _target(path, match[2])) in absent:
            return match[1]
        relative = posixpath.relpath(site_path(target), posixpath.dirname(site_path(path)) or ".")
        return f"[{match[1]}]({relative}{match[3] or ''})"

    return _CODE_OR_LINK.sub(link, text)


def shown(root: Path, path: str) -> str:
    """Return a page that shows a file or a folder of the repository."""
    file = root / path
    if file.suffix == ".md":
        return file.read_text("utf-8")
    if file.is_dir():
        names = sorted(each.name for each in file.iterdir() if not each.name.startswith((".", "__")))
        parts = ["This folder of the repository contains:", block("\n".join(names))]
    elif file.suffix == ".ipynb":
        cells = [(cell["cell_type"], "".join(cell["source"])) for cell in json.loads(file.read_bytes())["cells"]]
        parts = [block(source, "python" if kind == "code" else "markdown") for kind, source in cells]
    else:
        parts = [block(file.read_text("utf-8"), file.suffix.lstrip(".") or "text")]
    return page([f"# {escaped(path)}", *parts])


def _target(path: str, link: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(path), link))
