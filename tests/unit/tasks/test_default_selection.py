"""The note that the default `k` leaves trainers out."""

import pytest

from fabric_fl.learning import describe_mlp
from fabric_fl.tasks.arguments import draft_of

NOTE = "By default, only 8 of the 10 trainers train in each round. To have all train, set `k` to 10."


@pytest.mark.parametrize(
    ("count", "fields", "expected"),
    [
        (10, {}, [NOTE]),
        (8, {}, []),
        (10, {"k": 8}, []),
        (10, {"masking": True}, []),
        (10, {"budget": 1000}, []),  # The warnings about its rewards say it.
    ],
)
def test_the_creator_gets_a_note_only_if_the_default_leaves_trainers_out(count, fields, expected):
    trainers = [f"Org{number}MSP" for number in range(count)]

    draft = draft_of(
        describe_mlp([2, 1], "mean_squared_error"), {"id": "t", "trainers": trainers, "masking": False, **fields}
    )

    assert [note for note in draft.notes if note.code == "FL-NOTE-TURNS"] == expected
