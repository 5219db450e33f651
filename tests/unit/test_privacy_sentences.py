"""tests/privacy_sentences.md lists the statements about privacy that people read, each with its test."""

import ast
import re
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.text

TESTS = Path(__file__).parents[1]
TABLE = (TESTS / "privacy_sentences.md").read_text()
CELLS = [[cell.strip() for cell in line.strip("| ").split(" | ")] for line in TABLE.splitlines() if line[:2] == "| "]
ROWS = [cells for cells in CELLS[1:] if len(cells) == 3]
LINK = re.compile(r"\[([^]]+)\]\(([^)#]+)[^)]*\)")
PAGES = [TESTS.parent / "fabric_fl/web/templates" / f"{name}.html" for name in ("preview", "purpose")]
SAID = [
    TESTS.parent / "fabric_fl" / f"{name}.py"
    for name in (
        *(f"reporting/{name}" for name in ("visibility", "withdrawal_text", "caveat", "disclosure_log")),
        "reporting/linked_notice",
        "workspace/approval_text",
    )
]


def plain(text):
    """Return a text without spaces and marks, in which "…" stands for what is filled in."""
    return re.sub("…+", "…", re.sub(r"[\s*`]+", "", text))


def filled(node, names):
    """Return the text of an expression, with "…" for each part that is known only later."""
    match node:
        case ast.Name(id=name) if name in names:
            return filled(names[name], {})
        case ast.FormattedValue(value=value):
            return filled(value, names)
        case ast.Constant(value=str(text)):
            return text
        case ast.JoinedStr(values=parts):
            return "".join(filled(part, names) for part in parts)
        case ast.BinOp(left=left, op=ast.Add(), right=right):
            return filled(left, names) + filled(right, names)
    return "…"


@cache
def texts(path):
    """Return what a file says to people: its strings, or the words of a page."""
    text = path.read_text()
    if path.suffix == ".py":
        nodes = list(ast.walk(ast.parse(text)))
        assigned = [node for node in nodes if isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Name)]
        parts = {node.targets[0].id: node.value for node in assigned}  # a long sentence is put together of some
        said = [node for node in nodes if isinstance(node, (ast.Constant, ast.JoinedStr, ast.BinOp))]
        return [plain(filled(node, names)) for node in said for names in ({}, parts)]
    if path.suffix == ".html":
        text = re.sub(r"<[^>]+>", "", re.sub(r"{%.*?%}", "\n", re.sub(r"{{.*?}}", "…", text)))
    return [plain(LINK.sub(r"\1", text))]


@pytest.mark.parametrize("row", ROWS, ids=[row[0][:60] for row in ROWS])
def test_each_privacy_sentence_is_in_its_source_and_its_test_exists(row):
    sentence, where, held = row
    [(_, source)] = LINK.findall(where)
    assert any(plain(sentence) in text for text in texts((TESTS / source).resolve())), f"{source} says it no longer"
    tests = [(name.replace(" ", "_"), path) for name, path in LINK.findall(held) if path.endswith(".py")]
    assert tests or held.startswith("a warning: ")
    for name, path in tests:
        assert f"def test_{name}(" in (TESTS / path).read_text(), f"{path} has no such test"


def test_each_absolute_word_of_the_privacy_page_is_in_a_statement_with_a_test():
    def words(text):
        return " ".join(re.sub(r"[*`]", "", LINK.sub(r"\1", text)).split())

    rest = words((TESTS.parent / "docs/train/privacy.md").read_text())
    for sentence, where, held in ROWS:
        if "docs/train/privacy.md" in where and not held.startswith("a warning"):
            rest = rest.replace(words(sentence), "")
    assert re.findall(r".{0,40}(?<!-)\b(?:never|no|none|only|everything)\b.{0,40}", rest, re.IGNORECASE) == []


def phrases(path):
    """Return what a file says in more than a few words, in pieces between which something is filled in."""
    text = path.read_text()
    if path.suffix == ".html":
        text = re.sub(r"<(style|h1|h2|th|p class=\"empty\").*?</", "</", text, flags=re.DOTALL)
        phrases = re.split(r"<[^>]*>|{%.*?%}|{{.*?}}", text)
    else:
        tree = ast.parse(text)
        docstrings = {id(node.value) for node in ast.walk(tree) if isinstance(node, ast.Expr)}
        said = [node for node in ast.walk(tree) if isinstance(node, ast.Constant) and id(node) not in docstrings]
        phrases = [node.value for node in said if isinstance(node.value, str)]
    return [phrase for phrase in phrases if len(phrase.split()) > 4]


@pytest.mark.parametrize("path", [*SAID, *PAGES], ids=lambda path: path.stem)
def test_every_privacy_phrase_in_the_sources_is_in_the_table(path):
    said, table = phrases(path), plain(TABLE)
    assert said
    assert [phrase for phrase in said if plain(phrase).strip(".,;") not in table] == []
