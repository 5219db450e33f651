"""`fabric-fl doctor`: diagnose a network's problems, and suggest remedies."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.printed_commands import home_option, remember, with_runnable

if TYPE_CHECKING:
    from fabric_fl.network.doctor import Check


@click.command()
@home_option()
@click.option(
    "--profile",
    envvar="FABRIC_FL_PROFILE",
    type=click.Path(path_type=Path),
    callback=remember,
    help="Your organisation's folder, to diagnose a channel that `network up` did not start.",
)
@with_output
def doctor(home: Path, profile: Path | None, out: Output) -> None:
    """Diagnose a network and suggest fixes; exit code 1 if there is a problem, but not for a warning."""
    checks = []
    for check in chain(_check_installation(), _run_network_checks(home, profile), _platform_note()):
        checks.append(check)
        if not out.is_json:
            _print_check_result(check)
    if out.is_json:
        out.value(list(map(_check_json, checks)))
    if any(check.findings for check in checks):
        sys.exit(1)


def _check_json(check: Check) -> dict[str, object]:
    warnings = {"warnings": list(map(vars, check.warnings))} if check.warnings else {}
    notes = {"notes": list(check.notes)} if check.notes else {}
    return {"check": check.name, "findings": list(map(vars, check.findings)), **warnings, **notes}


def _check_installation() -> Iterator[Check]:
    """Yield a warning if TensorFlow cannot be imported. It needs no network, and stops none."""
    from fabric_fl.extras import install_command
    from fabric_fl.extras.current_tensorflow import TENSORFLOW, protobuf_problem
    from fabric_fl.network.doctor import Check
    from fabric_fl.network.doctor.finding import Weakness

    if problem := protobuf_problem():
        yield Check("TensorFlow", (), (Weakness(problem, f"Run {install_command(TENSORFLOW)}"),))


def _run_network_checks(home: Path, profile: Path | None) -> Iterator[Check]:
    from fabric_fl.network.directory import Home
    from fabric_fl.network.doctor import Check, examine, examine_channel
    from fabric_fl.network.doctor.ended_tasks import largest_tasks
    from fabric_fl.network.doctor.service import profile_if_remote
    from fabric_fl.network.plan import load

    source = click.get_current_context().get_parameter_source
    if source("home") is ParameterSource.COMMANDLINE:
        profile = None
    if profile is not None:
        if (around := Home.containing(profile)) is None:
            yield from examine_channel(profile)
            yield from largest_tasks([profile])
            return
        home = around.root
    place = Home.at(home)
    if (mounted := profile_if_remote(place, load(place))) is None:
        yield from examine(home)
    else:
        note = "The network runs on another machine. Start and stop it only there."
        yield Check("this folder", (), notes=(note,))
        yield from examine_channel(profile or mounted)
    yield from largest_tasks(place.organisation(member.name) for member in load(place).members)


def _platform_note() -> Iterator[Check]:
    """Yield a note if TensorFlow Federated cannot run here. It is no warning, because few tasks need that library."""
    from fabric_fl.extras import obstacle, tff_platform_problem
    from fabric_fl.network.doctor import Check

    if note := tff_platform_problem() and obstacle(["tff"]):
        yield Check("this computer", (), notes=(note,))


def _print_check_result(check: Check) -> None:
    if not (check.findings or check.warnings):
        terminal.echo(f"ok       {check.name}")
    for note in check.notes:
        terminal.echo(f"         {with_runnable(note)}")
    for word, findings in (("problem", check.findings), ("warning", check.warnings)):
        for finding in findings:
            terminal.echo(f"{word}  {check.name}: {finding.problem}\n         {with_runnable(finding.remedy)}")
