"""Write consortium.yaml, or add or remove a member while preserving the file's comments."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator
from typing import Any

import yaml

from fabric_fl.network.consortium import Batch, Consortium, Organisation
from fabric_fl.network.consortiumfile import SCHEMA, read_consortium
from fabric_fl.network.errors import ConsortiumError


def with_member(text: str, organisation: Organisation) -> str:
    """Return the text of a consortium.yaml with an organisation added, keeping comments if the layout allows it.

    Raises:
        ConsortiumError: The text is not valid, or would not be with the organisation, e.g. because its name is taken.
    """
    before = read_consortium(text)
    wanted = dataclasses.replace(before, organisations=(*before.organisations, organisation))
    items = _entry_positions(text)
    lines = text.splitlines(keepends=True)
    if items:
        indent, _, end = items[-1]
        lines[end] = lines[end].rstrip("\r\n") + "\n"
        lines[end + 1 : end + 1] = _organisation_yaml_lines(organisation, indent)
    return _text_or_regenerated("".join(lines), wanted)


def without_member(text: str, name: str) -> str:
    """Return the text of a consortium.yaml without an organisation.

    Raises:
        ConsortiumError: The text is not valid.
    """
    before = read_consortium(text)
    kept = tuple(organisation for organisation in before.organisations if organisation.name != name)
    items = _entry_positions(text)
    lines = text.splitlines(keepends=True)
    for organisation, (_, start, end) in zip(before.organisations, items, strict=False):
        if organisation.name == name:
            del lines[start : end + 1]
    return _text_or_regenerated("".join(lines), dataclasses.replace(before, organisations=kept))


def render_consortium(consortium: Consortium) -> str:
    """Return the text of a consortium.yaml for a consortium."""
    lines = [f"schema: {SCHEMA}", f"channel: {_scalar(consortium.channel)}"]
    if consortium.chaincode != "fl":
        lines.append(f"chaincode: {_scalar(consortium.chaincode)}")
    if consortium.endorsement != "majority":
        lines.append(f"endorsement: {_scalar(consortium.endorsement)}")
    if consortium.orderers:
        lines.append(f"orderers: {_yaml_flow_list(consortium.orderers)}")
    if consortium.batch != Batch():
        lines.append(f"batch: {json.dumps(dataclasses.asdict(consortium.batch))}")
    if consortium.fabric is not None:
        lines.append(f"fabric: {json.dumps(dataclasses.asdict(consortium.fabric))}")
    lines.append("organisations:")
    entries = [line for organisation in consortium.organisations for line in _organisation_yaml_lines(organisation, 2)]
    return "\n".join(lines) + "\n" + "".join(entries)


def _text_or_regenerated(text: str, wanted: Consortium) -> str:
    """Return the edited text of a consortium.yaml if it describes `wanted`; otherwise generate the text afresh.

    Editing lines in place keeps comments, but can go wrong in a file with unusual formatting.
    """
    try:
        if read_consortium(text) == wanted:
            return text
    except ConsortiumError:
        pass
    text = render_consortium(wanted)
    read_consortium(text)  # says which line is not valid
    return text


def _entry_positions(text: str) -> list[tuple[int, int, int]]:
    """Locate each item of the `organisations` list in the text of a consortium.yaml.

    Returns:
        For each item, the column of its leading "-", and the numbers of its first and last line. The list is empty if
        the YAML uses flow style (`[...]`).
    """
    root: Any = yaml.compose(text, Loader=yaml.SafeLoader)
    sequence = next(value for name, value in root.value if name.value == "organisations")
    if sequence.flow_style:
        return []
    lines = text.splitlines()
    return [
        (lines[item.start_mark.line].find("-"), item.start_mark.line, max(_last_lines(item))) for item in sequence.value
    ]


def _last_lines(node: Any) -> Iterator[int]:
    """Yield the line number at which each scalar or inline collection within a YAML node ends.

    The end mark of an indented mapping or list is not used, because it would include the comments that follow.
    """
    if isinstance(node, yaml.ScalarNode) or node.flow_style:
        yield node.end_mark.line
    elif isinstance(node, yaml.MappingNode):
        for pair in node.value:
            yield from (line for part in pair for line in _last_lines(part))
    else:
        for part in node.value:
            yield from _last_lines(part)


def _organisation_yaml_lines(organisation: Organisation, indent: int) -> list[str]:
    """Return the lines of an organisation's entry in consortium.yaml, as a list item indented by `indent` spaces."""
    fields = {
        "name": _scalar(organisation.name),
        "msp_id": _scalar(organisation.msp_id),
        "peers": _yaml_flow_list(organisation.peers),
        "orderers": _yaml_flow_list(organisation.orderers) if organisation.orderers else "",
        "ca": _scalar(str(organisation.ca)),
        "chaincode": _scalar(str(organisation.chaincode)),
        "blobs": _scalar(organisation.blobs) if organisation.blobs else "",
    }
    lines = [f"{name}: {value}\n" for name, value in fields.items() if value]
    return [" " * indent + ("- " if number == 0 else "  ") + line for number, line in enumerate(lines)]


def _yaml_flow_list(values: tuple[Any, ...]) -> str:
    """Format values as a one-line YAML list of strings, such as `[a, b]`."""
    return f"[{', '.join(_scalar(str(value)) for value in values)}]"


def _scalar(text: str) -> str:
    """Return text as a YAML scalar, quoted if it would otherwise be parsed differently."""
    try:
        plain = yaml.safe_load(f"[{text}]") == [text]
    except yaml.YAMLError:
        plain = False
    return text if plain else json.dumps(text)
