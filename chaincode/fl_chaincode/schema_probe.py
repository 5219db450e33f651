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
    """A placeholder for a value, which collects the schema of the decoders that are applied to it.

    Attributes:
        schema: the schema collected so far; empty until a form is applied.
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
        """Record that the decoder has read all fields of the JSON object that this probe stands in for."""
        self._run.closed.append(self._path)


@dataclass
class _ProbeRun:
    """The state of one run of a decoder: the choices to make, the choices seen, and the objects completed."""

    chosen: Mapping[Path, str]
    choices: dict[Path, Sequence[str]] = field(default_factory=dict)
    closed: list[Path] = field(default_factory=list)


def describe(what: str, decode: Callable[[str, Any], Any]) -> Schema:
    """Return the JSON Schema of the values that an argument decoder accepts."""
    schema, run = _run_decoder(what, decode, {})
    fields = {path: choices for path, choices in run.choices.items() if path[-2:-1] == ("properties",)}
    for path, choices in sorted(fields.items(), key=lambda item: -len(item[0])):  # the innermost first
        variants = [_subschema_at_path(_run_decoder(what, decode, {path: choice})[0], path[:-2]) for choice in choices]
        if any(variant != variants[0] for variant in variants):
            _replace_subschema(schema, path[:-2], {"oneOf": _distinct_variants(variants, path[-1], choices)})
    return schema


def _run_decoder(what: str, decode: Callable[[str, Any], Any], chosen: Mapping[Path, str]) -> tuple[Schema, _ProbeRun]:
    """Run an argument decoder once on a recording probe, with fixed choices; return the schema and the run."""
    run = _ProbeRun(chosen)
    probe = Probe(run)
    try:
        decode(what, probe)
    except FLError:  # examples need not go together, once every field has been taken
        if not any(len(path) <= 1 for path in run.closed):
            raise
    return probe.schema, run


def _distinct_variants(variants: Sequence[Schema], field: str, choices: Sequence[str]) -> list[Schema]:
    """Return an argument's distinct schema variants, each with the values of `field` that lead to it."""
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
    for name in path:
        schema = schema[int(name)] if isinstance(schema, list) else schema[name]
    return schema


def _replace_subschema(schema: Schema, path: Path, value: Schema) -> None:
    target = _subschema_at_path(schema, path)
    target.clear()
    target.update(value)
