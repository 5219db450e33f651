"""Whatever tasks:Create newly accepts asks for a level of rules, or an older audit would call the channel forged.

accepted_tasks.txt lists what the last release accepted, and `RELEASED_LEVEL` is its level. After a release, run this
file as a script to write the list again, raise that level, and empty `NEW`.
"""

import json
from pathlib import Path

import pytest
from contract_scenario import OWN_RULE, Scenario

from fl_chaincode.levels import signed_level
from fl_chaincode.reference import describe
from fl_chaincode.specification import NAMEABLE

RELEASED = Path(__file__).with_name("accepted_tasks.txt")
RELEASED_LEVEL = 3
NEW = [
    {"aggregation": OWN_RULE},
    {"aggregation": OWN_RULE | {"reports": ["steps"]}, "sending": "sealed"},
    {"stop": {"metric": "loss", "direction": "min", "patience": 2, "v": 3}},
    {"unit": "column"},
    {"scoring": {"rule": "standing", "in_turn": 1}},
    {"scoring": {"rule": "merit", "label_test": 1}},
    {"bits": 16, "masking": {"groups": 1, "fallback": 32}, "scoring": {"rule": "none"}, "k": 3, "min_updates": 3},
    {"scoring": {"rule": "merit", "exchange": 1}, "masking": {"groups": 1, "v": 2}, "k": 3, "min_updates": 3},
    {"quantisation": {"f": 24, "bound": 2**30, "wide": "all"}},
    {"quantisation": {"f": 24, "bound": 2**30, "wide": [2, 3]}},
    {"guard": {"v": 3, "first": [0, 0], "only": "wide"}},
    {"training": {"optimizer": "sgd", "learning_rate": "0.1", "epochs": 1, "batch_size": 16, "named": [*NAMEABLE]}},
]
"""Fields of tasks that together use everything that is not in that list."""


def accepted(schema, path=()):
    """Yield each field that a JSON Schema allows, and each of its choices and limits, as (path, keyword, value)."""
    for keyword, value in schema.items():
        if keyword == "properties":
            for name, inner in value.items():
                yield from accepted(inner, (*path, name))
        elif keyword in ("oneOf", "anyOf", "items"):
            for inner in value if isinstance(value, list) else [value]:
                yield from accepted(inner, path)
        elif keyword == "enum":
            yield from ((path, keyword, choice) for choice in value)
        elif keyword not in ("description", "required"):
            yield path, keyword, value


def accepted_today():
    """Return what tasks:Create accepts, by its line in the list."""
    schemas = describe()["components"]["schemas"]
    facts = (fact for name in schemas if name.startswith("tasks:Create.") for fact in accepted(schemas[name]))
    return {f"{'.'.join(path)} {keyword} {json.dumps(value)}": (path, keyword, value) for path, keyword, value in facts}


def uses(fields, path, keyword, value):
    for name in path:
        if not isinstance(fields, dict) or name not in fields:
            return False
        fields = fields[name]
    return fields == value or (isinstance(fields, list) and value in fields) or keyword not in ("enum", "const")


def test_everything_new_in_a_task_has_an_example():
    released = set(RELEASED.read_text().splitlines())
    new = {line: fact for line, fact in accepted_today().items() if line not in released}
    lacking = [line for line, fact in new.items() if not any(uses(fields, *fact) for fields in NEW)]
    assert not lacking, "Ask for a level in `tasks._check_level`, and add a task that uses these to NEW"


@pytest.mark.parametrize("fields", NEW)
def test_a_task_with_something_new_shows_a_new_level(fields):
    scenario = Scenario()
    scenario.create(**fields)
    assert signed_level(scenario.last.state.reads) > RELEASED_LEVEL


def test_an_ordinary_task_shows_no_new_level_so_that_earlier_audits_keep_working():
    scenario = Scenario()
    scenario.create()
    assert signed_level(scenario.last.state.reads) <= RELEASED_LEVEL


if __name__ == "__main__":
    RELEASED.write_text("".join(f"{line}\n" for line in sorted(accepted_today())))
