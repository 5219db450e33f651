"""Who can read what: the sentences that people are told, as the page on privacy has them."""

from __future__ import annotations

from dataclasses import replace

import pytest
import specifications

from fabric_fl.explain.reading import who_reads
from fabric_fl.explain.taskwords import sentences
from fabric_fl.ledger.maskedtasks import MaskedTasks
from fabric_fl.ledger.memory import MemoryLedger
from fl_chaincode.records import MASKING, MaskingSpec, Task

SIX = tuple(f"Org{number}MSP" for number in range(1, 7))


def task(kind: str = "numpy-mlp", members: int = 3, *, masked: bool = True, name: str = "t") -> Task:
    whole = Task.from_json(specifications.specification(id=name) | {"sponsor": "Org1MSP"})
    model = replace(whole.model, kind=kind)
    masking = MaskingSpec(1, MASKING) if masked else None
    return replace(whole, trainers=SIX[:members], validators=SIX[:3], model=model, masking=masking)


TWO = "any two of these together can read what the third one sends"
THREE = "Org1MSP, Org2MSP, Org3MSP"


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        (task(masked=False), (f"the validators {THREE} read each of your updates; your data stays here",)),
        (task(), (f"nobody reads your updates, only the sum of those of {THREE}", TWO)),
        (
            task("logistic"),
            (f"everybody on the channel reads the sums of {THREE} together, and nobody yours alone", TWO),
        ),
        (
            task("counts"),
            (f"everybody on the channel reads the counts of {THREE} together, and nobody yours alone", TWO),
        ),
    ],
)
def test_a_member_learns_who_reads_what_it_sends(asked: Task, expected: tuple[str, ...]) -> None:
    assert who_reads(asked, "Org1MSP") == expected


def test_two_who_act_together_are_told_of_where_several_tasks_leave_three() -> None:
    known = MaskedTasks(MemoryLedger(SIX).client("Org1MSP"), [task(name="earlier", members=6)])
    *_, last = who_reads(task(), "Org1MSP", known)
    assert last == "from several tasks, any two of Org4MSP, Org5MSP, Org6MSP together can read what the third one sends"
    assert who_reads(task(members=6), "Org1MSP", known) == who_reads(task(members=6), "Org1MSP")


def test_a_sponsor_reads_the_same_of_everybody() -> None:
    assert who_reads(task("logistic")) == (
        "everybody in this network reads the sums of Org1MSP, Org2MSP, Org3MSP added together, "
        "and nobody reads those of one alone",
        "any two of these together can read what the third one sends",
    )


def test_a_tasks_page_tells_of_two_who_act_together_where_a_group_has_three() -> None:
    told = "In a group of three, any two together can read what the third one sends."
    assert told in sentences(task().to_json())
    assert told not in sentences(task(members=4).to_json())
    assert told not in sentences(task(masked=False).to_json())
