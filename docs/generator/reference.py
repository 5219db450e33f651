"""The reference, from the same sources as `help()`, `--help`, `task fields`, `fl:Describe` and `explain`."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path

import click

from fabric_fl import Participant
from fabric_fl.cli import main
from fabric_fl.cli.support.error_codes import Explanation, explanations
from fabric_fl.learning.registry import KINDS
from fabric_fl.notices.codes import GROUPS
from fl_chaincode.reference import render

from .text import block, escaped, page, table

Pages = Iterator[tuple[str, str]]
"""The text of each page, after its path below reference/."""

_FURTHER_NAMES = {
    "results": (
        "Scores and history",
        "fabric_fl.sdk.result.Scores",
        "fabric_fl.sdk.result.Score",
        "fabric_fl.sdk.history.History",
        "fabric_fl.sdk.history.OrganisationMetrics",
        "fabric_fl.sdk.rounds.CommittedRound",
    ),
    "ledger": ("me.ledger", "fabric_fl.ledger.client.FLLedger"),
}
"""The types that public calls return, after the title of its page."""


def pages(docs: Path) -> dict[str, str]:
    """Return the text of each page of the reference by its path in the site."""
    parts = (
        _python((docs / "reference/api.md").read_text("utf-8")),
        _commands(),
        _model_fields(),
        _contract(),
        _errors(),
    )
    return {f"reference/{path}": text for part in parts for path, text in part}


def _python(guide: str) -> Pages:
    """Yield a page for each module in the guide's table of public names. mkdocstrings fills in each `:::` line."""
    for module, names in re.findall(r"^\| `((?:fabric_fl|fl_\w+)[\w.]*)` \| (.*) \|$", guide, re.MULTILINE):
        calls = [
            f"::: {module}.{name}" + (_participant_options(guide) if name == "Participant" else "")
            for name in re.findall(r"`(\w+)`", names)
        ]
        yield f"python/{module}.md", page([f"# {escaped(module)}", *calls])
    for name, (title, *paths) in _FURTHER_NAMES.items():
        yield f"python/{name}.md", page([f"# {title}", *(f"::: {path}" for path in paths)])


def _participant_options(guide: str) -> str:
    """Return the options of mkdocstrings that list the guide's main calls before the other members."""
    main_calls = re.findall(r"^\| \[?`me\.(\w+)\(", guide, re.MULTILINE)
    others = [name for name in vars(Participant) if not name.startswith("_")]
    return f"\n    options:\n      members: [{', '.join(dict.fromkeys((*main_calls, *others)))}]"


def _commands() -> Pages:
    root = click.Context(main, info_name="fabric-fl")
    children = list(_children(root))
    listed = [f"- [{child.info_name}]({child.info_name}.md): {_summary(child.command)}" for child in children]
    yield "commands/index.md", page([*_command(root, "#"), "\n".join(listed)])
    for child in children:
        yield f"commands/{child.info_name}.md", page(_command_tree(child, "#"))


def _children(context: click.Context) -> Iterator[click.Context]:
    if isinstance(group := context.command, click.Group):
        for name in group.list_commands(context):
            if (command := group.get_command(context, name)) is not None:
                yield click.Context(command, info_name=name, parent=context)


def _summary(command: click.Command) -> str:
    return escaped(command.get_short_help_str(limit=200))


def _command_tree(context: click.Context, level: str) -> Iterator[str]:
    yield from _command(context, level)
    for child in _children(context):
        yield from _command_tree(child, level + "#")


def _command(context: click.Context, level: str) -> Iterator[str]:
    command = context.command
    yield f"{level} {context.command_path.removeprefix('fabric-fl ')}"
    yield block(" ".join([context.command_path, *command.collect_usage_pieces(context)]))
    for text in (command.help, command.epilog):
        for paragraph in inspect.cleandoc(text or "").partition("\f")[0].split("\n\n"):
            is_verbatim = paragraph.startswith("\b")  # click's mark for lines that it must not wrap
            yield block(paragraph.lstrip("\b\n")) if is_verbatim else escaped(paragraph)
    records = filter(None, (parameter.get_help_record(context) for parameter in command.params))
    yield table(("option", "meaning"), ((f"`{names}`", meaning) for names, meaning in records if meaning))


def _model_fields() -> Pages:
    parts = ["# Fields under `model`", "[Settings of a task](task-settings.md#fields) has the other fields."]
    for name, kind in KINDS.items():
        if kind.describe:
            fields = table(("field", "meaning"), ((f"`{field}`", text) for field, text in kind.fields.items()))
            parts += [f"## kind: {name}", fields or "This kind has no fields."]
    yield "model-fields.md", page(parts)


def _contract() -> Pages:
    text = render().partition("\n## Codes\n")[0] + "\n## Codes\n\nSee [all error codes](errors/index.md).\n"
    yield "contract.md", re.sub(r"(`[^`\n]+`)|<", lambda match: match[1] or "&lt;", text)


def _errors() -> Pages:
    """Yield a page for the codes of each family, such as FL-DATA; small families share one."""
    families = {name: list(codes) for name, codes in groupby(explanations().values(), _family)}
    rare = [codes[0] for codes in families.values() if len(codes) == 1]
    shown = {name: codes for name, codes in families.items() if len(codes) > 1} | {"Others": rare}
    listed = [
        "- " + ", ".join(f"[{each.code}]({name.lower()}.md#{each.code.lower()})" for each in codes)
        for name, codes in shown.items()
    ]
    introduction = "`fabric-fl explain CODE` prints the same. In a message, … stands for what is filled in."
    yield "errors/index.md", page(["# All error codes", introduction, "\n".join(listed)])
    for name, codes in shown.items():
        parts = _warnings(codes) if name == "FL-WARN" else (part for each in codes for part in _error(each))
        yield f"errors/{name.lower()}.md", page([f"# {name}", *parts])


def _warnings(codes: Iterable[Explanation]) -> Iterator[str]:
    """Yield a section for each group of warnings, with the meaning of each code."""
    known = {each.code for each in codes}
    yield "[Warnings](../warnings.md) says how to silence a code or a group, or make it an error."
    for name, group in GROUPS.items():
        if listed := sorted(known & group.meanings.keys()):
            yield from (f"## {group.title}", f"{group.response} A filter calls this group `{name}`.")
            for code in listed:
                yield from (f"### {code}", escaped(group.meanings[code]))


def _family(error: Explanation) -> str:
    return "-".join(error.code.split("-")[:2])


def _error(error: Explanation) -> Iterator[str]:
    yield f"## {error.code}"
    yield from map(escaped, error.meanings)
    yield "\n".join(
        f"- {escaped(case.message)}" + (f" <br>*{escaped(case.remedy)}*" if case.remedy else "") for case in error.cases
    )
    if error.remedies:
        yield "**What to do:** " + " ".join(map(escaped, error.remedies))
    if error.exceptions:
        yield "In Python: " + ", ".join(f"`{name}`" for name in error.exceptions)
