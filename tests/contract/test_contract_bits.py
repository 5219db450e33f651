"""The field `bits` of a task: which widths the contract accepts, and that the default leaves no trace."""

import pytest
from contract_scenario import ORG1, TASK, Scenario
from specifications import specification

from fl_chaincode import canonical
from fl_chaincode.canonical import H
from fl_chaincode.errors import FLError
from fl_chaincode.hashes import update_commitment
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
        (MASKED | {"masking": {"groups": 1, "fallback": 32}}, "masking.fallback needs bits 16"),
        ({"bits": 8, **MASKED}, "too few for a masked sum: choose bits 16 or 32"),
        ({"bits": 16, "max_examples": 1, **MASKED}, "exact totals"),
        *(({"bits": bits}, "8 without masking, 16 with masking, or 32") for bits in (0, 4, "8", True, [8])),
    ],
)
def test_bits_that_do_not_suit_the_task_are_rejected(changes, message):
    with pytest.raises(FLError, match=message):
        parsed(**changes)


def file(who, bits):
    return {"digest": H("file", who, bits), "size": 10 * bits}


def claim(who, bits):
    return file(who, bits) | {"fallback": file(who, 32)}


def in_second_round(**masking):
    """Return a task with two groups whose first model is committed, and the groups."""
    scenario, six = Scenario(3), [f"Org{number}MSP" for number in range(1, 7)]
    for who in six[3:]:
        scenario.add_non_member(who, who)
    fields = {"trainers": six, "k": 6, "masking": {"groups": 2, **masking}, "scoring": {"rule": "none"}}
    scenario.create(**MASKED | fields, bits=16, budget=0)
    for who in six:
        scenario.call(who, "masks:Join", TASK, {"public": H("key", who)[:62] + "00", "num_examples": 100})
    scenario.refused("FL-JSON-FIELD", ORG1, "updates:Publish", TASK, 1, claim(ORG1, 16))
    for who in six:
        scenario.call(who, "updates:Publish", TASK, 1, {"digest": scenario.opening_of(who, 1)["digest"], "size": 1000})
    for who in TRAINERS:
        scenario.attest(who, 1, included=six)
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1, six))
    return scenario, scenario.round(2)["groups"]


def test_one_member_gives_its_whole_group_32_bits_and_no_other_group():
    scenario, ((early, asking, late), others) = in_second_round(fallback=32)
    claims = {who: claim(who, 32 if who == asking else 16) for who in (others[0], early, asking, late, *others[1:])}

    for who, given in claims.items():
        scenario.call(who, "updates:Publish", TASK, 2, given)

    round_ = scenario.round(2)
    assert round_["fallbacks"] == [early, asking, late]
    for stored in scenario.read("updates:List", TASK, 2):
        who = stored["update"]["participant"]
        sent = file(who, 16 if who in others else 32)
        assert stored["reveal"].items() >= sent.items()
        assert stored["update"]["commitment"] == update_commitment(
            TASK, 2, who, round_["base"], 100, sent["digest"], "0" * 64
        )
        scenario.call(who, "updates:Publish", TASK, 2, claims[who])
        assert not scenario.wrote


def test_no_member_can_fall_back_after_its_update_is_published():
    scenario, _ = in_second_round(fallback=32)
    scenario.call(ORG1, "updates:Publish", TASK, 2, claim(ORG1, 16))

    scenario.refused("FL-CONFLICT", ORG1, "updates:Publish", TASK, 2, claim(ORG1, 32))


def test_a_task_without_a_fallback_takes_none():
    in_second_round()[0].refused("FL-JSON-FIELD", ORG1, "updates:Publish", TASK, 2, claim(ORG1, 32))
