"""The command line of a benchmark whose parts each write a table into one page."""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import Executor, ProcessPoolExecutor
from pathlib import Path

from bench import sites

Part = Callable[[Executor, Path | None], Iterable[str]]
"""Yields a section's lines, given one process for each core and any folder with the heart data."""


def run_parts(description: str, page: Path, parts: Mapping[str, Part], on_request: Collection[str] = ()) -> None:
    """Run the part that the command line names, or all but those `on_request`, and write them into `page`."""
    parser = argparse.ArgumentParser(prog=f"python -m {sys.modules['__main__'].__package__}", description=description)
    parser.add_argument("part", nargs="?", choices=parts, help="the only part to simulate")
    parser.add_argument("--heart", type=Path, metavar="FOLDER", help="the folder with the UCI data set Heart Disease")
    options = parser.parse_args()
    if options.heart is not None:
        try:
            sites.sites(sites.HEART, options.heart)
        except FileNotFoundError as error:
            parser.error(str(error))
    for name in ("OPENBLAS_NUM_THREADS", "OMP_NUM_THREADS", "FABRIC_FL_THREADS"):
        os.environ[name] = "1"  # One process per core; the spawned processes inherit this.
    began = time.monotonic()
    with ProcessPoolExecutor(os.cpu_count(), multiprocessing.get_context("spawn")) as processes:
        for name in [options.part] if options.part else [name for name in parts if name not in on_request]:
            print(write(page, name, parts[name](processes, options.heart)))
    print(f"{time.monotonic() - began:.0f} s", file=sys.stderr)


def write(page: Path, part: str, lines: Iterable[str]) -> str:
    """Replace one generated section of a page with these lines, and return them as one text."""
    written, start, end = "\n".join(lines), f"<!-- {part} -->\n", f"<!-- /{part} -->"
    before, _, rest = page.read_text().partition(start)
    page.write_text(f"{before}{start}{written}\n{end}{rest.partition(end)[2]}")
    return written
