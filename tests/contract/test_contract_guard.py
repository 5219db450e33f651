"""The field `guard` of a task, and the `lengths` of its attestations and models."""

import pytest
from contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario, specification

from fl_chaincode.canonical import H

MASKED = {"masking": {"groups": 1}, "min_updates": 3, "scoring": {"rule": "none"}}
NOISE = {"purpose": "care", "privacy": {"batches": 10, "clip": "1", "noise": "1"}}
GUARD = {"v": 2, "first": [50, 40]}
TOO_LONG = {ORG3: "FL-RULE-LENGTH"}
LENGTHS = {"usual": [7, 6], "suspects": {ORG3: 1050}, "overlong": {ORG3: 1050}}
LEFT_OUT = {"included": [ORG1, ORG2], "refused": TOO_LONG}


def sealed(**fields) -> Scenario:
    scenario = Scenario()
    scenario.create(min_updates=3, scoring={"rule": "none"}, **fields)
    scenario.submit_and_reveal(1)
    return scenario


@pytest.mark.parametrize("guard", [GUARD | {"v": 1}, GUARD | {"statistics": [2, 3], "usual": [0, 9], "steps": 20}])
@pytest.mark.parametrize("rule", [{"rule": "none"}, {"rule": "norm-bound", "norm": "4"}])
def test_a_task_has_the_guard_that_it_was_given(guard, rule):
    assert Scenario().create(guard=guard, aggregation=rule)["guard"] == guard


@pytest.mark.parametrize(
    ("code", "fields"),
    [
        ("FL-ARGUMENT-INVALID", {"guard": GUARD | {"v": 4}}),
        ("FL-TASK-SPEC", {"guard": GUARD | {"only": "wide"}}),
        ("FL-ARGUMENT-INVALID", {"guard": GUARD | {"steps": 0}}),
        ("FL-TASK-SPEC", {"guard": GUARD | {"v": 1, "steps": 20}}),
        ("FL-ARGUMENT-INVALID", {"guard": GUARD | {"first": [1]}}),
        ("FL-ARGUMENT-INVALID", {"guard": GUARD | {"usual": [1, -1]}}),
        ("FL-JSON-FIELD", {"guard": {"v": 1}}),
        ("FL-TASK-SPEC", {"guard": GUARD, "aggregation": {"rule": "median"}}),
        ("FL-TASK-SPEC", {"guard": GUARD, **MASKED}),
        ("FL-TASK-SPEC", {"guard": GUARD | {"v": 3}, **MASKED, **NOISE}),
        ("FL-TASK-SPEC", {"guard": GUARD | {"v": 3}, **MASKED, "max_examples": 1}),
    ],
)
def test_a_guard_that_could_not_work_is_rejected(code, fields):
    Scenario().refused(code, ORG1, "tasks:Create", specification(**fields))


def test_an_overlong_update_counts_towards_min_updates_and_the_model_keeps_the_lengths():
    scenario = sealed(guard=GUARD)
    for who in (ORG1, ORG2):
        scenario.attest(who, 1, **LEFT_OUT, lengths=LENGTHS)

    scenario.call(ORG3, "rounds:Commit", TASK, 1, scenario.aggregate(1, [ORG1, ORG2]))

    model = scenario.read("models:Read", TASK, 1)
    assert (model["included"], model["refused"], model["lengths"]) == ([ORG1, ORG2], TOO_LONG, LENGTHS)


def test_validators_with_other_lengths_have_no_quorum():
    scenario = sealed(guard=GUARD)
    scenario.attest(ORG1, 1, **LEFT_OUT, lengths=LENGTHS)
    scenario.attest(ORG2, 1, **LEFT_OUT, lengths=LENGTHS | {"usual": [8, 6]})

    scenario.refused("FL-ROUND-UNDECIDED", ORG3, "rounds:Commit", TASK, 1, scenario.aggregate(1, [ORG1, ORG2]))


def test_the_lengths_belong_to_the_result_and_an_overlong_update_was_fetched():
    scenario = sealed(guard=GUARD)
    forged = scenario.claim(ORG1, 1, **LEFT_OUT, lengths=LENGTHS) | {"lengths": LENGTHS | {"suspects": {}}}
    unread = scenario.claim(ORG1, 1, **LEFT_OUT, lengths=LENGTHS, fetched=[ORG1, ORG2])

    scenario.refused("FL-ATTESTATION-RESULT", ORG1, "attestations:Submit", TASK, 1, forged)
    scenario.refused("FL-ATTESTATION-FETCHED", ORG1, "attestations:Submit", TASK, 1, unread)


def test_a_task_without_a_guard_takes_no_lengths_and_does_not_count_an_overlong_update():
    scenario = sealed()

    measured = scenario.claim(ORG1, 1, lengths=LENGTHS)
    scenario.refused("FL-ATTESTATION-RESULT", ORG1, "attestations:Submit", TASK, 1, measured)
    scenario.refused("FL-ROUND-MIN-UPDATES", ORG1, "attestations:Submit", TASK, 1, scenario.claim(ORG1, 1, **LEFT_OUT))
    assert "lengths" not in scenario.attest(ORG1, 1)


@pytest.mark.parametrize("has_guard", [False, True])
def test_joins_and_updates_have_magnitudes_exactly_if_a_masked_task_has_the_guard(has_guard):
    scenario, given = Scenario(), {"magnitudes": [40, 38, 1]}
    scenario.create(**MASKED, **({"guard": GUARD | {"v": 3}} if has_guard else {}))
    right, wrong = (given, {}) if has_guard else ({}, given)
    for who in (ORG1, ORG2, ORG3):
        key = {"public": H("a key", who)[:62] + "00", "num_examples": 100}
        scenario.refused("FL-MASK-GUARD", who, "masks:Join", TASK, key | wrong)
        assert scenario.call(who, "masks:Join", TASK, key | right).get("magnitudes") == right.get("magnitudes")
    update = {"digest": H("blob"), "size": 1000}

    scenario.refused("FL-MASK-GUARD", ORG1, "updates:Publish", TASK, 1, update | wrong)
    for invalid in ([1], [1, 256], [1, 1, 0], [1, 1, True], [1, 1, 1, 1]):
        scenario.refused("FL-ARGUMENT-INVALID", ORG1, "updates:Publish", TASK, 1, update | {"magnitudes": invalid})
    assert scenario.call(ORG1, "updates:Publish", TASK, 1, update | right).get("magnitudes") == right.get("magnitudes")
    scenario.refused("FL-CONFLICT", ORG1, "updates:Publish", TASK, 1, update | {"magnitudes": [2, 2]})


def test_a_plain_tasks_lengths_name_no_shortened_update():
    scenario = sealed(guard=GUARD)
    claim = scenario.claim(ORG1, 1, lengths=LENGTHS | {"shortened": {ORG3: 400}})

    scenario.refused("FL-ATTESTATION-RESULT", ORG1, "attestations:Submit", TASK, 1, claim)
