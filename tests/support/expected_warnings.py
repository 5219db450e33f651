"""The exact codes that each program of the manual and of `examples/` prints. The tests that run them compare these."""

import re

from fabric_fl.notices.codes import GROUPS

EXPECTED = {
    "examples/fashion.py": {"EQUAL-RECORDS"},  # The test's made-up images repeat.
    "guard/unscaled.py": {"LEFT-OUT"},
    "mistakes/mistake.py": {"MISFIT"},
    "tutorial-keras/mistake.py": {"HARMFUL", "MISFIT"},
}
"""By program, as "page/title" or "examples/name". Any other program prints none."""

_BY_CHANCE = {
    "DATA-DIFFER",
    "MISFIT",
    "SLOW",
    "WORSE-THAN-BEST",
    *(code.removeprefix("FL-WARN-") for code in GROUPS["attention"].meanings),
}
"""These depend on secret seeds, on the processor or on its load, so they count only where they are expected."""


def require_expected_warnings(programs, printed):
    """Compare the codes in what some programs have printed together with those that are expected of them."""
    expected = {code for program in programs for code in EXPECTED.get(program, ())}
    codes = set(re.findall(r"\[FL-WARN-([A-Z-]+)\]", printed))
    assert codes - (_BY_CHANCE - expected) == expected, f"{programs} printed:\n{printed}"
