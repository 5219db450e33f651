"""Follow a page of the manual as its reader does: save its files, type its commands, and compare what they print.

A block with `title="NAME"` is a file. A block of `sh` is a step, and a block of `text` right below it is its output.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple, Self

from expected_warnings import require_expected_warnings
from waiting import wait_for

from fabric_fl import network

ROOT = Path(__file__).parents[2]
WHO_HAS_SIGNED = (
    r"(?<=^Trained in its last round by: ).*|(?<=^Attested by: ).*|(?<=^Signed by the peers of: ).*(?=, of )"
)
"""What `models verify` prints by chance, because a majority is enough."""
_PART = re.compile(
    r'^#+ (?P<heading>[^\n]*)$|^```(?P<language>\w*)(?: title="(?P<title>[^"]*)")?\n(?P<text>.*?)^```$'
    r"(?:\n+```text\n(?P<shown>.*?)^```$)?",
    re.MULTILINE | re.DOTALL,
)
_FIGURE = r"[-+]?\b(?:[\da-f]{12,}|\d(?:[\d.,]*\d)?(?:e[-+]\d+)?)\b"
_PATIENCE_S = 500
# With PYTHONUNBUFFERED, jobs that print at the same time would mix their lines.
_NOT_INHERITED = ("ENGINE", "FABRIC_FL_PROFILE", "PYTHONUNBUFFERED", "MAKEFLAGS", "MAKELEVEL")


@dataclass(frozen=True)
class Block:
    """A block of a page, with the heading above it and the output below it; "" stands for none."""

    heading: str
    language: str
    title: str
    text: str
    shown: str

    @property
    def who(self) -> str:
        """The comment in its first line, which says who runs it."""
        return self.text.partition("\n")[0].removeprefix("# ") if self.text.startswith("# ") else ""

    @property
    def sent(self) -> list[tuple[str, str]]:
        """Each file that its comments say to send, and to whom."""
        return re.findall(r"^# send (\S+) to (.*)$", self.text, re.MULTILINE)


@dataclass(frozen=True)
class Page:
    """A page's Markdown."""

    text: str

    @classmethod
    def read(cls, name: str) -> Self:
        """Return the page of docs/ with this name, such as "study.md"."""
        (file,) = ROOT.glob(f"docs/*/{name}")
        return cls(file.read_text())

    def replacing(self, changes: Mapping[str, str]) -> Self:
        """Return the page with what a test must do differently. Each of these texts must be on the page."""
        text = self.text
        for written, instead in changes.items():
            assert written in text, f"the page no longer has {written!r}"
            text = text.replace(written, instead)
        return type(self)(text)

    def blocks(self, language: str | None = None) -> list[Block]:
        """Return its blocks, or those in one language."""
        blocks, heading = [], ""
        for part in _PART.finditer(self.text):
            if part["heading"]:
                heading = part["heading"]
            elif language in (None, part["language"]):
                blocks.append(Block(heading, part["language"], part["title"] or "", part["text"], part["shown"] or ""))
        return blocks

    @property
    def steps(self) -> list[Block]:
        return self.blocks("sh")

    @property
    def files(self) -> dict[str, str]:
        return {block.title: block.text for block in self.blocks() if block.title}

    def save_files(self, folder: Path) -> None:
        for name, text in self.files.items():
            (folder / name).write_text(text)


class Printed(NamedTuple):
    """What commands have written to standard output and to standard error."""

    out: str
    errors: str

    def lacks(self, shown: str, by_chance: str = "") -> list[str]:
        """Return the lines of a page's output that were not printed. Their order does not count, nor do spaces.

        A digest, or a number of more than one digit, stands for any. `…` stands for any text in a line, and so does
        what the regular expression `by_chance` matches.
        """
        left, lacking = [" ".join(line.split()) for line in f"{self.out}\n{self.errors}".splitlines()], []
        for line in shown.splitlines():
            stable = " ".join((re.sub(by_chance, "…", line) if by_chance else line).split())
            if stable.strip("…"):
                same = next(filter(_pattern(stable).fullmatch, left), None)
                lacking.append(line) if same is None else left.remove(same)
        return lacking

    def __str__(self) -> str:
        return f"{self.out}\nand to standard error:\n{self.errors}"


@cache
def _programs() -> dict[str, str]:
    """Return the manual's files as "page/title", by their text."""
    pages = {file.stem: Page(file.read_text()) for file in sorted(ROOT.glob("docs/*/*.md"))}
    return {text: f"{name}/{title}" for name, page in pages.items() for title, text in page.files.items()}


def _pattern(line: str) -> re.Pattern[str]:
    parts = re.split(f"(…|{_FIGURE})", line)
    for index, part in enumerate(parts):
        is_figure = index % 2 and len(part) > 1
        parts[index] = ".*" if part == "…" else _FIGURE if is_figure else re.escape(part)
    return re.compile("".join(parts))


class Shell:
    """A reader's terminal, which keeps its variables from step to step. Its jobs end with the `with` block.

    Args:
        folder: Where it starts.
        variables: Its environment; by default this process's, with this Python's programs first on PATH.
        inside: The words that run a program on another machine.
    """

    def __init__(self, folder: Path, variables: Mapping[str, str] | None = None, inside: Sequence[str] = ()) -> None:
        self.folder, self._scratch = folder, tempfile.TemporaryDirectory(prefix="shell-")
        self._out, self._errors, self._ended = (Path(self._scratch.name, name) for name in ("out", "errors", "ended"))
        self._commands = ""
        self._bash = subprocess.Popen(
            [*inside, "bash", "-eu"],
            cwd=folder,
            env=activated() if variables is None else variables,
            stdin=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._scratch, self._bash, suppress(ProcessLookupError):
            os.killpg(self._bash.pid, signal.SIGKILL)

    def start(self, commands: str) -> None:
        """Type commands, as soon as the earlier ones have ended. Every question gets the answer yes."""
        self.finish()
        self._commands = commands
        self._ended.unlink(missing_ok=True)
        for file in (self._out, self._errors):
            file.write_text("")
        out, errors, ended = (shlex.quote(str(file)) for file in (self._out, self._errors, self._ended))
        print(f"eval {shlex.quote(commands)} <<<y >>{out} 2>>{errors}; : >{ended}", file=self._bash.stdin, flush=True)

    def finish(self) -> Printed:
        """Wait until the last commands have ended without an error, and return what they have printed."""
        if not self._commands:
            return Printed("", "")
        self._await(self._has_ended)
        printed = self._printed()
        # `wait` succeeds even if a job has failed.
        assert self._ended.exists() and "Traceback" not in printed.errors, f"{self._commands}\nfailed:\n{printed}"  # noqa: PT018
        if programs := self._programs_of_the_manual():
            require_expected_warnings(programs, printed.errors)
        return printed

    def run(self, commands: str) -> Printed:
        self.start(commands)
        return self.finish()

    def preload(self, *libraries: str) -> None:
        """Import libraries once, and let each later `python FILE` run in a fork. So does the command `forked FILE`.

        `kill` does not reach such a program, and it keeps the variables that were set before, even after `unset`.
        For a fresh start, or for options such as `-m`, write `command python`.
        """
        helper = shlex.quote(str(Path(__file__).with_name("forked_python.py")))
        address = shlex.quote(str(Path(self._scratch.name, "socket")))
        self.run(f"python {helper} serve {address} {shlex.join(libraries)}")
        self.run(f'forked() {{ command python -S {helper} run {address} "$@"; }}; python() {{ forked "$@"; }}')

    def require_shown(self, step: Block, by_chance: str = "") -> None:
        """Wait until the last commands have printed a step's output. They may go on afterwards."""
        self._await(lambda: self._has_ended() or not self._printed().lacks(step.shown, by_chance))
        printed = self._printed()
        lacking = "\n".join(printed.lacks(step.shown, by_chance))
        assert not lacking, f"{step.text}\ndid not print:\n{lacking}\nbut:\n{printed}"

    def follow(self, steps: Sequence[Block], by_chance: str = "") -> dict[str, Printed]:
        """Run steps, require the output that the page shows, and return what each has printed, by its commands."""
        printed = {}
        for step in steps:
            printed[step.text] = self.run(step.text)
            self.require_shown(step, by_chance)
        return printed

    def _programs_of_the_manual(self) -> list[str]:
        """Return the manual's unchanged programs that the last commands have run to their end."""
        if re.search(r"&\s*$", self._commands, re.MULTILINE) and "wait" not in self._commands:
            return []
        files = (self.folder / name for name in re.findall(r"\bpython (\w+\.py)", self._commands))
        return sorted({_programs().get(file.read_text(), "") for file in files if file.exists()} - {""})

    def _has_ended(self) -> bool:
        return self._ended.exists() or self._bash.poll() is not None

    def _printed(self) -> Printed:
        return Printed(*(file.read_text(errors="replace") for file in (self._out, self._errors)))

    def _await(self, condition) -> None:
        try:
            wait_for(condition, _PATIENCE_S)
        except AssertionError:
            raise AssertionError(f"{self._commands}\nstill runs, and has printed:\n{self._printed()}") from None


def activated(*first: Path, **variables: str) -> dict[str, str]:
    """Return the variables of a shell in which this Python's environment is active, with `first` before it on PATH."""
    path = os.pathsep.join(map(str, (*first, Path(sys.executable).parent, os.environ["PATH"])))
    inherited = {name: value for name, value in os.environ.items() if name not in _NOT_INHERITED}
    # A network would use Fabric's programs if it found them, but the libraries' environment lacks the extra `ca`.
    engine = {} if find_spec("hfc") else {"ENGINE": "devnet"}
    return inherited | engine | {"PATH": path, **variables}


def output_of(command: str, printed: Mapping[str, Printed]) -> Printed:
    """Return what the only step with this command has printed, out of what `Shell.follow` returns."""
    (output,) = (output for commands, output in printed.items() if command in commands)
    return output


@contextmanager
def own_network(folder: Path, names: Sequence[str] = ()) -> Iterator[None]:
    """Let a page's `network up` start org1 to org3, or three other names, on free ports. Stop them afterwards."""
    consortium = (ROOT / "network" / "consortium.yaml").read_text()
    for number, name in enumerate(names, 1):
        consortium = consortium.replace(f"org{number}", name.lower()).replace(f"Org{number}", name)
    (folder / "network").mkdir()
    (folder / "network" / "consortium.yaml").write_text(re.sub(r"localhost:\d+", "localhost:0", consortium))
    try:
        yield
    finally:
        network.down(folder / ".network")
