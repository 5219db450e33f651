"""The demo's command line: parse the options, run the demo, print its result, and write report.json.

    python -m demo [--masked] [--home FOLDER]

It ends everything that it started, also on Ctrl-C.
"""

from __future__ import annotations

import argparse
import contextlib
import logging
import tempfile
import time
from pathlib import Path

from demo import interrupt, report
from demo.births import run
from fabric_fl.errors import FabricFLError
from fabric_fl.network.directory import shown

ROOT = Path(__file__).parent.parent


def main() -> int:
    """Run the demo and return the process's exit code.

    Raises:
        KeyboardInterrupt: The demo was interrupted, and every process that it started has been ended.
    """
    parser = argparse.ArgumentParser(prog="python -m demo", description="Clinics train one model on their own network.")
    masks = parser.add_mutually_exclusive_group()
    masks.add_argument("--plain", action="store_true", help="validators read and score each update; the default")
    masks.add_argument("--masked", action="store_true", help="mask the updates, which then cannot be scored")
    parser.add_argument("--home", type=Path, help="keep the tables, the network and the log in this folder")
    parser.add_argument("--output", type=Path, default=ROOT / "demo", help="folder for report.json and the picture")
    arguments = parser.parse_args()
    interrupt.check()
    began = time.monotonic()
    with contextlib.ExitStack() as resources:
        home = arguments.home or Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="fabric-fl-")))
        home.mkdir(parents=True, exist_ok=True)
        logging.basicConfig(filename=home / "demo.log")
        try:
            story = run(home.resolve(), masked=arguments.masked)
        except FabricFLError as error:
            raise SystemExit(f"{error}\n{error.remedy}") from error
    seconds = time.monotonic() - began
    written, picture = report.write(story, arguments.output, seconds)
    print(*report.final_lines(story), sep="\n")
    print(f"It took {seconds:.0f} s. Details are in {shown(written)}, and a picture in {shown(picture)}.")
    return 0 if story.replay["identical"] else 1
