"""`fabric-fl web serve`, as a person starts it."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_COMMAND = "import sys; from fabric_fl.cli import main; main(sys.argv[1:])"


@contextmanager
def serving(profile: Path, *options: str) -> Iterator[tuple[subprocess.Popen, str]]:
    """Start the page of an organisation on a free port; yield its process and address, and end it."""
    arguments = ["web", "serve", "--port", "0", "--profile", str(profile), *options]
    started = subprocess.Popen([sys.executable, "-c", _COMMAND, *arguments], stderr=subprocess.PIPE, text=True)
    try:
        yield started, re.search(r"http://\S+[0-9]", started.stderr.readline())[0]
    finally:
        started.terminate()
        started.wait(60)
        started.stderr.close()
