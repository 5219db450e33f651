"""The schema parts of a linked analysis: errors for parts that do not fit, and drafts of a part."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.data import DataSpec
from fabric_fl.data.linked_schema import CrossingFileError
from fabric_fl.data.mapping.infer_linked_schema import draft_part
from fabric_fl.tasks.taskfile import TaskFileError, read_task_file

BANK = """\
from: Bank
records: 5000
people: {insured: Nr}
columns:
- {name: income, kind: number, unit: EUR, low: 0, high: 100000, cuts: [1500, 3000]}
- {name: default, kind: yes-no}
target: default
"""
INSURER = """\
from: Insurer
records: 5000
people: {insured: Nr}
columns:
- {name: claims, kind: yes-no}
"""
TASK = """\
id: joint
trainers: [Bank, Insurer, Telecom, University]
data: [bank.yaml, insurer.yaml]
link:
  words: {insured: number, born: date}
  by: [[insured]]
model: {kind: logistic}
"""


def read(folder: Path, *, bank: str = BANK, insurer: str = INSURER, task: str = TASK) -> DataSpec:
    for name, text in {"bank": bank, "insurer": insurer, "task": task}.items():
        (folder / f"{name}.yaml").write_text(text)
    return DataSpec.from_text(read_task_file(folder / "task.yaml").spec["data"])


def test_parts_merge_into_one_schema_with_an_owner_for_each_column(tmp_path):
    terms = read(tmp_path)

    assert terms.schema.target == "default"
    assert terms.crossing.owners == {"income": "Bank", "default": "Bank", "claims": "Insurer"}
    levels = terms.crossing.levelled(terms.schema).column("income").levels
    assert [level.name for level in levels] == ["below 1,500 EUR", "1,500 to 3,000 EUR", "3,000 EUR or more"]


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({"insurer": INSURER + "target: claims\n"}, "2 of them name a `target`"),
        ({"bank": BANK.replace("target: default\n", "")}, "none of them name a `target`"),
        ({"bank": BANK.replace(", cuts: [1500, 3000]", "")}, "income of Bank is a number without `cuts`"),
        ({"bank": BANK.replace("cuts: [1500, 3000]", "usual: [1500, 3000]")}, "can read single people's outcomes"),
        ({"bank": BANK.replace("[1500, 3000]", "[3000, 1500]")}, "bank.yaml, line 5.*ascending numbers above 0"),
        ({"insurer": INSURER.replace("claims", "income")}, "Bank has a column 'income', too"),
        ({"insurer": INSURER.replace("from: Insurer", "from: Bank")}, "there are two parts from Bank"),
        ({"insurer": INSURER.replace("insured: Nr", "family: Nr")}, "no word 'family'"),
        ({"insurer": INSURER.replace("insured: Nr", "born: Nr")}, "this does not identify a person.*insured"),
        ({"insurer": INSURER.replace("from: Insurer\n", "")}, "from"),
        ({"insurer": INSURER.replace("from: Insurer", "from: ???")}, "still to be answered"),
        ({"task": TASK.replace("by: [[insured]]", "by: [[number]]")}, "number is not among the words"),
        ({"task": TASK.replace("bank.yaml, insurer.yaml", "bank.yaml")}, "1 organisations? provide"),
    ],
)
def test_invalid_part_or_link_section_is_rejected_with_a_remedy(tmp_path, changes, said):
    with pytest.raises((CrossingFileError, TaskFileError), match=f"(?s){said}") as caught:
        read(tmp_path, **changes)
    assert caught.value.remedy


def test_trusted_numbers_are_not_cut_into_levels(tmp_path):
    bank = BANK.replace("cuts: [1500, 3000]", "usual: [1500, 3000]")

    terms = read(tmp_path, bank=bank, task=TASK + "numbers: trusted\n")

    assert terms.crossing.levelled(terms.schema).column("income").kind == "number"


def customers(folder: Path) -> Path:
    rows = [f"{person:05d},Name{person},{20 + person % 60},{('no', 'yes')[person % 3 == 0]}" for person in range(400)]
    (folder / "customers.csv").write_text("\n".join(["SV-Nummer,Nachname,age,default", *rows]))
    return folder / "customers.csv"


def test_drafted_part_has_cuts_and_the_identifying_headers(tmp_path):
    drafted = draft_part(customers(tmp_path), "default", "Bank")

    assert drafted.people == {"insured": "SV-Nummer", "family": "Nachname"}
    assert drafted.records == 480
    (age,) = [column for column in drafted.columns if column["name"] == "age"]
    assert age["cuts"] == [34, 48, 63]  # quarters of the people


def test_identifying_columns_are_not_drafted_as_features(tmp_path):
    rows = [f"{person % 90},{('Anna', 'Eva', 'Tom')[person % 3]},{('no', 'yes')[person % 2]}" for person in range(400)]
    (tmp_path / "insured.csv").write_text("\n".join(["insured,given,smoker", *rows]))

    drafted = draft_part(tmp_path / "insured.csv", None, "Insurer")

    assert drafted.people == {"insured": "insured", "first": "given"}
    assert [column["name"] for column in drafted.columns] == ["smoker"]
    assert drafted.schema.left_out.keys() == {"insured", "given"}


def test_task_draft_of_a_part_writes_one_file_and_overwrites_none(tmp_path):
    words = ["task", "draft", str(customers(tmp_path)), "--part", "--target", "default"]

    first, second = (CliRunner().invoke(main, words) for _ in range(2))

    assert first.exit_code == 0, first.output
    assert "the organisation that holds it" in first.output
    assert "from: ???" in (tmp_path / "customers.part.yaml").read_text()
    assert second.exit_code != 0
    assert "exist" in second.output
