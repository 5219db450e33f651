"""Every job looks for problems in what validators publish, so no number that the contract accepts may stop that."""

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from bench.problems.simulation import Measured, Run, problems_by_round
from fabric_fl.aggregation.millionths import CAP, COLUMN_ORDER, COLUMN_SET, OWN_ADVANTAGE
from fl_chaincode.training.metric_digits import SUFFIX

MEMBERS = 4
NUMBERS = st.sampled_from([0, 1, -1, 300_000, 10**6, 10**8, CAP, -CAP]) | st.integers(-CAP, CAP)
NAMES = ["loss", f"loss{SUFFIX}", "accuracy", "unrelated.0", "unrelated.overlong.0", COLUMN_SET, COLUMN_ORDER]


def each_member(values):
    return st.lists(values, min_size=MEMBERS, max_size=MEMBERS)


METRICS = st.fixed_dictionaries({}, optional=dict.fromkeys([*NAMES, OWN_ADVANTAGE], NUMBERS))
SCORES = each_member(st.tuples(each_member(NUMBERS), each_member(NUMBERS))).map(np.array)
ROUNDS = st.lists(st.builds(Measured, each_member(METRICS), SCORES), min_size=1, max_size=4)


@given(each_member(st.integers(1, 10**6)), each_member(st.integers(-5, 10**6)), ROUNDS)
def test_any_published_numbers_give_problems_that_can_be_printed(examples, held_out, rounds):
    by_round = list(problems_by_round(Run(examples, held_out, rounds), is_masked=False))

    assert len(by_round) == len(rounds)
    assert all(str(problem).endswith((".", "`")) for problems in by_round for problem in problems)
