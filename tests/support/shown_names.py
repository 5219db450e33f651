"""How commands show the organisations of the fixture `clients`."""

import re

ONE, TWO, THREE = (f"Hospital {number} (Org{number}MSP)" for number in (1, 2, 3))


def cells(line):
    """Split a line of a table, whose cells may contain single blanks."""
    return re.split(r" {2,}", line)
