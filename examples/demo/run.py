"""The demo's command line: parse the options, run the demo, print its result, and write report.json.

    python -m examples.demo [--plain] [--seed NUMBER] [--home FOLDER]

It ends everything that it started, also on Ctrl-C.
"""

from __future__ import annotations

import argparse
import contextlib
import logging
import tempfile
import time
from pathlib import Path

from fabric_fl import FabricFLError

from . import interrupt, report
from .gardens import run
from .leaves import CREDIT

_INTRODUCTION = f"""\
Seven botanic gardens train one model to name 32 species from measured leaves, and share no record.
The garden Small has few leaves. The garden Careless has wrong labels.
The gardens are made up: each gets a random part of one public table.
Data: {CREDIT}."""


def main() -> int:
    """Run the demo and return the process's exit code.

    Raises:
        KeyboardInterrupt: The demo was interrupted, and every process that it started has been ended.
    """
    description = "Gardens train one model on their own network."
    parser = argparse.ArgumentParser(prog="python -m examples.demo", description=description)
    parser.add_argument("--plain", action="store_true", help="no masks, so that the gardens can read each update")
    parser.add_argument("--seed", type=int, default=0, help="divide the leaves differently; from 0 to 2**32 - 1")
    parser.add_argument("--home", type=Path, help="keep the network, the exports and the log in this folder")
    parser.add_argument(
        "--output", type=Path, default=Path(__file__).parent, help="folder for report.json and the picture"
    )
    arguments = parser.parse_args()
    if not 0 <= arguments.seed < 2**32:
        parser.error("--seed must be between 0 and 2**32 - 1")
    if arguments.home and (arguments.home / ".network").exists():
        raise SystemExit(f"there is a network in {arguments.home} already\nName another folder with --home.")
    interrupt.check()
    print(_INTRODUCTION, flush=True)
    began = time.monotonic()
    with contextlib.ExitStack() as resources:
        home = arguments.home or Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="fabric-fl-")))
        home.mkdir(parents=True, exist_ok=True)
        logging.basicConfig(filename=home / "demo.log")
        try:
            done = run(home.resolve(), masked=not arguments.plain, seed=arguments.seed)
        except FabricFLError as error:
            raise SystemExit(f"{error}\n{error.remedy}") from error
    seconds = time.monotonic() - began
    written, picture = map(_shown, report.write(done, arguments.output, seconds))
    print(*report.final_lines(done), sep="\n")
    print(f"\nIt took {seconds:.0f} s. Details are in {written}, and a picture in {picture}.")
    return 0 if done.is_audit_correct else 1


def _shown(file: Path) -> Path:
    return file.relative_to(Path.cwd()) if file.is_relative_to(Path.cwd()) else file
