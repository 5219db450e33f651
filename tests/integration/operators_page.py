"""The commands of docs/operate/companies.md, grouped by heading and by the company that runs them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from pages import Page

_RELEASED = Path(__file__).with_name("released_steps.md")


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
    page = Page(Page.read("companies.md").text + _RELEASED.read_text())
    steps = [step for step in page.steps if step.heading == heading and step.who]
    assert steps, heading
    blocks = []
    for written in steps:
        text = written.text
        for name, other in (instead or {}).items():
            text = text.replace(f"# {name}, ", "# \0, ").replace(name, other).replace("\0", name)  # Lists stay whole.
        step = replace(written, text=text)
        who = step.who.partition(", ")[0] if "every" in step.who else step.who
        sent = tuple((file, _companies(to, everybody)) for file, to in step.sent)
        blocks.append(Block(_companies(who, everybody), text.partition("\n")[2], sent))
    return blocks


def example() -> str:
    """Return the consortium.yaml from which released versions founded a network."""
    (block,) = Page(_RELEASED.read_text()).blocks("yaml")
    return block.text


def _companies(text: str, everybody: tuple[str, ...]) -> tuple[str, ...]:
    return everybody if text in ("every company", "the others") else tuple(text.split(", "))
