"""Run the tests that are closest to what has changed, for `make check-changed`.

A change can affect a test that imports a changed file, itself or through others; of files that are no Python, if it or
what it imports names one. A change of the product can affect any integration test, because those start its programs.
That is most of the tests, so they are ranked by the words that they share with the change, and the best ones run until
the time is used up. Changed tests always run, and so do those that read whole folders of code.

References:
    Saha et al., "An information retrieval approach for regression test prioritization based on program changes", 2015.
"""

from __future__ import annotations

import ast
import math
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import cache, lru_cache
from itertools import chain, zip_longest
from pathlib import Path

import parts
from file_by_file import PRODUCT
from source_statements import statements

ROOT = Path(__file__).parents[2]
LIMIT_S = 120
"""The processor time for the tests that are chosen by rank."""
_SOURCES = (*PRODUCT, "examples/demo", "bench", "tests")
_ROOTS = ("chaincode", "device")  # where packages are looked for beside the project's folder


@cache
def modules() -> dict[str, Path]:
    """Return all files that can be imported, by name; those of tests by their last name alone."""
    known = {}
    for path in (path for folder in _SOURCES for path in (ROOT / folder).rglob("*.py")):
        names = path.relative_to(ROOT).with_suffix("").parts
        names = names[-1:] if names[0] == "tests" else names[names[0] in _ROOTS :]
        known[".".join(names).removesuffix(".__init__")] = path
    return known


@lru_cache(maxsize=50)  # All trees together would slow down each garbage collection.
def tree(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


@cache
def origin(module: str, name: str) -> str:
    """Return the module from which a name comes that a package hands out."""
    if f"{module}.{name}" in modules():
        return f"{module}.{name}"
    path = modules().get(module)
    if path is not None and path.name == "__init__.py":
        for node in statements(tree(path)):
            if isinstance(node, ast.ImportFrom) and node.module and name in (alias.name for alias in node.names):
                return origin(node.module, name)
    return module


def named(top: ast.AST) -> Iterator[str]:
    """Yield the modules that are imported below a node, but for those that only type checkers import."""
    for node in statements(top, _is_for_type_checkers):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield from (origin(node.module, alias.name) for alias in node.names)


def _is_for_type_checkers(node: ast.AST) -> bool:
    return isinstance(node, ast.If) and isinstance(node.test, ast.Name) and node.test.id == "TYPE_CHECKING"


@cache
def used(path: Path) -> frozenset[Path]:
    commands = re.findall(r'"(fabric_fl\.cli\.[\w.]+):\w+"', path.read_text())
    return files([*named(tree(path)), *commands])


def files(imported: Iterable[str]) -> frozenset[Path]:
    """Return the files of modules, with the packages in which they lie."""
    names = {name for name in imported if name in modules()}
    names |= {name.rsplit(".", count)[0] for name in names for count in range(1, name.count(".") + 1)}
    return frozenset(modules()[name] for name in names if name in modules())


@cache
def needed(test: Path) -> set[Path]:
    """Return all files without which a test cannot run."""
    settings = {path for folder in test.parents if (path := folder / "conftest.py").exists()}
    functions = (node for node in statements(tree(test)) if isinstance(node, ast.FunctionDef))
    taken = {parameter.arg for function in functions for parameter in function.args.args}
    todo, seen = [test, *(path for setting in settings for path in fixtures(setting, taken))], settings
    while todo:
        path = todo.pop()
        if path not in seen:
            seen.add(path)
            todo += used(path)
    return seen


def fixtures(conftest: Path, taken: set[str]) -> Iterator[Path]:
    """Yield what those fixtures import that a test takes."""
    for node in tree(conftest).body:
        if isinstance(node, ast.FunctionDef) and node.name in taken:
            yield from files(named(node))


@cache
def all_tests() -> dict[Path, float]:
    """Return the files of tests that run in this environment, each with its processor time."""
    return {parts.TESTS / file: parts.seconds(file) for file in parts.files() if parts.kind_of(file) != "libraries"}


def affected_by(file: Path) -> list[Path]:
    """Return the files of tests that a change of this file can affect."""
    users = {file} if file.suffix == ".py" else {path for path in modules().values() if file.name in path.read_text()}
    is_product = file.relative_to(ROOT).parts[0] in PRODUCT
    return [test for test in all_tests() if (is_product and test.parent.name == "integration") or users & needed(test)]


def reads_all_code(test: Path) -> bool:
    return test.parent.name != "integration" and 'rglob("*.py")' in test.read_text()


def words(text: str) -> Counter[str]:
    """Count the names in a text, and the words within them."""
    names = re.findall(r"[A-Za-z]\w{2,}", text)
    pieces = (piece for name in names for piece in {name, *re.findall(r"[A-Z]?[a-z]{3,}", name)})
    return Counter(piece.lower() for piece in pieces)


@cache
def words_of_tests() -> dict[Path, Counter[str]]:
    return {test: words(test.read_text()) for test in all_tests()}


def ranked(file: Path, change: str) -> list[Path]:
    """Return the files of tests that a change can affect, the closest first.

    Shared words count as in BM25. A test counts twice if it imports the file itself, or is in the folder of its tests.
    """
    counts = words_of_tests()
    usual_length = sum(each.total() for each in counts.values()) / len(counts)
    users = {word: sum(word in each for each in counts.values()) for word in words(f"{file.stem} {change}")}
    rarity = {word: math.log(len(counts) / number) for word, number in users.items() if number}
    folders = {name.replace("chaincode", "contract") for name in file.relative_to(ROOT).parent.parts} - {"tests"}

    def closeness(test: Path) -> float:
        damping = 0.3 + 0.9 * counts[test].total() / usual_length
        shared = sum(weight * counts[test][word] / (counts[test][word] + damping) for word, weight in rarity.items())
        return shared * (2 if file in used(test) or test.parent.name in folders else 1)

    return sorted(affected_by(file), key=closeness, reverse=True)


def selection(changes: Mapping[Path, str]) -> tuple[list[Path], list[Path]]:
    """Return the files of tests to run, and the others that the changes can affect.

    Args:
        changes: For each changed file, the text of its changed functions or lines. The files take turns to choose.
    """
    chosen = [test for test in all_tests() if test in changes or reads_all_code(test)]
    in_turns = chain.from_iterable(zip_longest(*(ranked(file, change) for file, change in changes.items())))
    others, left_s = [], LIMIT_S
    for test in dict.fromkeys(test for test in in_turns if test and test not in chosen):
        if all_tests()[test] <= min(left_s, LIMIT_S / 3):
            chosen.append(test)
            left_s -= all_tests()[test]
        else:
            others.append(test)
    return chosen, others


def git(*arguments: str) -> str:
    done = subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, errors="replace", check=False)
    if done.returncode:
        sys.exit("Name a commit that git knows: make check-changed SINCE=HEAD")
    return done.stdout


def changes_since(commit: str) -> dict[Path, str]:
    """Return each changed file with its changed lines and those around them; a new file with all its text."""
    changed = git("diff", "--name-only", commit).splitlines()
    new = git("ls-files", "--others", "--exclude-standard").splitlines()
    changes = {ROOT / name: git("diff", "--unified=8", commit, "--", name) for name in changed}
    return changes | {ROOT / name: (ROOT / name).read_text(errors="replace") for name in new}


def main(since: str) -> int:
    changes = changes_since(git("merge-base", since, "HEAD").strip())
    if not changes:
        print(f"Nothing has changed since {since}.")
        return 0
    tests, others = selection(changes)
    print(f"Changed since {since}: {len(changes)} files. The {len(tests)} closest files of tests run.")
    print(f"`make test-all` also runs the libraries' tests, and {len(others)} more that can be affected.", flush=True)
    run = [sys.executable, "-m", "pytest", "@tests/side_by_side", "-p", "file_by_file", *map(str, tests)]
    return subprocess.run(run, cwd=ROOT, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
