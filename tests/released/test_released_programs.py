"""Programs written for a released version still run: no name is removed, and no new argument is required."""

import importlib
import importlib.metadata
import json
from pathlib import Path

import inventory
import pytest
from network_in_memory import network_in_memory
from versions import VERSIONS

import fabric_fl as fl
from fl_chaincode.release import RELEASE, rules_digest

BY_POSITION = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")


@pytest.fixture(scope="module", params=VERSIONS, ids=lambda version: version.name)
def released(request):
    return json.loads((request.param / "inventory.json").read_text())


def broken(name, old, new):
    """Yield what a caller of the old thing would miss in the new one."""
    if old["kind"] != new["kind"]:
        yield f"{name} was a {old['kind']} and is a {new['kind']}"
        return
    yield from broken_call(name, old.get("parameters", []), new.get("parameters", []))
    for member, described in old.get("members", {}).items():
        if member not in new["members"]:
            yield f"{name}.{member} is gone"
        else:
            yield from broken(f"{name}.{member}", described, new["members"][member])
    for base in old.get("bases", []):
        module, _, kind = base.partition(":")
        present = getattr(importlib.import_module(module), kind)
        if f"{present.__module__}:{present.__qualname__}" not in new["bases"]:
            yield f"{name} is not a {kind} any more"


def broken_call(name, old, new):
    now = {parameter["name"]: parameter for parameter in new}
    takes_any = any(parameter["kind"] == "VAR_KEYWORD" for parameter in new)
    for parameter in old:
        if parameter["name"] not in now:
            if not takes_any:
                yield f"{name} does not take {parameter['name']} any more"
        elif parameter["optional"] and not now[parameter["name"]]["optional"]:
            yield f"{name} demands {parameter['name']}"
    before = {parameter["name"] for parameter in old}
    for parameter in new:
        if parameter["name"] not in before and not parameter["optional"] and not parameter["kind"].startswith("VAR"):
            yield f"{name} demands {parameter['name']}, which is new"
    places = [parameter["name"] for parameter in old if parameter["kind"] in BY_POSITION]
    if [parameter["name"] for parameter in new if parameter["kind"] in BY_POSITION][: len(places)] != places:
        yield f"{name} takes its arguments in another order"


def broken_command(old, new):
    """Yield what somebody who types the command would miss; options are known by how they are spelled."""
    for option in old:
        same = [other for other in new if set(option["spellings"]) <= set(other["spellings"])]
        if not same:
            yield f"{option['spellings']} is gone"
        elif any(option[what] != same[0][what] for what in ("option", "flag")) or option["many"] > same[0]["many"]:
            yield f"{option['spellings']} is of another kind"
        elif set(option["choices"]) - set(same[0]["choices"]):
            yield f"{option['spellings']} takes less"
    for option in new:
        if option["required"] and not any(
            other["required"] and other["spellings"] == option["spellings"] for other in old
        ):
            yield f"{option['spellings']} is demanded"


@pytest.mark.tff
@pytest.mark.filterwarnings("ignore")  # TensorFlow's own, while it is imported
def test_every_released_name_can_be_used_as_before(released):
    missing, changed = [], []
    for path, old in released["python"].items():
        module, _, name = path.partition(":")
        try:
            thing = importlib.import_module(module)
            for part in name.split("."):
                thing = getattr(thing, part)
        except (ImportError, AttributeError) as error:
            missing.append(f"{path}: {error}")
            continue
        changed += broken(path, old, inventory.described(thing, {}))

    assert len(released["python"]) > 300
    assert missing == []
    assert changed == []


@pytest.mark.tff
@pytest.mark.filterwarnings("ignore")  # TensorFlow's own, while it is imported
def test_the_next_inventory_has_what_authors_of_libraries_use():
    names = {("fabric_fl.learning", "ArrayLibrary"), ("fabric_fl.testing", "check_library")}

    assert names <= set(inventory.documented(Path(__file__).parents[2]))
    assert {*names, ("fabric_fl.learning", "ModelLibrary")} <= set(inventory.listed())


def test_the_next_inventory_has_the_classes_and_the_check_for_kinds():
    offered = {name for _, name in (*inventory.documented(Path(__file__).parents[2]), *inventory.OFFERED)}

    assert {"Kind", "ModelKind", "ModelRequest", "Export", "AnalysisHooks", "check_kind"} <= offered


def test_released_names_outside_the_inventory_still_work():
    """Plug-ins read `KINDS`, and the docstring of `fabric_fl.errors` lists the errors."""
    kinds = importlib.import_module("fabric_fl.learning.kinds").KINDS

    assert (kinds["survival"].answers, kinds["numpy-mlp"].answers) == (True, False)
    assert importlib.import_module("fabric_fl.ledger.shown").ShownError.code == "FL-MASK-SHOWN"
    assert importlib.import_module("fabric_fl.desk.parts").PartError.code == "FL-PART"


@pytest.mark.parametrize("module", ["fabric_fl.statistics.study", "fabric_fl.analyses.study"])
def test_a_plug_in_still_reports_too_few_records(module):
    error = importlib.import_module(module).too_few("no records are left")

    assert (error.code, error.message) == ("FL-DATA-TOO-FEW", "no records are left")


def test_every_released_command_accepts_its_released_options(released):
    now = inventory.commands()
    changed = []
    for command, options in released["commands"].items():
        if command not in now:
            changed.append(f"{command} is gone")
            continue
        changed += [
            f"{command}: {problem}" for problem in broken_command(list(options.values()), list(now[command].values()))
        ]

    assert len(released["commands"]) > 70
    assert changed == []


def test_every_released_function_of_the_contract_takes_the_same_arguments(released):
    now = inventory.contract()
    changed = [
        name
        for name, old in released["contract"].items()
        if name not in now
        or now[name]["arguments"][: len(old["arguments"])] != old["arguments"]
        or len(now[name]["arguments"]) - now[name]["optional"] > len(old["arguments"]) - old["optional"]
    ]

    assert len(released["contract"]) > 70
    assert changed == []


def test_the_compatibility_check_detects_breaking_changes():
    function = {"kind": "function", "parameters": [{"name": "x", "kind": "POSITIONAL_OR_KEYWORD", "optional": True}]}
    renamed = {"kind": "function", "parameters": [{"name": "y", "kind": "POSITIONAL_OR_KEYWORD", "optional": False}]}
    whole = {"kind": "class", "members": {"f": function}, "bases": []}

    assert list(broken("f", function, function)) == []
    assert len(list(broken("f", function, renamed))) == 3  # gone, demanded, in its place
    assert list(broken("C", whole, {"kind": "class", "members": {}, "bases": []})) == ["C.f is gone"]


def test_changed_rules_have_a_later_release_than_the_last_released_ones():
    released, digest = (0, 9, 0), "8acb670e633fe6f54152e47ea4c58f03c3999459d9456be413fae5959bb257c0"
    now, package = (tuple(map(int, text.split("."))) for text in (RELEASE, importlib.metadata.version("fabric-fl")))

    assert released <= now <= package
    assert (now == released) == (rules_digest() == digest), (
        "RELEASE in chaincode/fl_chaincode/release.py must be later than the last release's if, and only if, the "
        "contract's source has changed. Set it to the coming version; every network must then upgrade its contract."
    )


def test_the_first_argument_of_a_plug_ins_hook_has_the_attributes_of_its_organisation(tmp_path):
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        me = network["North"]
        me.create_task("t", fl.weights_of([0.5]), rounds=1)
        participation = me._trainers.latest

        assert participation.model("t").digest == me.latest("t").digest
        assert (participation.reader, participation.rules) == (participation.organisation.reader, None)
        assert not hasattr(participation, "misspelt")
