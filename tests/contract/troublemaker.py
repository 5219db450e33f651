"""A member that calls the contract between the others' endorsements and their blocks, to invalidate what they send.

It knows the functions only from the routing table, the rows of tests/support/functions.py and their schemas, so it
uses a new function without being told. Its calls are those that it has seen or made, each with one value changed.
"""

from __future__ import annotations

import itertools
import json
import random
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from contract_scenario import Scenario, argument, caller
from functions import row_of

from fl_chaincode.canonical import H
from fl_chaincode.errors import FLError
from fl_chaincode.memory import Transaction

Arguments = tuple[Any, ...]
_FINAL = "participants:Withdraw"  # It would end all other calls, so it comes last.


class Troublemaker:
    """An organisation that makes only valid calls, of the given functions.

    Args:
        scenario: The ledger.
        me: Its MSP ID.
        functions: The writing functions that it uses.
        seed: Decides between the calls that it could make.
    """

    def __init__(self, scenario: Scenario, me: str, functions: Sequence[str], seed: int) -> None:
        self._ledger, self._me, self._functions = scenario.ledger, me, list(functions)
        self._random, self._numbers = random.Random(seed), itertools.count(2)
        self._withdraws = self._random.random() < 0.5
        described = scenario.read("fl:Describe")
        self._schemas = described["components"]["schemas"]
        self._parameters = {
            f"{contract}:{each['name']}": [self._content(parameter["schema"]) for parameter in each["parameters"]]
            for contract, listed in described["contracts"].items()
            for each in listed["transactions"]
        }
        self._seen: dict[str, Arguments] = {}
        self._own: dict[str, Arguments] = {}
        self._coins = [entry["id"] for entry in scenario.read("tokens:Entries", me)]
        self._words: list[str] = []

    def interfere(self, function: str, arguments: Arguments, endorsed: Transaction, *, is_thorough: bool) -> None:
        """Commit a call that invalidates an endorsed transaction; if there is none, commit any other.

        Unless it `is_thorough`, it tries only a few of its functions.
        """
        self._seen[function] = arguments
        number = next(self._numbers)
        fresh = [f"x{number}", H(number), f"{number}00", f"FL-X{number}", f"https://x{number}"]
        self._words = [*fresh, self._me, *self._coins, *_texts(arguments)]
        harmless = []
        few = self._random.sample(self._functions, min(3, len(self._functions)))
        for name in list(self._functions) if is_thorough else few:
            if name == _FINAL:
                continue
            for call, transaction in self._valid_calls(name):
                if transaction.state.writes.keys() & endorsed.state.reads.keys():
                    self._functions.insert(0, self._functions.pop(self._functions.index(name)))  # Try it first again.
                    return self._commit(name, call, transaction)
                harmless.append((name, call, transaction))
        if self._withdraws and _FINAL in self._functions:
            last = [(_FINAL, *each) for each in self._valid_calls(_FINAL)]
            harmless = [each for each in last if each[2].state.writes.keys() & endorsed.state.reads.keys()] or harmless
        return self._commit(*self._random.choice(harmless)) if harmless else None

    def _commit(self, function: str, arguments: Arguments, transaction: Transaction) -> None:
        self._own[function] = arguments
        assert self._ledger.commit(transaction) == [True]

    def _valid_calls(self, function: str) -> Iterator[tuple[Arguments, Transaction]]:
        """Yield the calls of a function that the contract accepts and that write something."""
        known = [each[function] for each in (self._own, self._seen) if function in each]
        candidates = [
            changed
            for arguments in (*known, row_of(function).arguments)
            for changed in (arguments, *self._changed_arguments(function, arguments))
        ]
        self._random.shuffle(candidates)
        for texts, arguments in {tuple(map(argument, each)): each for each in candidates}.items():
            with suppress(FLError):
                transaction = self._ledger.endorse(caller(self._me), function, *texts)
                stored = self._ledger.state()
                same = [key for key, value in transaction.state.writes.items() if stored.get(key) == value]
                assert not same, f"{function}{texts} rewrites {same} unchanged"
                if transaction.state.writes:
                    yield arguments, transaction

    def _changed_arguments(self, function: str, arguments: Arguments) -> Iterator[Arguments]:
        """Yield the arguments with one value changed, or with the next optional argument."""
        for at, schema in enumerate(self._parameters[function][: len(arguments) + 1]):
            values = self._changes(schema, arguments[at]) if at < len(arguments) else self._examples(schema)
            yield from ((*arguments[:at], value, *arguments[at + 1 :]) for value in values)

    def _changes(self, schema: dict[str, Any], value: Any) -> Iterator[Any]:
        """Yield values that differ from `value` in one place."""
        if "oneOf" in schema or "anyOf" in schema:
            for variant in schema.get("oneOf") or schema["anyOf"]:
                yield from self._changes(variant, value)
        elif isinstance(value, dict) and "properties" in schema:
            for name, part in schema["properties"].items():
                values = self._changes(part, value[name]) if name in value else self._examples(part)
                yield from ({**value, name: each} for each in values)
        elif type(value) is int:
            yield from (value + 1, value - 1)
        else:
            yield from self._examples(schema)

    def _examples(self, schema: dict[str, Any]) -> list[Any]:
        """Return a few values that fit a schema."""
        if "enum" in schema:
            return schema["enum"]
        if schema.get("type") == "string":
            return [word for word in self._words if re.search(schema.get("pattern", "^x"), word)]
        if schema.get("type") == "integer":
            return [schema.get("minimum", 1)]
        if schema.get("type") == "array":
            return [[item] for item in self._examples(schema["items"])]
        if "properties" in schema:
            parts = {name: self._examples(schema["properties"][name]) for name in schema.get("required", ())}
            return [{name: values[0] for name, values in parts.items()}] if all(parts.values()) else []
        if isinstance(schema.get("additionalProperties"), dict):
            return [{self._me: value} for value in self._examples(schema["additionalProperties"])]
        return []

    def _content(self, schema: dict[str, Any]) -> dict[str, Any]:
        """Return the schema of an argument's JSON, or of its text if it is not JSON."""
        reference = schema.get("contentSchema", {}).get("$ref")
        return self._schemas[reference.rpartition("/")[2]] if reference else schema


def _texts(arguments: Arguments) -> list[str]:
    """Return the short texts in a call's arguments, such as the IDs of a task and of a motion."""
    values = [value for each in arguments for value in (each.values() if isinstance(each, dict) else (each,))]
    return [value for value in values if isinstance(value, str) and len(value) < 64]


def parsed(text: str) -> Any:
    """Return an argument as the value that it spells."""
    with suppress(ValueError):
        return json.loads(text)
    return text
