"""The commands of docs/companies.md, grouped by heading and by the company that runs them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs" / "companies.md"
_RELEASED = Path(__file__).with_name("released_steps.md")
_BLOCK = re.compile(r"^```sh\n# (.*?)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_SENT = re.compile(r"^# send (\S+) to (.*)$", re.MULTILINE)


@dataclass(frozen=True)
class Block:
    """Commands.

    Attributes:
        who: The companies that run them.
        script: As it stands on the page.
        sent: What each sends afterwards, and to whom.
    """

    who: tuple[str, ...]
    script: str
    sent: tuple[tuple[str, tuple[str, ...]], ...]


def blocks(heading: str, everybody: tuple[str, ...], instead: Mapping[str, str] | None = None) -> list[Block]:
    """Return the blocks under a heading that say by their first line who runs them, in order."""
    text = PAGE.read_text() + _RELEASED.read_text()
    section = re.search(rf"^#+ {re.escape(heading)}$(.*?)(?=^#|\Z)", _without_comments(text), re.MULTILINE | re.DOTALL)
    assert section, heading
    start, end = section.span(1)
    blocks, text = [], text[start:end]
    for name, other in (instead or {}).items():
        text = text.replace(f"# {name}, ", "# \0, ").replace(name, other).replace("\0", name)  # Lists stay whole.
    for who, script in _BLOCK.findall(text):
        sent = tuple((file, _companies(to, everybody)) for file, to in _SENT.findall(script))
        blocks.append(Block(_companies(who.partition(", ")[0] if "every" in who else who, everybody), script, sent))
    return blocks


def example() -> str:
    """Return the consortium.yaml from which released versions founded a network."""
    (text,) = re.findall(r"^```yaml\n(schema: 1\n.*?)^```$", _RELEASED.read_text(), re.MULTILINE | re.DOTALL)
    return str(text)


def _companies(text: str, everybody: tuple[str, ...]) -> tuple[str, ...]:
    return everybody if text in ("every company", "the others") else tuple(text.split(", "))


def _without_comments(text: str) -> str:
    """Return the page with its comments in blocks made no headings; every character stays where it is."""
    return re.sub(
        r"^```\w*$.*?^```$", lambda match: match.group().replace("#", "*"), text, flags=re.MULTILINE | re.DOTALL
    )
