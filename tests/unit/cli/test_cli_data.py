"""`fabric-fl data`: what a data manager sees of an own file."""

import json

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main

SCHEMA = """\
columns:
- {name: age, kind: number, unit: years, low: 18, high: 100}
- {name: sick, kind: yes-no}
target: sick
"""


@pytest.fixture
def call(tmp_path):
    (tmp_path / "patients.yaml").write_text(SCHEMA)

    def run(command, table, *arguments):
        (tmp_path / "patients.csv").write_text(table)
        schema = ["--schema", str(tmp_path / "patients.yaml")]
        return CliRunner().invoke(main, ["data", command, str(tmp_path / "patients.csv"), *schema, *arguments])

    return run


def test_check_says_whether_a_file_fits(call):
    result = call("check", "age,sick\n" + "64,yes\n" * 12 + ",no\n")
    assert (result.exit_code, result.stdout) == (0, "patients.csv fits: 13 records, 12 of them complete.\n")
    result = call("check", "age,sick\n64,yes\n")
    assert (result.exit_code, result.stdout) == (
        1,
        "complete records: 1; an organisation needs at least 10 to take part\n",
    )


def test_check_shows_cell_values_only_with_show_values(call):
    table = "age,sick\n64,yes\nold,perhaps\n"
    result = call("check", table)
    next_step = (
        "Correct the cell, or say what its word means in your file: --yes sick=WORD, --no sick=WORD, or --missing "
        "WORD.\n"
    )
    assert (result.exit_code, result.stdout) == (
        1,
        f"row 3, age: is not a number\nrow 3, sick: is neither yes nor no\n{next_step}",
    )
    assert call("check", table, "--show-values").stdout == (
        f"row 3, age: is not a number: old\nrow 3, sick: is neither yes nor no: perhaps\n{next_step}"
    )
    assert json.loads(call("check", table, "--format", "json").stdout)["problems"] == [
        "row 3, age: is not a number",
        "row 3, sick: is neither yes nor no",
    ]


def test_check_asks_for_a_schema_or_a_task():
    result = CliRunner().invoke(main, ["data", "check", "patients.csv"])
    assert result.exit_code == 2
    assert "Name either --schema or --task." in result.stderr


def test_read_prints_the_records_in_the_schemas_terms(call):
    result = call("read", "Sick;Age\nJ;64\nN;\n")
    assert json.loads(result.stdout) == [{"age": "64", "sick": True}, {"age": None, "sick": False}]
