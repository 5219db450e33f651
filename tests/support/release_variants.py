"""Divide the variants of a test between CI and `make test-release`."""

import pytest


def variants(cases, *, in_ci):
    """Return the cases for `parametrize`. Those that `in_ci` does not list get the mark `release`."""
    assert set(in_ci) <= set(cases)
    return [pytest.param(case, marks=() if case in in_ci else pytest.mark.release) for case in cases]
