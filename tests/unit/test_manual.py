"""The manual's defaults and figures are those of the code and the result files, and its site has what it promises."""

import json
import re
from pathlib import Path

import numpy as np
import pytest
import yaml
from release_variants import RELEASES

import fabric_fl as fl
from docs.generator import links, reference
from docs.generator.fields import PAGE, updated_page
from docs.generator.text import block, escaped, with_columns_marked
from fabric_fl.cli import docs
from fabric_fl.cli.participant import participant
from fabric_fl.cli.support.error_codes import codes
from fabric_fl.learning import describe_mlp
from fabric_fl.learning.optimizers import DEFAULTS as OPTIMIZERS
from fabric_fl.tasks.arguments import draft_of
from fabric_fl.tasks.dp_calibration import DELTA
from fabric_fl.tasks.taskfields import DEFAULT_RULE, FIELDS, with_defaults
from fl_chaincode.reference import describe

pytestmark = pytest.mark.text

ROOT = Path(__file__).parents[2]
WORDS = {1: "one", 3: "three", 4: "four", 7: "seven", 8: "eight", 10: "ten"}


def text_of(path):
    return " ".join((ROOT / path).read_text().split())


def task_of(trainers, **fields):
    members = [f"Org{n}MSP" for n in range(trainers)]
    return with_defaults({"id": "t", "model": {"kind": "numpy-mlp"}, "trainers": members, **fields})


def stated_defaults():
    few, many = task_of(3), task_of(20)
    rule, server = DEFAULT_RULE, task_of(3, server={"step": "fedadam"})["server"]
    devices = {option.name: option.default for option in participant.commands["run"].params}
    dishonest = [WORDS[min(task["q"] - 1, len(task["validators"]) - task["q"])] for task in (few, many)]
    validators = WORDS[len(many["validators"])]
    return [
        ("README", f"by default {dishonest[0]} of three, or {dishonest[1]} of {validators}"),
        ("early-stopping", f"`rounds`, by default {few['rounds']},"),
        ("timeouts", f"has `patience_s: {few['patience_s']}` on the ledger"),
        ("task-settings", f"norm is at most {rule['norm']} by default"),
        ("task-settings", f"`heaviest: {rule['heaviest']}` limits"),
        (
            "task-settings",
            f"withstands, by default {task_of(3, aggregation={'rule': 'krum'})['aggregation']['byzantine']};",
        ),
        (
            "task-settings",
            f"learning rate of {task_of(3, training={'optimizer': 'adam'})['training']['learning_rate']} ",
        ),
        ("task-settings", f"`momentum` is {task_of(3, server={'step': 'fedavgm'})['server']['momentum']},"),
        ("task-settings", "server: " + json.dumps(server).replace('"', "")),
        ("task-settings", f"`momentum` ({OPTIMIZERS['sgdm']['momentum']})"),
        ("task-settings", "`beta_1` ({beta_1}), `beta_2` ({beta_2})".format(**OPTIMIZERS["adam"])),
        ("task-settings", f"`weight_decay` ({OPTIMIZERS['adamw']['weight_decay']})"),
        ("verification", f"a length of at most {rule['norm']} (`norm`)"),
        ("verification", f"at most {WORDS[rule['heaviest']]} times the median"),
        ("pay", f"At most {WORDS[many['k']]} trainers are selected"),
        ("pay", f"At most {validators} trainers are validators"),
        ("pay", f"the default, `scoring: {{rule: {few['scoring']['rule']}}}`"),
        ("companies", f"at most {validators} trainers validate a task. Any {WORDS[many['q']]} of them"),
        ("non-iid", f"models (default: {task_of(3, training={'decay': '0.5'})['training']['decay_every']})"),
        ("differential-privacy", f"| `epsilon`, `delta` | \N{EN DASH}, {DELTA} |"),
        ("devices", f"when {devices['enough']}% of the machines"),
        ("devices", f"After {devices['within']} seconds"),
        ("devices", f"never fewer than {WORDS[devices['least']]} (`--least`)"),
    ]


def test_the_pages_state_the_defaults_of_the_code():
    files = docs.pages() | {"README": "README.md"}

    assert [(name, said) for name, said in stated_defaults() if said not in text_of(files[name])] == []


def test_only_a_built_in_network_with_a_schema_has_a_fixed_bound_as_the_manual_says(tmp_path):
    def rule_of(model, **fields):
        return draft_of(model, {"id": "t", "trainers": ["AMSP", "BMSP", "CMSP"], **fields}).spec["aggregation"]

    own = rule_of(fl.weights_of([np.zeros(3, np.float32)]))

    (tmp_path / "schema.yaml").write_text("{target: b, columns: [{name: a, kind: yes-no}, {name: b, kind: yes-no}]}")
    assert rule_of(None, data=tmp_path / "schema.yaml") == DEFAULT_RULE
    assert own["rule"] == rule_of(describe_mlp([4, 1]))["rule"] == "none"
    assert f"the default `{{rule: none, heaviest: {own['heaviest']}}}` has no fixed bound" in text_of(
        "docs/reference/task-settings.md"
    )
    assert "own model, without a schema, with noise or in an analysis, a liar can set every number" in text_of(
        "docs/train/poisoning.md"
    )


def test_every_page_has_its_own_name_and_is_in_the_navigation_and_the_index():
    navigation = json.dumps(yaml.safe_load((ROOT / "docs/generator/site.yml").read_text())["nav"])
    paths = {page.relative_to(ROOT / "docs").as_posix() for page in ROOT.glob("docs/**/*.md")} - {"README.md"}
    listed = set(links.linked("README.md", (ROOT / "docs/README.md").read_text()))

    assert [path for path in paths if f'"{path}"' not in navigation or path not in listed] == []
    assert len(docs.pages()) == len(paths)
    assert "](docs/README.md)" in text_of("README.md")


def test_no_link_to_a_page_is_labelled_with_its_file_name():
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("bench/**/*.md"), *ROOT.glob("*/README.md")]

    named = [(page.name, label) for page in pages for label in re.findall(r"\[(\S+\.md`?)\]\(", page.read_text())]

    assert named == [], "label it with the page's title"


def test_the_reference_has_every_call_command_field_function_and_error():
    pages = reference.pages(ROOT / "docs")
    lines = {line.partition("(")[0] for text in pages.values() for line in text.splitlines()}
    contracts = describe()["contracts"].items()

    assert {f"::: fabric_fl.{name}" for name in fl.__all__} <= lines
    assert {f"## participant {name}" for name in participant.commands} <= lines
    assert {f"### {name}:{each['name']}" for name, part in contracts for each in part["transactions"]} <= lines
    assert {f"{'###' if code.startswith('FL-WARN-') else '##'} {code}" for code in codes()} <= lines
    assert all(f"| `{name}` |" in PAGE.read_text() for name in FIELDS)
    assert PAGE.read_text() == updated_page(), "run `python -m docs.generator.fields`"


def test_each_released_commit_has_its_version_and_the_changelog_has_that():
    versions = dict(re.findall(r"`(\w{7,8})` \(([\d.]+)\)", text_of("tests/released/README.md")))

    assert tuple(versions) == RELEASES
    assert [version for version in versions.values() if f"## [{version}]" not in text_of("CHANGELOG.md")] == []


def test_links_of_the_repository_lead_to_pages_of_the_site():
    page = "[a](../README.md#limits) [`b`](../examples/task.yaml) [c](pay.md) [d](../x.py) `[e](../f)` [g](https://g.example)"

    assert links.relinked("docs/a.md", page, left_out=["x.py"]) == (
        "[a](index.md#limits) [`b`](files/examples/task.yaml.md) [c](pay.md) d `[e](../f)` [g](https://g.example)"
    )
    assert links.relinked("bench/pay/README.md", "![a](../../docs/pictures/a.png)") == "![a](../../../pictures/a.png)"


def test_reference_escapes_markdown_in_messages_and_code_blocks():
    assert escaped("<b> *a* |\n`<c_d>`") == "&#60;b&#62; &#42;a&#42; &#124; `<c_d>`"
    assert escaped("a_b _c__d") == "a_b &#95;c&#95;&#95;d"
    assert block("```\n") == "````text\n```\n````"


def test_only_a_printed_table_is_marked_as_columns():
    rows = "name   paid  score\nNorth    12   1.00\n```\n"
    others = f"```python\n{rows}```\nmake demo  # trains\nmake test  # tests\n```\n"

    assert with_columns_marked(f"{others}```\n{rows}") == f"{others}```{{.text .columns}}\n{rows}"
