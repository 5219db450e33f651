"""`fabric-fl doctor`: what is the matter with a network, and the remedy."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.printed_commands import home_option, with_runnable

if TYPE_CHECKING:
    from fabric_fl.network.doctor import Check


@click.command()
@home_option()
@with_output
def doctor(home: Path, out: Output) -> None:
    """Diagnose a network and suggest fixes; exit code 1 if there is a problem."""
    from fabric_fl.network.doctor import examine

    checks = []
    for check in examine(home):
        checks.append(check)
        if not out.is_json:
            _print(check)
    if out.is_json:
        out.value([{"check": check.name, "findings": [vars(each) for each in check.findings]} for check in checks])
    if any(check.findings for check in checks):
        sys.exit(1)


def _print(check: Check) -> None:
    if not check.findings:
        click.echo(f"ok       {check.name}")
    for finding in check.findings:
        click.echo(f"problem  {check.name}: {finding.problem}\n         {with_runnable(finding.remedy)}")
