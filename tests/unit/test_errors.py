"""Every error of the SDK is in the docstring's class tree, and has a code and a remedy."""

import re
import traceback

import pytest
from loading import subclasses

import fabric_fl
import fabric_fl.errors
import hlf
from fabric_fl.errors import FabricFLError
from hlf.gateway import GatewayError


def drawn():
    """Return each class in the docstring's tree with its parent's name."""
    parents, tree = [FabricFLError.__name__], {}
    for line in fabric_fl.errors.__doc__.splitlines():
        branch = re.match(r"^    ((?:│   |    )*)[├└]── (\w+)", line)
        if branch:
            depth = len(branch[1]) // 4 + 1
            tree[branch[2]] = parents[depth - 1]
            parents[depth:] = [branch[2]]
    return tree


@pytest.fixture(scope="module")
def errors():
    # A disk's error gets a class with the same name that is also an `OSError`.
    return [error for error in subclasses(FabricFLError, fabric_fl, hlf) if not issubclass(error, OSError)]


def test_the_tree_in_the_docstring_is_the_tree_of_classes(errors):
    assert drawn() == {error.__name__: error.__mro__[1].__name__ for error in errors}


def test_every_error_that_is_raised_has_a_code_of_its_own(errors):
    codes = {}
    for error in errors:
        if error.__name__ not in ("LearningError", "LostWeightsError"):  # One is never raised; one has its parent's.
            codes.setdefault(error.code, []).append(error.__name__)
    assert {code: names for code, names in codes.items() if len(names) > 1} == {}
    assert FabricFLError.code not in codes
    assert all(re.fullmatch(r"FL(-[A-Z0-9]+)+", code) for code in codes)


def test_an_error_reads_as_its_code_and_message_and_keeps_its_remedy():
    error = FabricFLError("the disk is full", code="FL-STORE-FULL", remedy="Free space.")
    assert (str(error), error.remedy) == ("FL-STORE-FULL: the disk is full", "Free space.")
    assert FabricFLError("x").code == "FL-ERROR"


def test_a_traceback_ends_with_the_remedy():
    refused = GatewayError("access denied: channel [fl] creator org [Org1MSP]")  # it finds its remedy by itself
    for error in (FabricFLError("the disk is full", remedy="Free space."), FabricFLError("x"), refused):
        assert traceback.format_exception(error)[-1].strip() == error.remedy
    assert "own CA issued" in refused.remedy
