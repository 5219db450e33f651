"""Find the statements of Python code. `ast.walk` also visits all expressions, which takes several times as long."""

import ast
from collections.abc import Callable, Iterator

_BLOCKS = ("body", "handlers", "cases", "orelse", "finalbody")


def statements(node: ast.AST, is_skipped: Callable[[ast.AST], bool] = lambda _: False) -> Iterator[ast.AST]:
    """Yield the statements within a module or a statement, at any depth. A skipped one is left out with its blocks."""
    for block in _BLOCKS:
        for statement in getattr(node, block, ()):
            if not is_skipped(statement):
                yield statement
                yield from statements(statement, is_skipped)
