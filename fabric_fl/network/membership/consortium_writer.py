"""Write consortium.yaml, or change a member while preserving the file's comments."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator, Mapping
from typing import Any

import yaml

from fabric_fl.network.consortium import GUEST_QUOTA_GB, Address, Batch, Consortium, Guest, Organisation
from fabric_fl.network.consortiumfile import SCHEMA, read_consortium
from fabric_fl.network.errors import ConsortiumError


def with_member(text: str, member: Organisation | Guest) -> str:
    """Return the text of a consortium.yaml with a member added, keeping comments if the layout allows it.

    Raises:
        ConsortiumError: The text is not valid, or would not be with the member, e.g. because its name is taken.
    """
    before, lines = read_consortium(text), text.splitlines(keepends=True)
    if isinstance(member, Guest):
        wanted, items = dataclasses.replace(before, guests=(*before.guests, member)), _entry_positions(text, "guests")
    else:
        wanted = dataclasses.replace(before, organisations=(*before.organisations, member))
        items = _entry_positions(text, "organisations")
    indent, _, end = items[-1] if items else (2, 0, len(lines) - 1)
    lines[end] = lines[end].rstrip("\r\n") + ("\n" if items else "\nguests:\n")
    lines[end + 1 : end + 1] = _member_yaml_lines(member, indent)
    return _text_or_regenerated("".join(lines), wanted)


def without_member(text: str, name: str) -> str:
    """Return the text of a consortium.yaml without a member, and without the guests whose operator it is.

    Raises:
        ConsortiumError: The text is not valid.
    """
    before, lines = read_consortium(text), text.splitlines(keepends=True)
    kept = dataclasses.replace(
        before,
        organisations=tuple(each for each in before.organisations if each.name != name),
        guests=tuple(each for each in before.guests if name not in (each.name, each.operator)),
    )
    gone = [range(start, end + 1) for member, (_, start, end) in _positions(text).items() if member not in kept.members]
    lines = [line for number, line in enumerate(lines) if not any(number in span for span in gone)]
    return _text_or_regenerated("".join(line for line in lines if kept.guests or not line.startswith("guests:")), kept)


def with_store(text: str, name: str, url: str) -> str:
    """Return the text of a consortium.yaml in which a member's `blobs` is `url`.

    Raises:
        ConsortiumError: The text is not valid.
    """
    before = read_consortium(text)
    member = next(member for member in before.members if member.name == name)
    wanted = before.with_member(dataclasses.replace(member, blobs=url))
    return _text_or_regenerated(_with_field(text, "blobs", {member: _scalar(url)}), wanted)


def with_orderers(text: str, orderers: Mapping[str, tuple[Address, ...]]) -> str:
    """Return the text of a consortium.yaml in which the members with these names run these orderers.

    Raises:
        ConsortiumError: The text is not valid, or would not be, e.g. because an address is in use.
    """
    wanted = read_consortium(text)
    changed = {each: orderers[each.name] for each in wanted.organisations if each.name in orderers}
    for member, addresses in changed.items():
        wanted = wanted.with_member(dataclasses.replace(member, orderers=addresses))
    values = {member: _yaml_flow_list(addresses) if addresses else "" for member, addresses in changed.items()}
    return _text_or_regenerated(_with_field(text, "orderers", values), wanted)


def _with_field(text: str, key: str, values: Mapping[Any, str]) -> str:
    """Return the text with one field set in the entries of some members; the value "" removes it."""
    lines = text.splitlines(keepends=True)
    for member, (indent, start, end) in sorted(_positions(text).items(), key=lambda item: -item[1][1]):
        if member in values:
            kept = [
                line.rstrip("\r\n") + "\n" for line in lines[start : end + 1] if not line.lstrip().startswith(f"{key}:")
            ]
            lines[start : end + 1] = [
                *kept,
                *([f"{' ' * indent}  {key}: {values[member]}\n"] if values[member] else []),
            ]
    return "".join(lines)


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
    entries = [line for organisation in consortium.organisations for line in _member_yaml_lines(organisation, 2)]
    entries += ["guests:\n"] if consortium.guests else []
    entries += [line for guest in consortium.guests for line in _member_yaml_lines(guest, 2)]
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


def _positions(text: str) -> dict[Organisation | Guest, tuple[int, int, int]]:
    """Return the result of `_entry_positions` by member, for both lists."""
    consortium = read_consortium(text)
    positions: dict[Organisation | Guest, tuple[int, int, int]] = {}
    for key, members in (("organisations", consortium.organisations), ("guests", consortium.guests)):
        positions |= dict(zip(members, _entry_positions(text, key), strict=False))
    return positions


def _entry_positions(text: str, key: str) -> list[tuple[int, int, int]]:
    """Locate each item of the list `organisations` or `guests` in the text of a consortium.yaml.

    Returns:
        For each item, the column of its leading "-", and the numbers of its first and last line. The list is empty if
        the key is missing, or the YAML uses flow style (`[...]`).
    """
    root: Any = yaml.compose(text, Loader=yaml.SafeLoader)
    sequence = next((value for name, value in root.value if name.value == key), None)
    if sequence is None or sequence.flow_style:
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


def _member_yaml_lines(member: Organisation | Guest, indent: int) -> list[str]:
    """Return the lines of a member's entry in consortium.yaml, as a list item indented by `indent` spaces."""
    fields = {"name": _scalar(member.name), "msp_id": _scalar(member.msp_id)}
    if isinstance(member, Guest):
        quota = "" if member.quota_gb == GUEST_QUOTA_GB else str(member.quota_gb)
        fields |= {"operator": _scalar(member.operator), "quota_gb": quota}
    else:
        fields |= {
            "peers": _yaml_flow_list(member.peers),
            "orderers": _yaml_flow_list(member.orderers) if member.orderers else "",
            "ca": _scalar(str(member.ca)),
            "chaincode": _scalar(str(member.chaincode)),
        }
    fields["blobs"] = _scalar(member.blobs) if member.blobs else ""
    lines = [f"{name}: {value}\n" for name, value in fields.items() if value]
    return [" " * indent + ("- " if number == 0 else "  ") + line for number, line in enumerate(lines)]


def _yaml_flow_list(values: tuple[Any, ...]) -> str:
    return f"[{', '.join(_scalar(str(value)) for value in values)}]"


def _scalar(text: str) -> str:
    """Return text as a YAML scalar, quoted if it would otherwise be parsed differently."""
    try:
        plain = yaml.safe_load(f"[{text}]") == [text]
    except yaml.YAMLError:
        plain = False
    return text if plain else json.dumps(text)
