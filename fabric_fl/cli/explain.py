"""`fabric-fl explain`: what an error code means, and what to do."""

from __future__ import annotations

import dataclasses
import difflib
from collections.abc import Collection
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.support.output import Output, with_output

if TYPE_CHECKING:
    from fabric_fl.cli.support.error_codes import Explanation

_MAX_CASES = 12


@click.command()
@click.argument("code", required=False)
@with_output
def explain(code: str | None, out: Output) -> None:
    """Explain the CODE of an error or warning.

    The beginning of a code, such as FL-DATA or FL-WARN, lists those that begin so. Without CODE, all are listed.
    Warnings are listed by group, with their meanings.
    """
    from fabric_fl.cli.support.error_codes import codes, explanation
    from fabric_fl.notices.codes import MEANINGS

    known = codes()
    wanted = "FL-" + (code or "").strip(" :[]").upper().replace("_", "-").removeprefix("FL-")
    if wanted in known:
        explained = explanation(wanted)
        out.text(_format_explanation(explained), dataclasses.asdict(explained))
    elif listed := [each for each in known if each.startswith(wanted)]:
        are_warnings = all(each in MEANINGS for each in listed)
        out.text(_format_groups(listed) if are_warnings else "\n".join(listed), listed)
    else:
        similar = difflib.get_close_matches(wanted, known, n=1, cutoff=0.8)
        advice = f"Did you mean {similar[0]}?" if similar else "It may come from a newer version or another package."
        raise click.BadParameter(f"this version has no error {wanted}. {advice}", param_hint="CODE")


def _format_groups(listed: Collection[str]) -> str:
    """Format warnings as text for the terminal: each group's name and title, and its codes with their meanings."""
    from fabric_fl.notices.codes import GROUPS

    page = click.HelpFormatter(max_width=120)
    for name, group in GROUPS.items():
        if meanings := sorted(each for each in group.meanings.items() if each[0] in listed):
            with page.section(f"{group.title} (`{name}` in a filter)"):
                page.write_text(group.response)
                page.write_paragraph()
                page.write_dl(meanings)
    return page.getvalue().rstrip()


def _format_explanation(found: Explanation) -> str:
    """Format an error code's meaning, cases and remedies as text for the terminal."""
    page = click.HelpFormatter(max_width=120)
    page.write_text(" ".join([f"{found.code}:", *found.meanings]) if found.meanings else found.code)
    if found.cases:
        with page.section("When it occurs"):
            for case in found.cases[:_MAX_CASES]:
                page.write_dl([("-", case.message)], col_spacing=1)
                if case.remedy:
                    page.write_dl([(" ", case.remedy)], col_spacing=1)
            if len(found.cases) > _MAX_CASES:
                page.write_text(f"--json lists all {len(found.cases)} cases.")
    if found.remedies:
        with page.section("What to do"):
            page.write_dl([("-", remedy) for remedy in found.remedies], col_spacing=1)
    if found.exceptions:
        page.write_paragraph()
        page.write_text(f"In Python: {', '.join(found.exceptions)}")
    return page.getvalue().rstrip()
