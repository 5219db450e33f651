"""The field `bits` of a task: which widths the contract accepts, and that the default leaves no trace."""

import pytest
from specifications import specification

from fl_chaincode import canonical
from fl_chaincode.errors import FLError
from fl_chaincode.training import spec_parser

TRAINERS = ["Org1MSP", "Org2MSP", "Org3MSP"]
MASKED = {"trainers": TRAINERS, "k": 3, "min_updates": 3, "masking": {"groups": 1}, "scoring": {"rule": "standing"}}


def parsed(**changes):
    return spec_parser.specification("task", canonical.encode(specification(**changes)).decode())


def test_32_bits_give_the_record_of_a_task_without_the_field():
    assert parsed(bits=32).to_json() == parsed(bits=None).to_json() == parsed().to_json()
    assert "bits" not in parsed().to_json()


def test_only_a_masked_tasks_first_model_needs_32_bits():
    tasks = parsed(), parsed(bits=8), parsed(bits=16, **MASKED)

    assert [[task.bits_for(j) for j in (1, 2)] for task in tasks] == [[32, 32], [8, 8], [32, 16]]


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"bits": 16}, "are for tasks with masking: choose bits 8 or 32"),
        ({"bits": 8, **MASKED}, "too few for a masked sum: choose bits 16 or 32"),
        ({"bits": 16, "max_examples": 1, **MASKED}, "exact totals"),
        *(({"bits": bits}, "8 without masking, 16 with masking, or 32") for bits in (0, 4, "8", True, [8])),
    ],
)
def test_bits_that_do_not_suit_the_task_are_rejected(changes, message):
    with pytest.raises(FLError, match=message):
        parsed(**changes)
