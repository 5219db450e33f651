"""`data show` lists the columns of a task."""

from click.testing import CliRunner
from owntables import number, schema_with

from fabric_fl.cli.data import show
from fabric_fl.data import DataSpec


def test_data_show_lists_each_column_with_its_kind(monkeypatch):
    monkeypatch.setattr("fabric_fl.cli.data._load_data_spec", lambda *_: DataSpec(schema_with(number("age"))))
    lines = CliRunner().invoke(show, ["sick", "--profile", "."]).output.splitlines()
    assert [line.split()[:2] for line in lines[:2]] == [["COLUMN", "KIND"], ["age", "number"]]
