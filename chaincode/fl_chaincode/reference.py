"""Render the contract's reference page in Markdown, from the response of fl:Describe.

``python -m fl_chaincode.reference`` prints it.
"""

import json
import sys
from collections.abc import Iterator
from typing import Any

from fl_chaincode.caller import Caller
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.memory import MemoryLedger

_HEAD = """\
# Reference of the contract

Every function of the chaincode, every record that it writes and every code that it refuses with. `fl:Describe` returns
the same as JSON (Fabric's contract metadata, arguments as JSON Schema):

    peer chaincode query -C fl -n fl -c '{"Args":["fl:Describe"]}'

Arguments are text; one that is an object is strict JSON: integers only, no field that is not listed, none twice. A call
that is repeated with the same content acts once. A refusal reads `CODE: sentence`, and writes nothing. Writing
functions need a certificate of Fabric's unit client or admin, with the role that is named in its attribute `fl.roles`;
anybody who can query the channel reads.
"""

_KINDS = """
## Records and answers

What has a key is a record, and carries `"schema":1`; numbers in keys have eight digits. The rest are parts of records,
and answers. A field with ? can be absent.
"""


def describe() -> dict[str, Any]:
    """Return the contract's schema (functions, records and error codes), as the query fl:Describe returns it."""
    described: dict[str, Any] = json.loads(MemoryLedger().evaluate(Caller("Anybody"), "fl:Describe"))
    return described


def render() -> str:
    """Render the contract's reference page in Markdown: its functions, records and error codes."""
    described = describe()
    components = described["components"]["schemas"]
    parts = [_HEAD, "## Forms\n\n"]
    parts += [f"- {form}\n" for form in sorted(_string_formats(described)) if ":" in form]
    for contract in sorted(described["contracts"]):
        parts.append(f"\n## {contract}\n")
        parts += [
            _render_function_section(contract, transaction, components)
            for transaction in described["contracts"][contract]["transactions"]
        ]
    parts.append(_KINDS)
    parts += [
        _render_record_section(name, components[name]) for name in sorted(components) if "$id" in components[name]
    ]
    parts.append("\n## Codes\n\n| code | what to do |\n|---|---|\n")
    parts += [f"| `{code}` | {_escape_markdown_cell(text)} |\n" for code, text in sorted(described["errors"].items())]
    return "".join(parts)


def _string_formats(value: Any) -> frozenset[str]:
    """Recursively find the string formats, such as IDs and digests, that a JSON Schema uses."""
    if isinstance(value, list):
        return frozenset().union(*map(_string_formats, value))
    if not isinstance(value, dict):
        return frozenset()
    own = {value["description"]} if "pattern" in value and "description" in value else set()
    return frozenset(own).union(*map(_string_formats, value.values()))


def _render_function_section(contract: str, function: dict[str, Any], components: dict[str, Any]) -> str:
    parameters = function["parameters"]
    names = ", ".join(
        parameter["name"] if parameter["required"] else f"[{parameter['name']}]" for parameter in parameters
    )
    rows = [
        row
        for parameter in parameters
        for row in _argument_rows(parameter["name"], parameter["schema"], parameter["required"], components)
    ]
    lines = [
        f"\n### {contract}:{function['name']}({names})\n",
        f"{function['description']}\n",
        f"{_access_line(function)}\n",
    ]
    if rows:
        lines += [
            "| argument | form |\n|---|---|",
            *(f"| `{path}` | {_escape_markdown_cell(form)} |" for path, form in rows),
            "",
        ]
    return "\n".join(lines)


def _access_line(function: dict[str, Any]) -> str:
    """Return the line of the reference page that says who may call a contract function and what it returns."""
    answer = _describe_schema(function["returns"])
    if "submit" not in function["tag"]:
        return f"Reads. Answers {answer}."
    role = f"role `{function['role']}`" if function["role"] else "any role"
    status = f", organisation {function['participant']}" if function["participant"] else ""
    return f"Writes; {role}{status}. Answers {answer}."


def _argument_rows(
    path: str, schema: dict[str, Any], required: bool, components: dict[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yield a table row (path, description of the format) for a contract argument and each field inside it."""
    note = "" if required else " (may be left out)"
    if "contentSchema" in schema:
        yield path, f"a JSON object{note}"
        yield from _nested_rows(".", components[schema["contentSchema"]["$ref"].rpartition("/")[2]], components)
    else:
        yield path, f"{_describe_schema(schema)}{note}"
        yield from _nested_rows(f"{path}.", schema, components)


def _nested_rows(prefix: str, schema: dict[str, Any], components: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield a table row (path, description of the format) for each field or variant inside a JSON Schema."""
    for name, inner, needed in _schema_properties(schema):
        yield from _argument_rows(f"{prefix}{name}", inner, needed, components)
    for variant in schema.get("oneOf", ()):
        shown = ", ".join(f"{name}: {_describe_schema(inner)}" for name, inner, _ in _schema_properties(variant))
        yield prefix.rstrip(".") or ".", f"either {{{shown}}}"
    for part in schema.get("anyOf", ()):
        yield from _nested_rows(prefix, part, components)
    if "items" in schema:
        yield from _nested_rows(f"{prefix[:-1]}[].", schema["items"], components)


def _schema_properties(schema: dict[str, Any]) -> list[tuple[str, dict[str, Any], bool]]:
    """Return (name, schema, whether required) for each property of a JSON Schema object."""
    return [(name, inner, name in schema["required"]) for name, inner in schema.get("properties", {}).items()]


def _describe_schema(schema: dict[str, Any]) -> str:
    """Describe a JSON Schema in a short English phrase, such as "an integer from 1 to 10"."""
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return f"[{name}](#{name.lower()})"
    if "oneOf" in schema:
        return "an object"
    if "enum" in schema:
        return " or ".join(f"`{choice}`" for choice in schema["enum"])
    if "anyOf" in schema:
        return " or ".join(_describe_schema(part) for part in schema["anyOf"])
    kind = schema.get("type", "any JSON")
    if kind == "integer":
        return _describe_integer_schema(schema)
    if kind == "string":
        return _describe_string_schema(schema)
    if kind == "array":
        min_items, max_items = schema.get("minItems", 0), schema.get("maxItems")
        size = f"{min_items} to {max_items} " if max_items else ""
        return (
            f"a list of {size}{'different ' if schema.get('uniqueItems') else ''}({_describe_schema(schema['items'])})"
        )
    if kind == "object" and schema.get("additionalProperties"):
        return f"an object whose values are {_describe_schema(schema['additionalProperties'])}"
    return {"object": "an object", "boolean": "true or false", "null": "null"}.get(kind, str(kind))


def _describe_integer_schema(schema: dict[str, Any]) -> str:
    if "minimum" not in schema:
        return "an integer"
    low, high = schema["minimum"], schema["maximum"]
    if low == high:
        return f"the integer {low}"
    ends = {MAX_INTEGER: "2^53 - 1", -MAX_INTEGER: "-(2^53 - 1)"}
    return f"an integer from {ends.get(low, low)} to {ends.get(high, high)}"


def _describe_string_schema(schema: dict[str, Any]) -> str:
    if "maxLength" in schema:
        return f"{schema.get('description', 'text')}, {schema['minLength']} to {schema['maxLength']} characters"
    form: str = schema.get("description", "text")
    return form.partition(":")[0]


def _render_record_section(name: str, schema: dict[str, Any]) -> str:
    key = f"\nKey: `{schema['key']}`\n" if "key" in schema else ""
    rows = [
        f"| `{field}`{'' if needed else '?'} | {_escape_markdown_cell(_describe_schema(inner))} |"
        for field, inner, needed in _schema_properties(schema)
    ]
    lines = [
        f"\n### {name}\n",
        f"{schema['description'].replace('``', '`')}\n{key}",
        "| field | type |\n|---|---|",
        *rows,
    ]
    return "\n".join([*lines, ""])


def _escape_markdown_cell(text: str) -> str:
    return text.replace("|", "\\|")


if __name__ == "__main__":
    sys.stdout.write(render())
