"""`fabric-fl task fields`: list the fields of a task file, from the definitions that its parser uses."""

from __future__ import annotations

import click

from fabric_fl.cli.support.output import Output, with_output


@click.command()
@click.argument("kind", required=False)
@with_output
def fields(kind: str | None, out: Output) -> None:
    """List the fields of a task file with their defaults, or those under `model` for a KIND such as logistic."""
    from fabric_fl.learning.registry import KINDS, kind_of
    from fabric_fl.tasks.taskfields import FIELDS

    kinds = ", ".join(name for name, each in KINDS.items() if each.describe)
    if kind is None:
        texts = {name: field.description() for name, field in FIELDS.items()}
        more = (
            f"\n\n`fabric-fl task fields logistic` lists the fields under `model` for that kind. The kinds are {kinds}."
        )
    elif (known := kind_of(kind)).describe:
        texts, more = {name: f"{meaning}." for name, meaning in known.fields.items()}, ""
    else:
        raise click.BadParameter(f"{kind!r} is not known here. The built-in kinds are {kinds}.", param_hint="KIND")
    formatter = click.HelpFormatter(max_width=120)
    formatter.write_dl(list(texts.items()) or [(f"{kind} has no fields.", "")])
    out.text(formatter.getvalue().rstrip() + more, texts)
