"""The commands that people are shown: on the pages of the docs, and in remedies and other messages of the programs."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from fabric_fl.ledger.transport import remedy_of
from fl_chaincode.errors import HELP

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", ROOT / "tests/README.md", *sorted((ROOT / "docs").rglob("*.md"))]
SOURCES = ("fabric_fl", "chaincode/fl_chaincode", "device/fl_device")
_BLOCK = re.compile(r"^( *)```(\w*)[^\n]*\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_OURS = re.compile(r"`((?:[A-Z_]+=\S+ |cd \S+ && )*fabric-fl [^`…]*)`")
_PROGRAMS = "fabric-fl|fl-device|make|pip|python3?(?:\\.11)?|docker|helm|kubectl|peer|sudo"
_TYPED = re.compile(rf"(?:\$ |[A-Z_]+=\S+ )*(?:{_PROGRAMS}) ")


def on_pages() -> Iterator[tuple[str, str, bool]]:
    """Yield each command that a page shows, with the page's name and whether it stands in a block.

    In a running text a command may be named without its arguments.
    """
    for page in PAGES:
        text = page.read_text()
        for _, language, block in _BLOCK.findall(text):
            if language in ("", "sh"):
                for command in in_block(block):
                    yield page.name, command, True
        for command in _OURS.findall(_BLOCK.sub("", text)):
            yield page.name, command, False


def in_block(block: str) -> Iterator[str]:
    """Yield the commands of a block."""
    for line in re.sub(r"\\\n *", "", block).splitlines():
        yield from _typed(line)


def other_lines(page: str) -> Iterator[str]:
    """Yield the lines in a page's blocks of commands that `in_block` takes for no command."""
    for _, language, block in _BLOCK.findall(page):
        if language == "sh" or (not language and any(in_block(block))):
            lines = (line.strip() for line in re.sub(r"\\\n *", "", block).splitlines())
            yield from (line for line in lines if line and not line.startswith("#") and not any(_typed(line)))


def _typed(line: str) -> Iterator[str]:
    """Yield the commands of a line in a block, without what a comment says of them."""
    line = re.sub(r"(^|\s)#.*", "", line).strip()
    loop = re.match(r"for (\w+) in ([^;]*); do (.*?)(?: &)?;? done$", line)
    if loop:
        name, first, line = loop[1], loop[2].split()[0], loop[3]
        line = line.replace(f"${name}", first)
    line = re.sub(r"( &| \|\| true)$", "", line)
    line = re.sub(r" 2?> \S+$", "", line)
    if _TYPED.match(line):
        yield line.removeprefix("$ ")


def in_messages() -> Iterator[tuple[str, str]]:
    """Yield each `fabric-fl` command that a message, a remedy or a web page has between backquotes, with its file.

    What a program fills in is written as X, or as 1 where it is a number.
    """
    for source in SOURCES:
        for file in sorted((ROOT / source).rglob("*.py")):
            text = file.read_text()
            if "fabric-fl " not in text:
                continue  # most files: to read them all as code takes seconds
            nodes = list(ast.walk(ast.parse(text)))
            docstrings = {
                id(node.body[0].value)
                for node in nodes
                if isinstance(node, (ast.Module, ast.ClassDef, ast.FunctionDef))
                and node.body
                and isinstance(node.body[0], ast.Expr)
            }
            named = {id(node.value) for node in nodes if isinstance(node, ast.keyword) and node.arg == "help"}
            passed_over = docstrings | named
            for node in nodes:
                if id(node) not in passed_over:
                    for command in _OURS.findall(_text(node)):
                        if command != "fabric-fl X":  # made of `COMMANDS`, see below
                            yield str(file.relative_to(ROOT)), command.replace("--spent X", "--spent 1")
    for code in HELP:
        for command in _OURS.findall(remedy_of(code)):
            yield code, command


def _text(node: ast.AST) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(str(part.value) if isinstance(part, ast.Constant) else "X" for part in node.values)
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""
