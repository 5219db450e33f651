"""What each error code means and what to do about it, read from the places in the source that raise it.

A list of codes would say everything twice, and fall behind. The source is parsed and never imported, so the codes of
extras that are not installed are known too. These forms are understood:

    class TableError(…): code = "FL-…"            its docstring is the meaning, and its `remedy` the usual one
    TableError(message, code="FL-…", remedy=…)    and any other call that is given a code and a message
    {"FL-…": remedy}, ("FL-…", remedy, message)   a remedy is a sentence with a full stop; a message has none
    {"code": "FL-…", "remedy": remedy}
    NAME = "FL-…"                                 its docstring is the meaning; a second paragraph is the remedy

If a function only passes its arguments on to an error, each call of it in the same file is a case.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from importlib.util import find_spec
from itertools import pairwise
from pathlib import Path

from fabric_fl.errors import FabricFLError

GAP = "…"
"""Replaces the parts of a message that are only known when it is raised."""
_PACKAGES = ("fabric_fl", "hlf", "fl_chaincode", "fl_device")
_CODE = re.compile(r"FL(-[A-Z0-9]+)+")
_FEWEST_WORDS = 2


@dataclass(frozen=True)
class Case:
    """One message of an error code. Its `remedy` is empty if the usual ones apply."""

    message: str
    remedy: str = ""


@dataclass
class Explanation:
    """All that the source says about one error code.

    Attributes:
        code: Such as FL-DATA-SHAPE.
        meanings: The summaries of the exceptions that have this code. Without any, the cases say what it means.
        remedies: What to do, unless a case has its own remedy.
        cases: The messages.
        exceptions: The names of the classes that Python programs can catch.
    """

    code: str
    meanings: list[str] = field(default_factory=list)
    remedies: list[str] = field(default_factory=list)
    cases: list[Case] = field(default_factory=list)
    exceptions: list[str] = field(default_factory=list)


def codes() -> list[str]:
    """Return all error codes, in alphabetical order."""
    return sorted({match[1] for text in _sources() for match in re.finditer(f'"({_CODE.pattern})"', text)})


def explanations() -> dict[str, Explanation]:
    """Return the explanation of every error code, in alphabetical order."""
    return _Reader(_sources()).explain(codes())


def explanation(code: str) -> Explanation:
    """Return the explanation of one of `codes()`. It parses only the files that matter, and so is faster."""
    return _Reader(_sources()).explain([code])[code]


def _sources() -> list[str]:
    specs = filter(None, map(find_spec, _PACKAGES))
    folders = [Path(folder) for spec in specs for folder in spec.submodule_search_locations or ()]
    return [file.read_text("utf-8") for folder in folders for file in sorted(folder.rglob("*.py"))]


@dataclass(frozen=True)
class _Class:
    name: str
    bases: tuple[str, ...]
    summary: str
    code: str
    remedy: str


class _Module:
    """A parsed file, which knows the text that a name has at each line."""

    def __init__(self, source: str) -> None:
        self.nodes = list(ast.walk(ast.parse(source)))
        self._assigned: dict[str, list[ast.expr]] = defaultdict(list)
        self._functions = [node for node in self.nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        for node in self.nodes:
            for name, value in _assignments(node):
                self._assigned[name].append(value)

    def text(self, node: ast.expr | None) -> str:
        """Return the text of an expression, with a gap for each part that is computed; empty without one."""
        match node:
            case ast.Constant(str(text)):
                return text
            case ast.JoinedStr(parts):
                return "".join(map(self.text, parts))
            case ast.FormattedValue(value) if _name(value).isupper():
                return self.text(value)
            case ast.IfExp(body=value):
                return self.text(value)
            case ast.BinOp(left, ast.Add(), right):
                return self.text(left) + self.text(right)
            case ast.Name() if (assigned := self._value(node)) is not None:
                return self.text(assigned)
        return "" if node is None else GAP

    def sentence(self, node: ast.expr | None) -> str:
        """Return a text on one line; empty if too little of it is known to be of use."""
        text = re.sub(f"{GAP}+", GAP, " ".join(self.text(node).split()))
        return text if len(re.findall(r"[^\W\d]{2,}", text)) >= (_FEWEST_WORDS if GAP in text else 1) else ""

    def code(self, node: ast.expr | None) -> str:
        """Return the error code that an expression is; empty if it is none."""
        text = self.text(node)
        return text if _CODE.fullmatch(text) else ""

    def default(self, function: str, parameter: str) -> ast.expr | None:
        """Return the default of a parameter, if this file defines the function."""
        for arguments in (each.args for each in self._functions if each.name == function):
            for argument, default in zip(reversed(arguments.args), reversed(arguments.defaults), strict=False):
                if argument.arg == parameter:
                    return default
        return None

    def passed(self, message: ast.expr | None, remedy: ast.expr | None) -> Iterator[list[ast.expr | None]]:
        """Yield the message and the remedy; if the message is a parameter, as each call of its function gives them."""
        yield [message, remedy]
        if not isinstance(message, ast.Name) or (function := self._around(message)) is None:
            return
        parameters = [each.arg for each in function.args.args]
        for call in self.nodes if message.id in parameters else ():
            if isinstance(call, ast.Call) and isinstance(call.func, ast.Name) and call.func.id == function.name:
                given = dict(zip(parameters, call.args, strict=False)) | {str(k.arg): k.value for k in call.keywords}
                yield [given.get(each.id, each) if isinstance(each, ast.Name) else each for each in (message, remedy)]

    def _around(self, name: ast.Name) -> ast.FunctionDef | ast.AsyncFunctionDef | None:
        around = [each for each in self._functions if each.lineno <= name.lineno <= (each.end_lineno or 0)]
        return max(around, key=lambda each: each.lineno, default=None)

    def _value(self, name: ast.Name) -> ast.expr | None:
        """Return the last value that a constant or a local variable was given before, or a parameter's default."""
        function = None if name.id.isupper() else self._around(name)
        first = function.lineno if function else 0
        earlier = [each for each in self._assigned.get(name.id, ()) if first <= (each.end_lineno or 0) < name.lineno]
        default = self.default(function.name, name.id) if function else None
        is_constant = isinstance(default, ast.Constant) or (default is not None and _name(default).isupper())
        return max(earlier, key=lambda each: each.lineno, default=default if is_constant else None)


class _Reader:
    """Collect the explanations of error codes from the texts of Python files."""

    def __init__(self, sources: list[str]) -> None:
        self._sources = sources
        self._modules: dict[str, _Module] = {}
        self._classes: dict[str, _Class] = {}
        self._with_code: list[_Class] = []
        self._found: dict[str, Explanation] = {}
        for module in self._parsed(r'\n    code(: str)? = "FL-|\nclass \w+\(\w*Error\b'):
            for node in module.nodes:
                if isinstance(node, ast.ClassDef):
                    own = dict(pair for line in node.body for pair in _assignments(line))
                    summary = " ".join((ast.get_docstring(node) or "").partition("\n\n")[0].split())
                    code, remedy = module.code(own.get("code")), module.sentence(own.get("remedy"))
                    defined = _Class(node.name, tuple(map(_name, node.bases)), summary, code, remedy)
                    self._classes.setdefault(node.name, defined)  # Packages share a few names; the SDK comes first.
                    if code:
                        self._with_code.append(defined)

    def explain(self, wanted: list[str]) -> dict[str, Explanation]:
        """Return the explanations of these codes."""
        self._found = {code: Explanation(code) for code in wanted}
        owners = [name for name in self._classes if self._inherited(name, "code") in self._found]
        for defined in self._with_code:
            if (found := self._found.get(defined.code)) is not None:
                _add(found.exceptions, defined.name)
                _add(found.meanings, defined.summary)
                _add(found.remedies, defined.remedy or self._inherited(defined.name, "remedy"))
        for module in self._parsed("|".join([*(f'"{code}"' for code in wanted), *(rf"{name}\(" for name in owners)])):
            self._read(module)
        for found in self._found.values():
            if not found.remedies and not (found.cases and all(case.remedy for case in found.cases)):
                for name in found.exceptions:
                    _add(found.remedies, self._inherited(name, "remedy"))
                found.remedies = found.remedies or [FabricFLError.remedy]
        return self._found

    def _parsed(self, pattern: str) -> Iterator[_Module]:
        for source in filter(re.compile(pattern).search, self._sources):
            if source not in self._modules:
                self._modules[source] = _Module(source)
            yield self._modules[source]

    def _inherited(self, name: str, attribute: str) -> str:
        known = self._classes.get(name)
        if known is None:
            return ""
        inherited = (self._inherited(base, attribute) for base in known.bases if base != name)
        return str(getattr(known, attribute)) or next(filter(None, inherited), "")

    def _read(self, module: _Module) -> None:
        for node in module.nodes:
            match node:
                case ast.Module(lines):
                    self._read_constants(module, lines)
                case ast.Call(function):
                    self._read_call(module, node, _name(function))
                case ast.ClassDef(name):
                    for call in ast.walk(node):
                        if isinstance(call, ast.Call) and _name(call.func) == "__init__":
                            self._read_call(module, call, name)
                case ast.Tuple([code, remedy, *rest]) if module.text(remedy).endswith("."):
                    message = module.sentence(rest[0] if rest else None)
                    self._add_case(module.code(code), message, module.sentence(remedy))
                case ast.Dict(keys, values):
                    entries = dict(zip(map(module.text, keys), values, strict=True))
                    self._add_case(module.code(entries.get("code")), "", module.sentence(entries.get("remedy")))
                    for key in filter(self._found.__contains__, entries):
                        text = module.sentence(entries[key])
                        self._add_case(key, *(("", text) if text.endswith(".") else (text, "")))

    def _read_constants(self, module: _Module, lines: list[ast.stmt]) -> None:
        for pair in pairwise(lines):
            match pair:
                case ast.Assign(value=ast.Constant(str(code))), ast.Expr(docstring) if code in self._found:
                    meaning, _, remedy = module.text(docstring).partition("\n\n")
                    _add(self._found[code].meanings, " ".join(meaning.split()))
                    _add(self._found[code].remedies, " ".join(remedy.split()))

    def _read_call(self, module: _Module, call: ast.Call, name: str) -> None:
        named = {keyword.arg: keyword.value for keyword in call.keywords}
        at = next((index for index, argument in enumerate(call.args) if module.code(argument)), None)
        if at is not None:
            code, texts = module.code(call.args[at]), call.args[at + 1 :] or call.args[:at][-1:]
        else:
            code = module.code(named["code"]) if "code" in named else self._inherited(name, "code")
            texts = call.args[:1]
        if code not in self._found:
            return
        if self._inherited(name, "code"):
            _add(self._found[code].exceptions, name)
        message, remedy = [*texts, None, None][:2]
        remedy = named.get("remedy", remedy or module.default(name, "remedy"))
        for texts_of_case in module.passed(message, remedy):
            self._add_case(code, *map(module.sentence, texts_of_case))

    def _add_case(self, code: str, message: str, remedy: str) -> None:
        if (found := self._found.get(code)) is None:
            return
        if not message:
            _add(found.remedies, remedy)
        elif Case(message, remedy) not in found.cases:
            found.cases.append(Case(message, remedy))


def _assignments(node: ast.AST) -> Iterable[tuple[str, ast.expr]]:
    match node:
        case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), value=ast.expr() as value):
            return [(name, value)]
    return []


def _name(node: ast.expr) -> str:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""


def _add(texts: list[str], text: str) -> None:
    if text and text not in texts:
        texts.append(text)
