"""Commands that are printed name the folders that they need."""

import json
import shlex

import pytest
from click.testing import CliRunner
from specifications import specification

from fabric_fl.cli import main


def test_a_remedy_names_the_profile_that_was_named(call, clients, tmp_path):
    folder = (tmp_path / "org1").rename(tmp_path / "our clinic")
    arguments = ["task", "show", "lungs", "--profile", str(folder)]
    said = CliRunner().invoke(main, arguments, env={"FABRIC_FL_PROFILE": None}).stderr.splitlines()
    assert said[1] == f"Check the task's id; `fabric-fl task list --profile '{folder}'` shows what there is."


def test_a_remedy_names_the_task_that_was_named(call, clients):
    clients["Org1MSP"].create_task(specification(id="heart"))
    refused = call("task", "start", "heart", organisation=2).stderr.splitlines()
    assert refused[1] == "Only the task's creator can do this; `fabric-fl task show heart` names it."


def test_a_remedy_names_the_table_that_was_named(tmp_path):
    columns = [{"name": "age", "kind": "number", "low": 0, "high": 120}, {"name": "sick", "kind": "yes-no"}]
    schema = {"columns": columns, "target": "sick"}
    (tmp_path / "schema.yaml").write_text(json.dumps(schema))
    (tmp_path / "our patients.csv").write_text("age,sick\nmany,yes\n")
    table = shlex.quote(str(tmp_path / "our patients.csv"))

    def remedy(*words):
        return CliRunner().invoke(main, ["data", *words]).stderr.splitlines()[1]

    said = remedy("read", str(tmp_path / "our patients.csv"), "--schema", str(tmp_path / "schema.yaml"))
    assert f"`fabric-fl data check {table} --schema {tmp_path / 'schema.yaml'}`" in said


def test_remedy_omits_the_profile_option_if_the_variable_is_set(call, clients):
    assert call("task", "show", "lungs").stderr.splitlines()[1] == (
        "Check the task's id; `fabric-fl task list` shows what there is."
    )


@pytest.mark.parametrize("home", ["elsewhere", "our network"])
def test_a_remedy_names_the_network_that_was_named(tmp_path, monkeypatch, home):
    monkeypatch.chdir(tmp_path)
    said = CliRunner().invoke(main, ["network", "status", "--home", home]).stderr.splitlines()
    shown = f"'{home}'" if " " in home else home
    assert said[1] == f"Start one with `fabric-fl network up --home {shown}`, or pass its folder with --home."
