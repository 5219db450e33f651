"""Masked tasks (secure aggregation): joining with a key, one-step updates, and groups that count only if complete."""

import json
from typing import Any

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, ORG5, TASK, Scenario, specification

from fl_chaincode.canonical import H
from fl_chaincode.hashes import update_commitment
from fl_chaincode.training.mask_groups import assign_groups, assign_stable_groups

THREE = [ORG1, ORG2, ORG3]
SIX = [f"Org{number}MSP" for number in range(1, 7)]


def masked(trainers: list[str] = THREE, groups: int = 1, **changes: Any) -> dict[str, Any]:
    """What makes a task masked."""
    count = len(trainers)
    plain = {"trainers": trainers, "k": count, "min_updates": 3, "scoring": {"rule": "none", "cap_percent": 200}}
    return {**plain, "masking": {"groups": groups}, **changes}


def key_of(who: str, weight: int = 100) -> dict[str, Any]:
    return {"public": H("a key", who)[:62] + "00", "num_examples": weight}


class Masked(Scenario):
    """A masked task whose trainers have joined."""

    def __init__(self, trainers: list[str] = THREE, groups: int = 1, joining: int = 6, **changes: Any) -> None:
        super().__init__(3)
        for trainer in trainers[3:]:
            self.add_non_member(trainer, trainer)
        self.create(**masked(trainers, groups, **changes))
        for trainer in trainers[:joining]:
            self.call(trainer, "masks:Join", TASK, key_of(trainer))

    def publish(self, who: str, number: int = 1) -> Any:
        return self.call(who, "updates:Publish", TASK, number, {"digest": self.digest(who, number), "size": 1000})

    def digest(self, who: str, number: int) -> str:
        return self.opening_of(who, number)["digest"]

    def told(self, who: str) -> list[tuple[str, str]]:
        due = json.loads(self.endorse(who, "tasks:Todo").outcome.payload)
        return [(action["function"], action["when"]) for action in due]


def test_a_masked_task_starts_when_all_trainers_have_joined_with_their_keys():
    scenario = Masked(joining=2)
    status = scenario.read("tasks:Status", TASK)
    assert (status["state"], status["absent"], status["round"]["status"]) == ("created", [ORG3], "waiting")
    assert scenario.told(ORG3) == [("masks:Join", "now")]
    assert scenario.told(ORG1) == []
    scenario.refused("FL-TASK-WAITING", ORG1, "tasks:Start", TASK)
    scenario.refused("FL-TASK-MASKED", ORG3, "tasks:Join", TASK)
    joined = scenario.call(ORG3, "masks:Join", TASK, key_of(ORG3))
    assert joined == {"schema": 1, "task": TASK, "participant": ORG3, **key_of(ORG3)}
    round_ = scenario.round(1)
    assert (round_["status"], sorted(round_["selected"]), round_["groups"]) == ("open", THREE, [THREE])


def test_a_key_and_a_weight_stay_the_same_for_the_task():
    scenario = Masked()
    scenario.call(ORG1, "masks:Join", TASK, key_of(ORG1))
    assert not scenario.wrote
    scenario.refused("FL-CONFLICT", ORG1, "masks:Join", TASK, key_of(ORG1, weight=101))
    scenario.refused("FL-CONFLICT", ORG1, "masks:Join", TASK, key_of(ORG2))


@pytest.mark.parametrize(
    "public",
    [
        "00" * 32,
        "01" + "00" * 31,
        "ec" + "ff" * 30 + "7f",
        "ed" + "ff" * 30 + "7f",
        "ee" + "ff" * 30 + "7f",
        "e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800",
        "5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157",
        "00" * 31 + "80",
    ],
)
def test_a_public_key_that_gives_a_known_shared_secret_is_rejected(public):
    scenario = Masked(joining=0)
    scenario.refused("FL-MASK-KEY", ORG1, "masks:Join", TASK, {"public": public, "num_examples": 1})


def test_a_joining_weight_cannot_exceed_the_tasks_limit_or_the_declaration():
    scenario = Masked(joining=0)
    scenario.refused("FL-MASK-WEIGHT", ORG1, "masks:Join", TASK, key_of(ORG1, weight=1001))
    declared = Scenario()
    for organisation in THREE:
        declared.declare(organisation, num_examples=99)
    declared.create(**masked(purpose="sepsis"))
    declared.refused("FL-DECLARATION-EXAMPLES", ORG1, "masks:Join", TASK, key_of(ORG1))
    declared.call(ORG1, "masks:Join", TASK, key_of(ORG1, weight=99))


def test_a_trainer_that_has_revoked_its_declaration_cannot_join():
    scenario = Scenario()
    for organisation in THREE:
        scenario.declare(organisation)
    scenario.create(**masked(purpose="sepsis"))
    scenario.call(ORG1, "declarations:Revoke", "sepsis", 1)
    scenario.refused("FL-DECLARATION-UNKNOWN", ORG1, "masks:Join", TASK, key_of(ORG1))


def test_a_masked_update_cannot_claim_another_weight_than_its_trainer_joined_with():
    update = {"digest": H("update"), "size": 1000, "num_examples": 101}
    Masked().refused("FL-JSON-FIELD", ORG1, "updates:Publish", TASK, 1, update)


@pytest.mark.parametrize(
    ("members", "why"),
    [
        ([SIX], "must list 2 groups"),
        ([SIX[:3], SIX[2:5]], "each trainer in exactly one"),
        ([SIX[:3], SIX[2:]], "each trainer in exactly one"),
        ([SIX[:3], [*SIX[3:5], "Org7MSP"]], "each trainer in exactly one"),
        ([SIX[:2], SIX[2:]], "each needs 3 members"),
    ],
    ids=["too few groups", "one missing", "one in both", "a stranger", "a pair"],
)
def test_listed_groups_hold_each_trainer_once_and_at_least_three(members, why):
    spec = specification(**masked(SIX, id="listed", masking={"groups": 2, "v": 2, "members": members}))
    assert why in Masked(SIX, 2, joining=0).refused("FL-TASK-MASKING", ORG1, "tasks:Create", spec).message


def test_a_masked_update_is_published_in_one_step_and_the_round_goes_on_as_a_plain_one():
    scenario = Masked(rounds=1)
    assert scenario.told(ORG2)[0] == ("updates:Publish", "now")
    reveal = scenario.publish(ORG1)
    opening = {"digest": scenario.digest(ORG1, 1), "size": 1000, "num_examples": 100, "nonce": "0" * 64}
    assert reveal == {"schema": 1, "task": TASK, "round": 1, "participant": ORG1, **opening}
    base = scenario.round(1)["base"]
    update = scenario.read("updates:Read", TASK, 1, ORG1)["update"]
    assert update["commitment"] == update_commitment(TASK, 1, ORG1, base, 100, opening["digest"], "0" * 64)
    scenario.publish(ORG1)
    assert not scenario.wrote
    scenario.refused("FL-CONFLICT", ORG1, "updates:Publish", TASK, 1, {"digest": H("other"), "size": 1000})
    scenario.refused("FL-TASK-MASKED", ORG2, "updates:Submit", TASK, 1, H("c"))
    scenario.refused("FL-TASK-MASKED", ORG2, "updates:Reveal", TASK, 1, scenario.opening_of(ORG2, 1))
    scenario.publish(ORG2)
    scenario.publish(ORG3)
    assert scenario.round(1)["status"] == "sealed"
    for organisation in THREE:
        scenario.attest(organisation, 1)
    committed = scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))
    assert (committed["status"], committed["included"]) == ("committed", THREE)
    assert scenario.head()["status"] == "finished"


def test_publishing_reads_neither_the_task_nor_what_others_write():
    scenario = Masked()
    scenario.publish(ORG1)
    assert scenario.last is not None
    assert {key.split("/")[0] for key in scenario.last.state.reads} == {
        "participant", "round", "update", "reveal", "masking",
    }  # fmt: skip


def test_only_whole_groups_count_and_are_selected():
    scenario = Masked(SIX, 2, rounds=3)
    groups = [list(group) for group in assign_groups(TASK, SIX, 2)]
    assert scenario.round(1)["groups"] == groups
    first, second = groups
    for organisation in (*first[:2], *second[:2]):
        scenario.publish(organisation)
    scenario.vote("close", 1, 0, ORG1, ORG2)
    assert scenario.told(ORG3)[-1] == ("rounds:Vote", "patience")  # to abort: four updates, and no group
    error = scenario.refused("FL-ROUND-MIN-UPDATES", ORG1, "rounds:Seal", TASK, 1)
    assert "0 of 3" in error.message
    scenario.publish(first[2])
    sealed = scenario.call(ORG1, "rounds:Seal", TASK, 1)
    assert sealed["set"] == sorted([*first, *second[:2]])

    lost = dict.fromkeys(second[:2], "FL-MASK-GROUP")
    for organisation in THREE:
        scenario.attest(organisation, 1, included=first, refused=lost)
    committed = scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1, first))
    assert committed["missed"] == [second[2]]
    assert scenario.read("models:Read", TASK, 1)["refused"] == lost
    assert scenario.round(2)["moved"] == [], "nobody is to blame for who was missing beside him"

    scenario.suspend(second[0])
    scenario.vote("abort", 2, 0, *[organisation for organisation in THREE if organisation != second[0]][:2])
    scenario.call(SIX[5] if second[0] != SIX[5] else SIX[4], "rounds:Abort", TASK, 2)
    assert (sorted(scenario.round(3)["selected"]), scenario.round(3)["groups"]) == (first, [first])


def test_assign_groups_makes_even_groups_that_depend_on_the_task():
    for count in range(3, 17):
        people = [f"Org{number}MSP" for number in range(count)]
        for groups in range(1, count // 3 + 1):
            dealt = assign_groups("t", people, groups)
            assert sorted(trainer for group in dealt for trainer in group) == sorted(people)
            assert {len(group) for group in dealt} <= {count // groups, -(-count // groups)}
    assert len({assign_groups(f"t{number}", SIX, 2) for number in range(20)}) > 5


def settled(scenario: Masked, scores: dict[str, dict[str, int]]) -> dict[str, Any]:
    for who in scenario.round(1)["selected"]:
        scenario.publish(who)
    for who, given in scores.items():
        scenario.attest(who, 1, scores=given)
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))
    for who, given in scores.items():
        scenario.open(who, 1, given)
    return scenario.call(ORG1, "rounds:Settle", TASK, 1)


def test_groups_are_scored_and_members_of_a_group_are_paid_equally():
    scoring = {"rule": "standing", "checking_percent": 0}
    nine = [*SIX, "Org7MSP", "Org8MSP", "Org9MSP"]
    groups = assign_groups(TASK, nine, 3)
    names = [group[0] for group in groups]
    scenario = Masked(nine, 3, joining=9, scoring=scoring, budget=900, rounds=1)
    scores = {who: {name: 500 if name == names[0] else 100 for name in names} for who in THREE}
    settlement = settled(scenario, scores)
    assert list(settlement["grades"]) == names
    paid = {group: {settlement["payments"][member] for member in group} for group in groups}
    assert all(max(amounts) - min(amounts) <= 1 for amounts in paid.values())


def test_a_single_group_is_not_scored_and_is_paid_equally():
    scenario = Masked(scoring={"rule": "standing"}, budget=1200, rounds=1)
    settlement = settled(scenario, {who: {} for who in THREE})
    assert (settlement["scores"], settlement["grades"], settlement["metrics"]) == ({}, {}, {"loss": 1})
    assert settlement["payments"] == dict.fromkeys(THREE, 400)  # 300 for training, 100 for checking


@pytest.mark.parametrize(
    ("why", "changes"),
    [
        ("each needs 3", masked([ORG1, ORG2], min_updates=2)),
        ("each needs 3", masked([ORG1, ORG2, ORG3, ORG4, ORG5], 2)),
        ("k must be", masked([ORG1, ORG2, ORG3, ORG4], k=3)),
        ("min_updates", masked(min_updates=2)),
        ("rule krum", masked(SIX, 2, aggregation={"rule": "krum", "byzantine": 1})),
        ("rule median", masked(SIX, 2, aggregation={"rule": "median"})),
        ("nobody reads", masked(scoring={"rule": "leave-one-out", "cap_percent": 200})),
    ],
)
def test_a_task_that_would_show_single_updates_or_compare_too_few_is_refused(why, changes):
    scenario = Scenario()
    error = scenario.refused("FL-TASK-MASKING", ORG1, "tasks:Create", specification(**changes))
    assert why in error.message


def test_a_plain_task_stores_no_masking_fields_and_rejects_masked_calls():
    scenario = Scenario()
    assert "masking" not in scenario.create(masking=None)
    assert "groups" not in scenario.round(1)
    scenario.refused("FL-TASK-PLAIN", ORG1, "masks:Join", TASK, key_of(ORG1))
    scenario.refused("FL-TASK-PLAIN", ORG1, "updates:Publish", TASK, 1, {"digest": H("d"), "size": 1})


def test_a_rehearsal_is_written_once_and_its_secrets_follow():
    scenario = Masked()
    part = {"masked": "ab" * 256}
    told = part | {"secrets": {ORG2: H("s"), ORG3: H("t")}}
    assert "secrets" not in scenario.call(ORG1, "masks:Rehearse", TASK, 1, part)
    assert scenario.call(ORG1, "masks:Rehearse", TASK, 1, told)["secrets"] == told["secrets"]
    for again in (part, told):
        assert scenario.call(ORG1, "masks:Rehearse", TASK, 1, again)["secrets"] == told["secrets"]
        assert not scenario.wrote
    scenario.refused("FL-CONFLICT", ORG1, "masks:Rehearse", TASK, 1, {"masked": "00" * 256})
    scenario.refused("FL-CONFLICT", ORG1, "masks:Rehearse", TASK, 1, part | {"secrets": {}})
    waiting = Masked(joining=1)
    waiting.refused("FL-TRAINER-OUTSIDE", ORG2, "masks:Rehearse", TASK, 1, part)


def test_the_same_trainers_have_the_same_groups_in_every_task_of_the_newest_version():
    scenario = Scenario(3)
    for member in SIX[3:]:
        scenario.add_non_member(member, member)
    dealt = {}
    for name in ("t1", "another", "cancer-3"):
        task = scenario.create(id=name, **masked(SIX, masking={"groups": 2, "v": 2}))
        assert task["masking"] == {"groups": 2, "v": 2}
        for member in SIX:
            scenario.call(member, "masks:Join", name, key_of(member))
        dealt[name] = scenario.read("rounds:Read", name, 1)["groups"]
    assert list(dealt.values()) == [[list(group) for group in assign_stable_groups(SIX, 2)]] * 3
    assert assign_stable_groups(SIX, 2) == assign_stable_groups(reversed(SIX), 2)
    nine = [f"Org{number}MSP" for number in range(1, 10)]
    assert len({assign_stable_groups([*nine, f"Org{number}MSP"], 3)[0] for number in range(10, 30)}) > 5, (
        "nobody has a place"
    )


def test_masks_of_another_version_are_refused():
    for version in (1, 3, None, "2"):
        scenario = Scenario()
        scenario.refused(
            "FL-ARGUMENT-INVALID", ORG1, "tasks:Create", specification(**masked(masking={"groups": 1, "v": version}))
        )
