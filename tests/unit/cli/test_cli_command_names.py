"""Commands can be guessed: their names, their options and the names of organisations."""

import json

import click
import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.cli.support.group import CommandGroup


def typed(words):
    return CliRunner().invoke(main, words.split(), prog_name="fabric-fl")


def walk(command=main, path=""):
    yield path, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from walk(command.get_command(context, name), f"{path} {name}".strip())


COMMANDS = dict(walk())
GROUPS = {path: command for path, command in COMMANDS.items() if isinstance(command, click.Group)}


@pytest.mark.parametrize(
    ("guess", "command"),
    [
        ("tasks list", "task list"),
        ("model latest", "models latest"),
        ("token balances", "tokens balance"),
        ("organisations list", "participant list"),
    ],
)
def test_another_spelling_is_the_same_command(guess, command):
    result = typed(f"{guess} --help")

    assert result.exit_code == 0
    assert result.stdout.partition("\n\n")[2] == typed(f"{command} --help").stdout.partition("\n\n")[2]


@pytest.mark.parametrize(
    ("guess", "advice"),
    [
        ("tsak", " Did you mean `fabric-fl task`?"),
        ("task craete", " Did you mean `fabric-fl task create`?"),
        ("transfer", " Did you mean `fabric-fl tokens transfer`?"),
        ("approval withdrw", " Did you mean `fabric-fl approval withdraw`?"),
        ("zzz", ""),
    ],
)
def test_a_near_miss_gets_a_suggestion_and_runs_nothing(guess, advice):
    result = typed(guess)

    assert result.exit_code == 2
    assert result.stderr.endswith(f"No such command '{guess.split()[-1]}'.{advice}\n")


@pytest.mark.parametrize("path", GROUPS)
def test_a_group_shows_whole_summaries(path):
    result = typed(f"{path} --help")

    assert isinstance(GROUPS[path], CommandGroup)
    assert result.exit_code == 0
    assert "..." not in result.stdout.partition("\nOptions:")[2]


def test_no_command_is_hidden():
    assert [path for path, command in COMMANDS.items() if command.hidden] == []


def test_every_command_with_a_format_takes_json():
    options = {path: {name for each in command.params for name in each.opts} for path, command in COMMANDS.items()}

    assert [path for path, names in options.items() if "--format" in names and "--json" not in names] == []
    assert typed("task fields --json").stdout == typed("task fields --format json").stdout
    assert typed("task fields").stdout.startswith("schema ")
    assert "give one of them" in typed("task fields --format table --json").stderr


def test_out_option_replaces_the_last_argument(tmp_path):
    written = typed(f"network package --out {tmp_path / 'a'} --json")

    assert json.loads(written.stdout)["folder"] == str(tmp_path / "a")
    assert "give one of them" in typed(f"network package {tmp_path / 'b'} --out {tmp_path / 'c'}").stderr
    assert "Missing argument" in typed("network package").stderr
    assert not (tmp_path / "b").exists()


def test_a_profile_names_the_network_that_contains_it(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "net" / "org1").mkdir(parents=True)
    (tmp_path / "net" / "network.json").write_text("{}")
    stopped = []
    monkeypatch.setattr("fabric_fl.network.down", lambda home, wipe: stopped.append((str(home), wipe)))

    assert typed("network down --profile net/org1").exit_code == 0
    assert "not only yours" in typed("network down --wipe --profile net/org1").stderr
    assert "give one of them" in typed("network down --home other --profile net/org1").stderr
    assert "does not exist" in typed("network down --profile net/org2").stderr
    assert "not an organisation's folder" in typed("channel admit org2 file --profile net").stderr
    monkeypatch.setenv("FABRIC_FL_PROFILE", "net/org1")
    assert typed("network down --wipe").exit_code == 0
    assert stopped == [("net", False), (".network", True)]
