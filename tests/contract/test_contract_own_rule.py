"""A task's own rule: its fields, the trainers' reports, and the factors in attestations and models."""

import pytest
from contract_scenario import ORG1, ORG2, ORG3, OWN_RULE, TASK, Scenario, specification

WITH_REPORTS = OWN_RULE | {"reports": ["loss", "steps"]}
OUTPUT = {"factors": {ORG1: 5, ORG2: -7, ORG3: 0}, "memory": {ORG1: -1}}


def update(scenario, who, **reports):
    opening = scenario.opening_of(who, 1)
    claim = {name: opening[name] for name in ("digest", "size", "num_examples")}
    return "updates:Publish", TASK, 1, claim | ({"reports": reports} if reports else {})


def published(aggregation=WITH_REPORTS):
    scenario = Scenario()
    scenario.create(aggregation=aggregation, sending="sealed", min_updates=3, scoring={"rule": "none"})
    for who in scenario.organisations:
        scenario.call(who, *update(scenario, who))
    return scenario


def test_a_task_has_the_rule_that_it_was_given_also_beside_the_guard():
    created = Scenario().create(aggregation=WITH_REPORTS, sending="sealed", guard={"v": 2, "first": [5, 5]})
    assert created["aggregation"] == WITH_REPORTS


@pytest.mark.parametrize(
    ("code", "fields"),
    [
        ("FL-JSON-FIELD", {"aggregation": {"rule": "own", "name": "mine"}}),
        ("FL-JSON-FIELD", {"aggregation": OWN_RULE | {"heaviest": 3}}),
        ("FL-JSON-FIELD", {"aggregation": {"rule": "median", "reports": ["steps"]}}),
        ("FL-ARGUMENT-INVALID", {"aggregation": OWN_RULE | {"name": "<script>"}}),
        ("FL-TASK-SPEC", {"aggregation": WITH_REPORTS}),
        ("FL-TASK-SPEC", {"aggregation": OWN_RULE, "masking": {"groups": 1}, "min_updates": 3}),
        (
            "FL-TASK-SPEC",
            {"aggregation": OWN_RULE, "purpose": "a", "privacy": {"batches": 1, "clip": "1", "noise": "1"}},
        ),
    ],
)
def test_a_rule_that_could_not_work_is_rejected(code, fields):
    Scenario().refused(code, ORG1, "tasks:Create", specification(**fields))


def test_an_update_has_only_reports_that_the_rule_needs_and_cannot_change_them():
    scenario = Scenario()
    scenario.create(aggregation=WITH_REPORTS, sending="sealed")
    scenario.refused("FL-JSON-FIELD", ORG1, *update(scenario, ORG1, steps=3, age=80))

    assert scenario.call(ORG1, *update(scenario, ORG1, steps=-3))["reports"] == {"steps": -3}
    scenario.call(ORG1, *update(scenario, ORG1, steps=-3))
    assert not scenario.wrote
    scenario.refused("FL-CONFLICT", ORG1, *update(scenario, ORG1, steps=4))


def test_the_model_keeps_the_factors_and_validators_with_other_ones_have_no_quorum():
    scenario = published()
    scenario.attest(ORG1, 1, rule_output=OUTPUT)
    scenario.attest(ORG2, 1, rule_output=OUTPUT | {"memory": {}})
    scenario.refused("FL-ROUND-UNDECIDED", ORG3, "rounds:Commit", TASK, 1, scenario.aggregate(1))

    scenario.attest(ORG3, 1, rule_output=OUTPUT)
    scenario.call(ORG3, "rounds:Commit", TASK, 1, scenario.aggregate(1))

    assert scenario.read("models:Read", TASK, 1)["rule_output"] == OUTPUT


def test_factors_belong_to_the_result_to_the_included_updates_and_to_an_own_rule():
    scenario, plain = published(), published({"rule": "none"})
    forged = scenario.claim(ORG1, 1, rule_output=OUTPUT) | {"rule_output": OUTPUT | {"memory": {}}}
    too_few = scenario.claim(ORG1, 1, rule_output=OUTPUT | {"factors": {ORG1: 1}})

    for on, claim in ((scenario, forged), (scenario, too_few), (plain, plain.claim(ORG1, 1, rule_output=OUTPUT))):
        on.refused("FL-ATTESTATION-RESULT", ORG1, "attestations:Submit", TASK, 1, claim)


def test_an_update_without_reports_counts_towards_min_updates_only_if_the_rule_has_reports():
    left_out = {"included": [ORG1, ORG2], "refused": {ORG3: "FL-RULE-REPORT"}}
    output = {"factors": {ORG1: 1, ORG2: 1}, "memory": {}}
    published().attest(ORG1, 1, **left_out, rule_output=output)

    plain = published({"rule": "none"})
    plain.refused("FL-ROUND-MIN-UPDATES", ORG1, "attestations:Submit", TASK, 1, plain.claim(ORG1, 1, **left_out))
