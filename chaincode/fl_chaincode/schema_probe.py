"""Derive a contract argument's JSON Schema by running its decoder on a probe, which records what is asked of it.

A `Probe` is passed to the decoder instead of an argument. Each `args.Form` or `args.Fields` that is applied to it
records its schema and returns an example, so the description cannot differ from the decoder. If the decoder branches on
a choice (``{"rule": "median"}`` or ``{"rule": "krum", …}``), it is run once for each choice.

References:
    https://json-schema.org/draft/2020-12
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from fl_chaincode.errors import FLError

Schema = dict[str, Any]
Path = tuple[str, ...]


class Probe:
    """A stand-in for an argument's value, which records the JSON Schema of each decoder that is applied to it.

    Attributes:
        schema: the JSON Schema recorded so far; empty until a decoder is applied.
    """

    def __init__(self, run: "_ProbeRun", path: Path = ()) -> None:
        self.schema: Schema = {}
        self._run = run
        self._path = path

    def part(self, *path: str) -> "Probe":
        """Return a child probe that records the schema of a field or item, located at `path` in this probe's schema."""
        return Probe(self._run, (*self._path, *path))

    def choose(self, choices: Sequence[str]) -> str:
        """Record the values that an enumerated field allows, and return the one to try in this run of the decoder."""
        self._run.choices[self._path] = choices
        return self._run.chosen.get(self._path, choices[0])

    def close(self) -> None:
        """Record that the decoder has read every field of the JSON object that this placeholder represents."""
        self._run.closed.append(self._path)


@dataclass
class _ProbeRun:
    """What the probes share during one run of an argument decoder. All paths are positions in the JSON Schema.

    Attributes:
        chosen: the value that each enumerated field is to take in this run.
        choices: the allowed values of each enumerated field that the decoder has read.
        closed: the JSON objects whose fields the decoder has read completely.
    """

    chosen: Mapping[Path, str]
    choices: dict[Path, Sequence[str]] = field(default_factory=dict)
    closed: list[Path] = field(default_factory=list)


def describe(what: str, decode: Callable[[str, Any], Any]) -> Schema:
    """Return the JSON Schema of the values that an argument decoder accepts."""
    schema, run = _run_decoder(what, decode, {})
    # A field's path ends with ("properties", its name), so `path[:-2]` is the object that has the field. If that
    # object's schema depends on the field's value, it is replaced by a "oneOf" of its variants.
    fields = {path: choices for path, choices in run.choices.items() if path[-2:-1] == ("properties",)}
    for path, choices in sorted(fields.items(), key=lambda item: -len(item[0])):  # the innermost first
        variants = [_subschema_at_path(_run_decoder(what, decode, {path: choice})[0], path[:-2]) for choice in choices]
        if any(variant != variants[0] for variant in variants):
            _replace_subschema(schema, path[:-2], {"oneOf": _distinct_variants(variants, path[-1], choices)})
    return schema


def _run_decoder(what: str, decode: Callable[[str, Any], Any], chosen: Mapping[Path, str]) -> tuple[Schema, _ProbeRun]:
    """Run an argument decoder on a `Probe` instead of a value; return the JSON Schema and the state that it recorded.

    `chosen` gives, by schema path, the value that an enumerated field takes in this run; by default it takes its first.
    """
    run = _ProbeRun(chosen)
    probe = Probe(run)
    try:
        decode(what, probe)
    except FLError:  # Example values may contradict each other, which is harmless once the outermost object is read.
        if not any(len(path) <= 1 for path in run.closed):  # The outermost object's path has at most one item.
            raise
    return probe.schema, run


def _distinct_variants(variants: Sequence[Schema], field: str, choices: Sequence[str]) -> list[Schema]:
    """Merge the equal JSON Schemas in `variants`, and restrict `field` in each to the values for which it applies.

    `variants[i]` is the schema of an object whose enumerated field `field` has the value `choices[i]`.
    """
    distinct: list[Schema] = []
    taken: list[list[str]] = []
    for variant, choice in zip(variants, choices, strict=True):
        if variant in distinct:
            taken[distinct.index(variant)].append(choice)
        else:
            distinct.append(variant)
            taken.append([choice])
    return [
        {**variant, "properties": {**variant["properties"], field: {"enum": names}}}
        for variant, names in zip(distinct, taken, strict=True)
    ]


def _subschema_at_path(schema: Any, path: Path) -> Any:
    """Return the part of a JSON Schema at `path`, whose items are keys of objects or indices of lists."""
    for name in path:
        schema = schema[int(name)] if isinstance(schema, list) else schema[name]
    return schema


def _replace_subschema(schema: Schema, path: Path, value: Schema) -> None:
    target = _subschema_at_path(schema, path)
    target.clear()
    target.update(value)
