"""With a score exchange, each member is scored, scores count from all or from none, and checking is always paid."""

import pytest
from contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario, specification

from fl_chaincode.canonical import H

THREE = [ORG1, ORG2, ORG3]
FIELDS = {"k": 3, "min_updates": 3, "masking": {"groups": 1, "v": 2}, "scoring": {"rule": "merit", "exchange": 1}}
THIRD_IS_USELESS = {ORG1: 1000, ORG2: 1000, ORG3: 0}


@pytest.fixture
def scenario():
    scenario = Scenario()
    scenario.create(**FIELDS, budget=900, rounds=3)
    for who in THREE:
        scenario.call(who, "masks:Join", TASK, {"public": H("key", who)[:62] + "00", "num_examples": 100})
    return scenario


def settled(scenario, number, given):
    """Play a round in which the validators in `given` attest and open these scores, and return its settlement."""
    for who in THREE:
        update = {"digest": scenario.opening_of(who, number)["digest"], "size": 1000}
        scenario.call(who, "updates:Publish", TASK, number, update)
    for who, scores in given.items():
        scenario.attest(who, number, scores=scores, new=scores or None)
    scenario.call(ORG1, "rounds:Commit", TASK, number, scenario.aggregate(number))
    for who, scores in given.items():
        opening = scenario.score_opening(who, number, scores) | ({"new": scores} if scores else {})
        scenario.call(who, "scores:Open", TASK, number, opening)
    return scenario.call(ORG1, "rounds:Settle", TASK, number)


def test_a_round_that_lacks_one_validators_scores_pays_checking_and_the_contributions_so_far(scenario):
    first = settled(scenario, 1, dict.fromkeys(THREE, THIRD_IS_USELESS))
    assert (first["payments"], "lacking" in first) == ({ORG1: 25 + 113, ORG2: 25 + 112, ORG3: 25}, False)
    praise = {ORG1: 0, ORG2: 0, ORG3: 10**6}
    second = settled(scenario, 2, {ORG1: praise, ORG2: praise, ORG3: {}})
    assert (second["grades"], second["lacking"]) == (first["grades"], [ORG3])
    assert second["payments"] == first["payments"]


def test_a_validator_that_has_not_attested_leaves_the_first_round_paid_equally(scenario):
    first = settled(scenario, 1, dict.fromkeys(THREE[:2], THIRD_IS_USELESS))
    assert (first["payments"], first["lacking"]) == ({ORG1: 25 + 75, ORG2: 25 + 75, ORG3: 75}, [ORG3])


@pytest.mark.parametrize("masking", [None, {"groups": 1}], ids=["plain", "first masks"])
def test_it_needs_todays_masks(masking):
    fields = {name: value for name, value in (FIELDS | {"masking": masking}).items() if value}
    assert (
        "scoring.exchange" in Scenario().refused("FL-TASK-SPEC", ORG1, "tasks:Create", specification(**fields)).message
    )
