"""Message exchanges of a linked analysis: no party continues while one is missing or their digests differ."""

import pytest
from contract_scenario import ORG1, ORG5, TASK, Scenario, specification
from crossing_scenario import FOUR, Crossed, crossing, joins, messages, seats

from fl_chaincode.canonical import H


@pytest.mark.parametrize(
    "wrong",
    [
        {"trainers": FOUR[:3], "k": 3, "min_updates": 3},
        {"min_updates": 3},
        {"rounds": 2},
        {"max_examples": 2},
        {"masking": {"groups": 1}},
        {"aggregation": {"rule": "norm-bound", "norm": "1"}},
        {"scoring": {"rule": "standing"}},
        {"trainers": [*FOUR[1:], "Org5MSP"], "validators": FOUR[:3]},
    ],
)
def test_a_task_that_does_not_fit_four_parties_is_rejected(wrong):
    scenario = Scenario(5)
    scenario.refused("FL-TASK-CROSSING", ORG1, "tasks:Create", specification(**crossing(**wrong)))


def test_a_linked_analysis_without_masking_is_rejected():
    spec = specification(**crossing())
    del spec["masking"]
    Scenario(4).refused("FL-TASK-CROSSING", ORG1, "tasks:Create", spec)


def test_a_party_posts_the_digests_of_its_messages_once():
    scenario = Crossed()
    posted = scenario.post(1, sums_01="a", sums_123="b", key10_1="c")
    assert posted["organisation"] == seats()[1]
    assert posted["digests"] == {"sums.01": H("a"), "sums.123": H("b"), "key10.1": H("c")}
    scenario.post(1, sums_01="a", sums_123="b", key10_1="c")
    assert not scenario.wrote
    scenario.refused("FL-CONFLICT", seats()[1], "exchanges:Post", TASK, 1, 1, messages(sums_01="another"))


@pytest.mark.parametrize("name", ["sums_02", "sums_10", "sums_011", "Sums_01", "sums", "sums_", "a1b_1", "sums_14"])
def test_a_message_name_that_does_not_belong_to_its_author_is_rejected(name):
    scenario = Crossed()
    scenario.refused("FL-ARGUMENT-INVALID", seats()[1], "exchanges:Post", TASK, 1, 1, messages(**{name: "a"}))


def test_an_organisation_that_is_no_party_cannot_post():
    scenario = Crossed()
    scenario.add_non_member(ORG5, ORG5)
    scenario.refused("FL-ROUND-UNSELECTED", ORG5, "exchanges:Post", TASK, 1, 1, messages())


def test_a_digest_without_a_size_and_a_number_beyond_999_are_refused():
    scenario = Crossed()
    lacking = messages(x_0="x") | {"sizes": {}}
    scenario.refused("FL-ARGUMENT-INVALID", seats()[0], "exchanges:Post", TASK, 1, 1, lacking)
    scenario.refused("FL-ARGUMENT-INVALID", seats()[0], "exchanges:Post", TASK, 1, 1000, messages())


def test_the_next_exchange_waits_until_all_parties_have_posted():
    scenario = Crossed()
    assert scenario.told(0) == ["exchanges:Post"]
    for seat in (0, 1, 2):
        scenario.post(seat)
    assert [scenario.told(seat) for seat in range(4)] == [[], [], [], ["exchanges:Post"]]
    assert scenario.read("tasks:Status", TASK)["exchange"] == {"number": 1, "missing": [seats()[3]]}
    assert scenario.read("exchanges:Read", TASK, 1, 1)["missing"] == [seats()[3]]
    scenario.refused("FL-EXCHANGE-WAITING", seats()[0], "exchanges:Post", TASK, 1, 2, messages())
    scenario.post(3)
    assert scenario.told(0) == ["updates:Publish"]  # nobody but the programs knows how many exchanges there are
    scenario.post(0, 2)
    assert scenario.read("tasks:Status", TASK)["exchange"]["number"] == 2


def test_the_newest_exchange_is_found_among_hundreds():
    scenario = Crossed()
    for number in range(1, 71):
        scenario.post_all(number)
        assert scenario.read("tasks:Status", TASK)["exchange"] == {"number": number, "missing": []}
    scenario.post(2, 71)
    assert scenario.read("tasks:Status", TASK)["exchange"]["number"] == 71


def test_different_digests_of_a_message_stop_all_parties_and_name_both_authors():
    scenario = Crossed()
    for seat, told in enumerate(("a", "b", "c", "c")):
        others = {"x_01": told} if seat < 2 else {"x_23": told}
        scenario.post(seat, **others)
    answer = scenario.read("exchanges:Read", TASK, 1, 1)
    assert answer["differs"] == {"x.01": seats()[:2]}
    for seat in range(4):
        refusal = scenario.refused("FL-EXCHANGE-DIFFERS", seats()[seat], "exchanges:Post", TASK, 1, 2, messages())
        assert "x.01" in refusal.message


def test_different_sizes_of_a_message_name_both_authors():
    scenario = Crossed()
    for seat in (0, 1, 2):
        scenario.post(seat)
    larger = messages(x_23="x") | {"sizes": {"x.23": 9}}
    scenario.call(seats()[3], "exchanges:Post", TASK, 1, 1, larger)
    assert scenario.read("exchanges:Read", TASK, 1, 1)["differs"] == {"x.23": seats()[2:]}


def test_a_missing_message_names_only_the_party_that_omitted_it():
    scenario = Crossed()
    scenario.post(0, x_01="a", y_0="b")
    scenario.post(1, z_1="c")
    assert scenario.read("exchanges:Read", TASK, 1, 1)["differs"] == {"x.01": [seats()[1]]}


def test_a_party_cannot_post_after_publishing_its_update():
    scenario = Crossed()
    scenario.post_all()
    scenario.call(seats()[0], "updates:Publish", TASK, 1, {"digest": H("u"), "size": 9})
    scenario.refused("FL-ROUND-SEALED", seats()[0], "exchanges:Post", TASK, 1, 2, messages())
    for seat in (1, 2, 3):
        scenario.call(seats()[seat], "updates:Publish", TASK, 1, {"digest": H("u", seat), "size": 9})
    assert "exchange" not in scenario.read("tasks:Status", TASK)


def test_the_next_round_reorders_the_parties_and_starts_at_the_first_exchange():
    scenario = Crossed()
    scenario.post_all()
    for who in scenario.read("rounds:Read", TASK, 1)["validators"]:
        scenario.call(who, "rounds:Vote", TASK, 1, "abort", 0)
    scenario.call(ORG1, "rounds:Abort", TASK, 1)
    assert scenario.read("tasks:Status", TASK)["exchange"] == {"number": 1, "missing": FOUR}
    assert seats(TASK, 1) != seats(TASK, 2)
    scenario.refused("FL-ROUND-SEALED", ORG1, "exchanges:Post", TASK, 1, 2, messages())


def test_a_task_that_is_not_linked_reads_no_exchange():
    scenario = Scenario(4)
    spec = crossing()
    del spec["crossing"]
    scenario.create(**spec)
    joins(scenario)
    assert "exchange" not in scenario.read("tasks:Status", TASK)
    read = scenario.endorse(ORG1, "tasks:Status", TASK).state.reads
    assert [key for key in read if key.startswith("exchange/")] == []
    scenario.refused("FL-TASK-CROSSING", ORG1, "exchanges:Post", TASK, 1, 1, messages())
