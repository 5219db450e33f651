"""Repeated analyses: the same analysis may run again once three organisations have new patients."""

import random
from typing import Any

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, TASK, Scenario, specification
from test_contract_masks import THREE, key_of, masked

FOUR = [*THREE, ORG4]
STUDY = {"max_examples": 1, "data": "{}"}


def model(organisations: int, columns: str = "age") -> dict[str, Any]:
    options = f'{{"columns":["{columns}"],"organisations":{organisations},"v":2}}'
    return {**specification()["model"], "kind": "logistic", "architecture": options}


class Living(Scenario):
    """A study of three organisations that has begun."""

    def __init__(self) -> None:
        super().__init__(3)
        self.add_non_member(ORG4, "St. Lukas")
        self.create(**masked(model=model(3), **STUDY))
        for trainer in THREE:
            self.join(trainer, TASK)

    def again(self, name: str, trainers: list[str] = THREE, **changes: Any) -> None:
        spec = masked(trainers, id=name, model=model(len(trainers)), series=TASK, **STUDY)
        self.create(**{**spec, "min_updates": len(trainers), **changes})

    def join(self, who: str, name: str, *table: int) -> dict[str, Any]:
        return self.call(who, "masks:Join", name, key_of(who, 1), *table)

    def status_of(self, name: str) -> str:
        return self.read("tasks:Status", name)["round"]["status"]


def test_a_study_opens_again_when_three_organisations_have_new_patients():
    scenario = Living()
    scenario.again("second")
    assert scenario.join(ORG1, "second", 2)["table"] == 2
    scenario.join(ORG2, "second", 2)
    assert "table" not in scenario.join(ORG3, "second")
    status = scenario.read("tasks:Status", "second")
    assert (status["round"]["status"], status["absent"]) == ("waiting", [])
    assert status["renewal"] == {"last": TASK, "renewed": [ORG1, ORG2], "awaited": [ORG3]}
    assert "new patients" in scenario.refused("FL-TASK-SERIES", ORG1, "tasks:Start", "second").message
    scenario.join(ORG3, "second", 2)
    status = scenario.read("tasks:Status", "second")
    assert (status["round"]["status"], "renewal" in status) == ("open", False)
    assert scenario.read("records:Read", f"series/{TASK}") == {
        "schema": 1, "series": TASK, "task": "second", "tables": dict.fromkeys(THREE, 2),
    }  # fmt: skip


def test_only_an_analysis_can_be_repeated():
    scenario = Living()
    scenario.create(id="training")
    spec = specification(**masked(id="second", model=model(3), series="training", **STUDY))
    assert scenario.refused("FL-TASK-SERIES", ORG1, "tasks:Create", spec).message == "task training is no study"


def test_a_new_organisation_may_join_but_does_not_count_as_having_new_patients():
    scenario = Living()
    scenario.again("second", FOUR)
    for who, table in ((ORG4, 7), (ORG1, 2), (ORG2, 2), (ORG3, 1)):
        scenario.join(who, "second", table)
    assert scenario.read("tasks:Status", "second")["renewal"]["renewed"] == [ORG1, ORG2]
    scenario.join(ORG3, "second", 2)
    assert scenario.status_of("second") == "open"
    scenario.again("third", FOUR)  # ORG4 is an old member now, whose table was the seventh
    for who, table in ((ORG4, 7), (ORG1, 3), (ORG2, 3), (ORG3, 2)):
        scenario.join(who, "third", table)
    assert scenario.status_of("third") == "waiting"
    scenario.join(ORG4, "third", 8)
    assert scenario.status_of("third") == "open"


def test_until_it_opens_a_member_joins_again_with_another_table_and_with_the_same_key():
    scenario = Living()
    scenario.again("second")
    scenario.join(ORG1, "second")
    scenario.join(ORG1, "second", 2)
    scenario.join(ORG1, "second", 2)
    assert not scenario.wrote
    scenario.refused("FL-CONFLICT", ORG1, "masks:Join", "second", key_of(ORG2, 1), 3)
    scenario.join(ORG2, "second", 2)
    scenario.join(ORG3, "second", 2)
    scenario.refused("FL-CONFLICT", ORG1, "masks:Join", "second", key_of(ORG1, 1), 3)
    scenario.refused("FL-CONFLICT", ORG1, "masks:Join", TASK, key_of(ORG1, 1), 2)  # of no series


def test_an_old_table_is_not_new_again():
    scenario = Living()
    for name, table in (("second", 2), ("third", 1), ("fourth", 2)):
        scenario.again(name)
        for who in THREE:
            scenario.join(who, name, table)
    assert [scenario.status_of(name) for name in ("second", "third", "fourth")] == ["open", "waiting", "waiting"]


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"model": model(3, "weight")}, "another model than"),
        ({"data": "{ }"}, "another data than"),
        ({"series": "second"}, f"the first study of this series is {TASK}"),
        ({"max_examples": 2}, "only a study is repeated"),
        ({"series": "waits"}, "has not begun"),
        ({"trainers": [ORG2, ORG3, ORG4]}, "fewer than 3 of its trainers took part before"),
    ],
)
def test_only_the_same_study_is_repeated_and_only_after_it_has_begun(changes, why):
    scenario = Living()
    scenario.again("second")
    scenario.create(**masked(id="waits", model=model(3), **STUDY))
    with pytest.raises(Exception, match=f"FL-TASK-SERIES.*{why}"):
        scenario.again("third", **changes)


def test_every_repetition_has_three_tables_that_no_earlier_one_had():
    """So each sum or difference of studies, in which one is the newest, holds new patients of three organisations."""
    opened = 0
    for seed in range(12):
        chance, scenario, done = random.Random(seed), Living(), [dict.fromkeys(THREE, 1)]
        newest = dict.fromkeys(FOUR, 1)
        for number in range(8):
            newest = {who: table + (chance.random() < 0.6) for who, table in newest.items()}
            known = ORG4 in {who for study in done for who in study}
            trainers = FOUR if chance.random() < 0.6 else sorted(chance.sample(FOUR, 3)) if known else THREE
            study = {who: newest[who] if chance.random() < 0.9 else 1 for who in trainers}
            scenario.again(f"study-{number}", trainers)
            for who, table in study.items():
                scenario.join(who, f"study-{number}", table)
            used = {who: [before[who] for before in done if who in before] for who in study}
            new = [who for who, table in study.items() if used[who] and table > max(used[who])]
            assert (scenario.status_of(f"study-{number}") == "open") == (len(new) >= 3)
            done += [study] * (len(new) >= 3)
        opened += len(done) - 1
    assert opened > 12
