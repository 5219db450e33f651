"""`fabric-fl task draft`: draft a schema and a task file from one organisation's table.

A schema describes the columns that every trainer must provide. By default, the task trains a model that predicts
`--target`. With `--ask`, it is a statistical analysis. With `--part`, only this organisation's columns are described,
for a linked analysis (vertical federated learning).
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.data import answers_of, with_answers, with_yes_and_no, words_by_column
from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.population import chosen_population
from fabric_fl.cli.support.printed_commands import remember
from fabric_fl.errors import FabricFLError

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions
    from fabric_fl.data.mapping.infer_schema import SchemaDraft
    from fabric_fl.data.population import Population

_MIN_MASKED_TRAINERS = 3  # With two, each could subtract its own update from the sum.


@click.command()
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--target", help="The column to predict.")
@click.option("--part", is_flag=True, help="Draft only your organisation's columns, for a linked analysis.")
@click.option(
    "--ask",
    type=click.Choice(["soon", "often", "along", "next", "who"]),
    help="Draft a question as the web interface does. soon: does --about affect the time to the target? often: does "
    "it affect how often the target occurs? along: what is associated with the target? next: how likely is it "
    "for a new case? who: what are the characteristics of these people?",
)
@click.option("--about", default="", metavar="COLUMN", help="With --ask soon or often: the column that is asked about.")
@click.option("--trial", is_flag=True, help="With --ask soon or often: that column was assigned at random.")
@click.option(
    "--population",
    metavar="NAME",
    help="A name for the population, such as 'Heart failure'. If it is also in an earlier question, use its name.",
)
@click.option(
    "--trainer", "trainers", multiple=True, metavar="NAME", help="A trainer's registered name; repeat it for each."
)
@with_yes_and_no
@click.option("--missing", multiple=True, help="A word that stands for a missing value in this file.")
@with_answers
@click.option("--encoding", help="Encoding of a text file, such as cp1250; default: detected.")
@click.option(
    "--decimal", type=click.Choice(["point", "comma", ".", ","]), help="The decimal mark of the file's numbers."
)
@click.option(
    "--profile",
    envvar="FABRIC_FL_PROFILE",
    show_envvar=True,
    type=click.Path(path_type=Path),
    callback=remember,
    help="Your organisation's folder. With it, all registered organisations are proposed as trainers.",
)
@with_output
def draft(
    file: Path,
    target: str | None,
    part: bool,
    ask: str | None,
    about: str,
    trial: bool,
    population: str | None,
    trainers: tuple[str, ...],
    yes: tuple[str, ...],
    no: tuple[str, ...],
    missing: tuple[str, ...],
    sheet: str | None,
    answer: tuple[str, ...],
    encoding: str | None,
    decimal: str | None,
    profile: Path | None,
    out: Output,
) -> None:
    """Draft schema.yaml and task.yaml from FILE, in the same folder, for you to review.

    The draft lists the columns of FILE with type, unit, decimals and plausible range. The command overwrites no files
    and sends nothing. With --part it writes one file, for the creator of a linked analysis.
    """
    from fabric_fl.data import ReadingOptions
    from fabric_fl.data.mapping.infer_schema import draft_schema

    mark = decimal and {"point": ".", "comma": ","}.get(decimal, decimal)
    options = ReadingOptions(
        missing=missing,
        decimal=mark,
        encoding=encoding,
        sheet=sheet,
        yes=words_by_column(yes, "--yes"),
        no=words_by_column(no, "--no"),
        answers=answers_of(answer),
    )
    if part:
        if trainers or population:
            raise click.UsageError("--trainer and --population are for the creator's task file, not for a part.")
        _draft_part(file, target, options, profile, out)
        return
    written = {name: file.parent / name for name in ("schema.yaml", "task.yaml")}
    _require_new(*written.values())
    if ask is not None:
        _draft_question(file, ask, target or "", about, options, trainers, profile, out, trial=trial, named=population)
        return
    if about or trial:
        raise click.UsageError("--about and --trial belong to --ask soon and --ask often.")
    schema = draft_schema(file, target or _prompt_target(file, options), options)
    chosen = chosen_population(population, file, schema.to_yaml(), options, profile, is_question=False)
    task = _task_yaml(schema.target, trainers or _prompt_trainers(profile), chosen)
    for path, text in zip(written.values(), (schema.to_yaml(), task), strict=True):
        with path.open("x", encoding="utf-8") as new:
            new.write(text)
    folder = () if "FABRIC_FL_PROFILE" in os.environ else ("--profile", str(profile or "FOLDER"))
    out.text(
        _draft_summary(schema, written, task, folder),
        {"written": [*map(str, written.values())], "questions": schema.questions},
    )


def _draft_question(
    file: Path,
    kind: str,
    target: str,
    about: str,
    options: ReadingOptions,
    trainers: tuple[str, ...],
    profile: Path | None,
    out: Output,
    *,
    trial: bool,
    named: str | None,
) -> None:
    """Draft an analysis's schema and task file from a table, and print the smallest difference it could detect."""
    from fabric_fl.analyses.questions.builder import task_file, understand
    from fabric_fl.analyses.questions.form import QuestionForm

    form = QuestionForm(kind, target, about, trial="yes" if trial else "no", reading=options)
    drafted = understand(file, form, keeps_reading=False)
    if not drafted.schema:
        why = dict.fromkeys(
            f"{need.sentence}." if need.sentence else f"{need.text} {need.why}" for need in drafted.open
        )
        raise FabricFLError(
            f"this cannot be asked yet: {' '.join(why)}",
            code="FL-DATA-QUESTION",
            remedy="Answer that, and run the command again.",
        )
    population = chosen_population(named, file, drafted.schema, drafted.reading, profile, is_question=True)
    text = task_file(drafted, trainers or _prompt_trainers(profile), lambda _: False, population=population)
    written = {"schema.yaml": drafted.schema, "task.yaml": text}
    for name, content in written.items():
        with file.with_name(name).open("x", encoding="utf-8") as new:
            new.write(content)
    unused = [f"Not used: {each.label}." for each in drafted.columns if not each.is_used]
    lines = [drafted.question, *unused, *(f"{note}." for note in drafted.look.notes)]
    if drafted.detectable:
        lines.append(f"Smallest difference that it would detect, with 80% power: {drafted.detectable}")
    folder = () if "FABRIC_FL_PROFILE" in os.environ else ("--profile", str(profile or "FOLDER"))
    create = shlex.join(("fabric-fl", "task", "create", str(file.with_name("task.yaml")), *folder))
    lines.append(f"Review both files with the other organisations, then run: {create}")
    out.text(
        "\n".join(lines), {"written": [str(file.with_name(name)) for name in written], "question": drafted.question}
    )


def _require_new(*files: Path) -> None:
    """Raise an error if any of the files exists, because the user may have edited it."""
    existing = [str(path) for path in files if path.exists()]
    if existing:
        raise FabricFLError(
            f"{' and '.join(existing)} exist already, and are not overwritten",
            code="FL-OUTPUT-FILE",
            remedy="Continue with these files, or move them away first.",
        )


def _draft_part(file: Path, target: str | None, options: ReadingOptions, profile: Path | None, out: Output) -> None:
    """Write the file that describes this organisation's columns in a linked analysis, and print the next step."""
    from fabric_fl.data.mapping.infer_linked_schema import draft_part
    from fabric_fl.data.schemafile import UNANSWERED

    written = file.with_name(f"{file.stem}.part.yaml")
    _require_new(written)
    drafted = draft_part(file, target, None if profile is None else _own_name(profile), options)
    with written.open("x", encoding="utf-8") as new:
        new.write(drafted.to_yaml())
    lines = [f"{written}: {', '.join(column['name'] for column in drafted.columns)}."]
    lines += [f"Left out: {header}: {why}." for header, why in drafted.schema.left_out.items()]
    lines += [f"{note}." for note in drafted.schema.notes]
    if drafted.questions:
        lines.append(f"Replace each {UNANSWERED} with an answer: {'; '.join(drafted.questions)}?")
    lines.append("Read it, and send it to the task's creator. The table stays here.")
    out.text("\n".join(lines), {"written": [str(written)], "questions": drafted.questions})


def _own_name(profile: Path) -> str:
    from fabric_fl.cli.support.session import open_session
    from fabric_fl.sdk.names import references

    with open_session(profile) as session:
        return references(session.ledger).get(session.msp_id, session.msp_id)


def _prompt_target(file: Path, options: ReadingOptions) -> str:
    from fabric_fl.data.mapping.infer_schema import headers_of

    headers = headers_of(file, options)
    if not sys.stdin.isatty():
        raise click.UsageError(f"Choose the column to predict with --target. The file has: {', '.join(headers[:40])}.")
    terminal.echo(f"Columns of {file.name}: {', '.join(headers)}", err=True)
    return str(terminal.prompt("Column to predict", err=True))


def _prompt_trainers(profile: Path | None) -> tuple[str, ...]:
    """Prompt for the trainers' names on a terminal. The default is all active registered organisations."""
    registered: tuple[str, ...] = ()
    if profile is not None:
        from fabric_fl.cli.support.session import open_session
        from fabric_fl.ledger.waiting import available_participants
        from fabric_fl.sdk.names import references

        with open_session(profile) as session:
            names = references(session.ledger)
            registered = tuple(names[who.msp_id] for who in available_participants(session.ledger))
    if not sys.stdin.isatty():
        return registered
    typed = terminal.prompt("Trainers, separated by commas", default=", ".join(registered) or None, err=True)
    return tuple(name.strip() for name in typed.split(",") if name.strip())


def _task_yaml(target: str, trainers: tuple[str, ...], population: Population | None) -> str:
    """Return the text of a task file with only the fields that the user must decide."""
    from fabric_fl.data.mapping.infer_schema import inline_yaml
    from fabric_fl.data.schemafile import UNANSWERED

    name = re.sub(r"[^a-z0-9]+", "-", target.lower()).strip("-")[:50] or "task"
    lines = [f"id: {name}", "data: schema.yaml"]
    if trainers:
        lines.append(f"trainers: {inline_yaml(list(trainers))}")
    else:
        lines.append(f"trainers: {UNANSWERED}  # names as registered, such as [City Hospital, Clinic 2, Clinic 3]")
    if trainers and len(trainers) < _MIN_MASKED_TRAINERS:
        lines.append("# two cannot hide their updates: of a sum, each knows the other's part; nobody reads data")
        lines.append("# masking: false  # remove the first # if you accept that")
    else:
        lines.append("masking: true  # no single organisation can read another's update")
    if population is not None:
        lines.append(
            f"plan: {inline_yaml({'question': f'What predicts {target}?', 'population': population.to_json()})}"
        )
    return "\n".join(lines) + "\n"


def _draft_summary(schema: SchemaDraft, written: dict[str, Path], task: str, folder: tuple[str, ...]) -> str:
    """Return the message after `task draft`: the columns used and omitted, what to fill in, and the next command."""
    from fabric_fl.data.schemafile import UNANSWERED

    columns = ", ".join(column["name"] for column in schema.columns if column["name"] != schema.target)
    lines = [f"{schema.target} will be predicted from {columns}."]
    lines += [f"Left out: {header}: {why}." for header, why in schema.left_out.items()]
    lines += [f"{note}." for note in schema.notes]
    asks = f"Replace each {UNANSWERED} with an answer in"
    if schema.questions:
        lines.append(f"{asks} {written['schema.yaml']}: what is plausible for {', '.join(schema.questions)}?")
    if UNANSWERED in task:
        lines.append(f"{asks} {written['task.yaml']}: who trains?")
    command = shlex.join(("fabric-fl", "task", "create", str(written["task.yaml"]), *folder))
    lines.append(f"Review both files with the other organisations, then run: {command}")
    return "\n".join(lines)
