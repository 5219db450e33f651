"""`python -m docs.generator.fields` writes each task field's meaning and default into the page of settings."""

from __future__ import annotations

import re
from pathlib import Path

from fabric_fl.tasks.taskfields import FIELDS

from .text import table

PAGE = Path(__file__).parents[1] / "reference/task-settings.md"
_BLOCK = re.compile(r"(?<=<!-- fields -->\n).*(?=<!-- /fields -->)", re.DOTALL)
_CODE_OR_YAML = re.compile(r"(`[^`]+`)|\{[^}]*\}|\[[^]]*\]")


def updated_page() -> str:
    """Return the page's text with the table of the present fields."""
    rows = (
        (f"`{name}`", _yaml_as_code(field.meaning), _yaml_as_code(field.default_text().removeprefix("Default: ")))
        for name, field in FIELDS.items()
    )
    before, after = _BLOCK.split(PAGE.read_text("utf-8"))
    return f"{before}{table(('field', 'meaning', 'default'), rows)}\n{after}"


def _yaml_as_code(text: str) -> str:
    return _CODE_OR_YAML.sub(lambda match: match[1] or f"`{match[0]}`", text)


if __name__ == "__main__":
    PAGE.write_text(updated_page(), "utf-8")
