"""`data check` reads a linked analysis's table with the columns and identifiers of its holder."""

import pytest
from crossed_task import NAMES, people, write_files


@pytest.fixture
def organisations():
    return tuple(NAMES)


def test_a_holder_checks_only_its_own_columns_and_identifiers(call, chain, tmp_path):
    chain.client("Org1MSP").init_consortium()
    for msp_id, name in NAMES.items():
        chain.client(msp_id).register(name)
    write_files(tmp_path, people(1100), 1100)
    assert call("task", "create", tmp_path / "task.yaml").exit_code == 0
    file = tmp_path / "Insurer.csv"
    check = ("data", "check", file, "--task", "joint")

    assert "Insurer.csv fits: 1072 records" in call(*check, organisation=2).stdout
    assert "holds no columns" in call(*check, organisation=4).stderr
    file.write_text(file.read_text().replace("\n01,", "\n1.23457E+11,"))
    rounded = call(*check, organisation=2)
    assert rounded.exit_code == 1
    assert "row 2, Nr: is a long number that a spreadsheet has rounded" in rounded.stdout
