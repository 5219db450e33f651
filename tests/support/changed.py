"""Run the tests of what has changed, for `make check-changed`.

A test belongs to a change if it imports a changed file, itself or through others; of files that are no Python, if it or
what it imports names one. Commands are followed by their names, because they are loaded so. Trainers that are loaded by
a task's kind are not: `make test-all` runs everything. Tests that look through whole folders always run.
"""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDERS = ("contract", "hlf", "released", "unit")
_SOURCES = ("fabric_fl", "hlf", "chaincode", "device", "demo", "bench", "tests")
_ROOTS = ("chaincode", "device")  # where packages are looked for beside the project's folder


@cache
def modules() -> dict[str, Path]:
    """Return all files that can be imported, by name; those of tests by their last name alone."""
    known = {}
    for path in (path for folder in _SOURCES for path in (ROOT / folder).rglob("*.py")):
        parts = path.relative_to(ROOT).with_suffix("").parts
        parts = parts[-1:] if parts[0] == "tests" else parts[parts[0] in _ROOTS :]
        known[".".join(parts).removesuffix(".__init__")] = path
    return known


@cache
def tree(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


@cache
def origin(module: str, name: str) -> str:
    """Return the module from which a name comes that a package hands out."""
    if f"{module}.{name}" in modules():
        return f"{module}.{name}"
    path = modules().get(module)
    if path is not None and path.name == "__init__.py":
        for node in ast.walk(tree(path)):
            if isinstance(node, ast.ImportFrom) and node.module and name in (alias.name for alias in node.names):
                return origin(node.module, name)
    return module


def named(top: ast.AST) -> Iterator[str]:
    """Yield the modules that are imported below a node, but for those that only type checkers import."""
    todo = [top]
    while todo:
        node = todo.pop()
        if isinstance(node, ast.If) and isinstance(node.test, ast.Name) and node.test.id == "TYPE_CHECKING":
            continue
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield from (origin(node.module, alias.name) for alias in node.names)
        elif isinstance(node, ast.Constant) and re.fullmatch(r"fabric_fl\.cli\.[\w.]+:\w+", str(node.value)):
            yield str(node.value).partition(":")[0]
        todo += ast.iter_child_nodes(node)


@cache
def used(path: Path) -> frozenset[Path]:
    return files(named(tree(path)))


def files(imported: Iterable[str]) -> frozenset[Path]:
    """Return the files of modules, with the packages in which they lie."""
    names = {name for name in imported if name in modules()}
    names |= {name.rsplit(".", count)[0] for name in names for count in range(1, name.count(".") + 1)}
    return frozenset(modules()[name] for name in names if name in modules())


@cache
def needed(test: Path) -> set[Path]:
    """Return all files without which a test cannot run."""
    settings = {path for folder in test.parents if (path := folder / "conftest.py").exists()}
    taken = {node.arg for node in ast.walk(tree(test)) if isinstance(node, ast.arg)}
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


def belonging(changed: set[Path]) -> list[Path]:
    """Return the files of tests that belong to changed files."""
    others = {path.name for path in changed if path.suffix != ".py"}
    changed = changed | {path for path in modules().values() if any(name in path.read_text() for name in others)}
    tests = [path for folder in FOLDERS for path in sorted((ROOT / "tests" / folder).rglob("test_*.py"))]
    return [test for test in tests if "rglob(" in test.read_text() or not changed.isdisjoint(needed(test))]


def git(*arguments: str) -> list[str]:
    done = subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit("Name a commit that git knows: make check-changed SINCE=HEAD")
    return done.stdout.splitlines()


def main(since: str) -> int:
    (start,) = git("merge-base", since, "HEAD")
    names = [*git("diff", "--name-only", start), *git("ls-files", "--others", "--exclude-standard")]
    changed = {ROOT / name for name in names}
    if not changed:
        print(f"Nothing has changed since {since}.")
        return 0
    tests = belonging(changed)
    print(f"{len(changed)} files have changed since {since}: {len(tests)} files of tests belong to them.", flush=True)
    options = ["@tests/side_by_side", "-p", "file_by_file", "-p", "without_processes"]
    run = [sys.executable, "-m", "pytest", *options, *map(str, tests)]
    return subprocess.run(run, cwd=ROOT, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
