"""What a newcomer meets first stays small: the main calls and the public names."""

import re
from pathlib import Path

import pytest

import fabric_fl as fl
from fabric_fl import Participant

ROOT = Path(__file__).parents[2]
CALLS = (ROOT / "docs/reference/api.md").read_text()
pytestmark = pytest.mark.text


def test_the_reference_and_the_docstring_begin_with_the_same_twelve_calls():
    in_page = re.findall(r"`me\.(\w+)\(", CALLS.partition("\n## ")[0])

    assert in_page == re.findall(r"`(\w+)`", Participant.__doc__.partition("Args:")[0])
    assert len(set(in_page) & set(vars(Participant))) == 12


def public_names():
    """Yield each name in the reference's tables with its module, and the file that it links to."""
    for module, row in re.findall(r"^\| `([\w.]+)` \| (.*) \|$", CALLS.partition("## All public names")[2], re.M):
        for names, link in re.findall(r"\[(.*?)\]\(([\w./-]*)#?[\w-]*\)", row):
            file = ROOT / "docs/reference" / (link or "api.md")
            yield from ((module, name, file) for name in re.findall(r"`(\w+)`", names))


def imports_of_manual():
    """Yield the module and the name of each import from our packages, except `hlf`, in the manual and the examples."""
    files = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.py")]
    pattern = r"\bfrom ((?:fabric_fl|fl_chaincode|fl_device)\b[\w.]*) import (\([^)]*\)|[\w, ]+)"
    for module, names in (match for file in files for match in re.findall(pattern, file.read_text())):
        yield from ((module, name.split()[0]) for name in names.strip("()").split(",") if name.strip())


def test_the_reference_lists_every_name_that_the_manual_or_an_example_imports():
    imported = {*imports_of_manual(), *(("fabric_fl", name) for name in fl.__all__)}

    assert len(imported) > 50
    assert imported - {(module, name) for module, name, _ in public_names()} == set()


def test_every_public_name_exists_and_is_shown_where_it_links_to():
    for module, name, file in public_names():
        assert hasattr(__import__(module, fromlist=[name]), name), name
        assert re.search(rf"\b{name}\b", file.read_text().partition("## All public names")[0]), name
