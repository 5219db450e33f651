"""Every `fabric-fl` command: its options match its function, and it accepts the command lines in the manual."""

import inspect
import re
import shlex

import click
import pytest
from click.testing import CliRunner
from printed_commands import in_messages, on_pages

from fabric_fl.cli import main

MADE = {"reading"}  # of several options, by the decorator that declares them


def leaves(command=main, path=()):
    if not isinstance(command, click.Group):
        yield pytest.param(command, id=" ".join(path))
        return
    for name in command.list_commands(click.Context(command)):
        yield from leaves(command.get_command(click.Context(command), name), (*path, name))


@pytest.mark.parametrize("command", list(leaves()))
def test_a_command_declares_what_its_function_takes(command):
    taken, function = set(), command.callback
    while function is not None:  # a decorator may take some options out, and says whom it has wrapped
        parameters = inspect.signature(function, follow_wrapped=False).parameters.values()
        taken |= {each.name for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)}
        function = getattr(function, "__wrapped__", None)
    assert taken - MADE == {param.name for param in command.params if param.expose_value}


def typed():
    """Yield each command that users are shown, and whether it is shown with all its arguments."""
    for command, whole in (
        *((command, whole) for _, command, whole in on_pages()),
        *((command, True) for _, command in in_messages()),
    ):
        is_image = command.startswith("docker build") or "--entrypoint" in command  # The image has the same name.
        if not is_image and (ours := re.search(r"fabric-fl [^;|&]*", command)):
            yield ours[0].replace("$ORG", "org1").strip(), whole


@pytest.mark.parametrize(("typed", "whole"), sorted(set(typed())))
def test_commands_in_the_manual_and_in_messages_are_accepted(typed, whole, monkeypatch):
    monkeypatch.setenv("FABRIC_FL_PROFILE", "org1")
    for command in (main, *(leaf.values[0] for leaf in leaves())):
        monkeypatch.setattr(command, "callback", lambda **_: None)  # it is asked, and does nothing
    result = CliRunner().invoke(main, shlex.split(typed)[1:])
    told = result.stderr.rpartition("Error: ")[2]
    named_only = not whole and ("Missing " in told or "Error: " not in result.stderr)  # a group tells its commands
    assert result.exit_code == 0 or re.search("does not exist|No such file", told) or named_only, result.stderr


def test_the_help_has_each_command_once_below_a_heading():
    shown = CliRunner().invoke(main, ["--help"]).stdout.partition("\nFrom a network to an audited model:")[2]

    assert sorted(re.findall(r"^  ([a-z]+)  ", shown, re.MULTILINE)) == sorted(main.list_commands(click.Context(main)))
