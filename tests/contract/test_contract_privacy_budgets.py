"""Privacy budgets: declaring them, charging once for each model, and rejecting training once they are spent."""

from __future__ import annotations

import _pydecimal
import importlib.util
import json
import sys
from math import log
from typing import Any

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, ORG5, TASK, Scenario, specification
from test_contract_masks import key_of

from fl_chaincode.governance import privacy_accountant

THREE = (ORG1, ORG2, ORG3)
NOISE = {"batches": 1, "clip": "1", "noise": "8.198"}  # of one epoch: 0.5 of epsilon 3 for five steps
FIVE = {"optimizer": "sgd", "learning_rate": "0.05", "epochs": 5, "batch_size": 16}
NOISY: dict[str, Any] = {"purpose": "credit", "privacy": NOISE, "training": FIVE}


ONCE, TWICE, WHOLE = 1_113_325, 1_626_480, 2_999_633  # millionths of epsilon after one round, two and six


class Private(Scenario):
    """A task for credit with noise, of which six rounds fit a budget of 3."""

    def __init__(self, epsilon: str = "3", organisations: int = 3, **changes: Any) -> None:
        super().__init__(organisations)
        for who in self.organisations:
            self.declare(who, purpose="credit")
            self.budget(who, epsilon)
        self.create(**NOISY | {"rounds": 6, "min_updates": 3} | changes)

    def budget(self, who: str, epsilon: str = "3", delta: str = "0.00001") -> Any:
        return self.call(who, "privacy:Declare", {"purpose": "credit", "epsilon": epsilon, "delta": delta})

    def used(self, who: str = ORG1) -> int:
        return self.read("privacy:Read", who, "credit")["used"]


def epsilon(noise: float, steps: int, delta: float = 1e-5) -> float:
    """The epsilon of so many steps over all records, by the formulas of the papers."""
    return min(
        steps * order / (2 * noise**2) + log(1 - 1 / order) - log(delta * order) / (order - 1)
        for order in privacy_accountant.ORDERS
    )


def test_spent_epsilon_covers_all_rounds_and_the_task_ends_when_the_budget_is_spent():
    scenario = Private()
    for number in range(1, 7):
        scenario.play(number)
        assert scenario.used() == pytest.approx(10**6 * epsilon(8.198, 5 * number), abs=2)
    assert scenario.head()["status"] == "finished"
    assert scenario.read("privacy:List", ORG2) == [scenario.read("privacy:Read", ORG2, "credit")]
    error = scenario.refused("FL-PRIVACY-BUDGET", ORG1, "tasks:Create", another())
    assert str(error).endswith("after 1 rounds Org1MSP would have spent 3.30 of 3 for credit")


def another(**changes: Any) -> dict[str, Any]:
    return specification(**NOISY | {"id": "more", "rounds": 1} | changes)


def test_a_model_is_charged_once_however_often_its_round_is_run_again():
    scenario = Private()
    for number in range(1, 21):
        scenario.submit(ORG1, number)
        scenario.submit(ORG1, number)
        scenario.vote("abort", number, 0, ORG1, ORG2)
        scenario.call(ORG3, "rounds:Abort", TASK, number)
    assert (scenario.used(ORG1), scenario.used(ORG2)) == (ONCE, 0)


def test_pay_again_charges_for_a_lost_update_once_per_round():
    scenario = Private()
    scenario.refused("FL-PRIVACY-UNPAID", ORG1, "privacy:PayAgain", TASK, 1)
    scenario.submit(ORG1, 1)
    for _ in range(2):
        scenario.call(ORG1, "privacy:PayAgain", TASK, 1)
    assert scenario.used() == TWICE


def test_a_model_that_was_given_up_is_not_refunded_and_is_charged_again():
    scenario = Private()
    scenario.refused("FL-PRIVACY-UNPAID", ORG1, "privacy:GiveUp", TASK, 1)
    scenario.submit(ORG1, 1)
    scenario.vote("abort", 1, 0, ORG1, ORG2)
    scenario.call(ORG3, "rounds:Abort", TASK, 1)
    for _ in range(2):
        scenario.call(ORG1, "privacy:GiveUp", TASK, 2)
    assert scenario.used() == ONCE
    scenario.submit(ORG1, 2)
    assert scenario.used() == TWICE


def test_two_tasks_can_spend_a_budget_before_either_has_ended_and_both_end():
    scenario = Private()
    scenario.call(ORG1, "tasks:Create", another(rounds=6, min_updates=3))
    for number in (1, 2, 3):
        scenario.play(number)
        scenario.play(number, task="more")
    assert scenario.used() == WHOLE
    for task in (TASK, "more"):
        assert (scenario.head(task)["status"], scenario.head(task)["stopped"]) == (
            ("finished", "privacy") if task == "more" else ("running", None)
        )
    status = json.loads(scenario.endorse(ORG1, "tasks:Status", TASK).outcome.payload)
    assert "updates:Submit" not in [action["function"] for action in status["actions"]], (
        "who cannot pay is not asked to train"
    )
    scenario.vote("abort", 4, 0, ORG1, ORG2)
    scenario.call(ORG3, "rounds:Abort", TASK, 4)
    assert (scenario.head()["status"], scenario.head()["stopped"]) == ("finished", "privacy")


def test_a_selected_trainer_cannot_spend_more_than_its_privacy_budget():
    scenario = Private()
    scenario.budget(ORG1, "1")  # It is selected already, and one round costs 1.11.
    error = scenario.refused("FL-PRIVACY-BUDGET", ORG1, "updates:Submit", TASK, 1, "0" * 64)
    assert error.message == "Org1MSP has spent 0.00 of 1 for credit, and one more round does not fit"

    scenario.budget(ORG1, "1.2")
    scenario.submit(ORG1, 1)
    scenario.refused("FL-PRIVACY-BUDGET", ORG1, "privacy:PayAgain", TASK, 1)
    assert scenario.used() == ONCE


def test_changing_a_privacy_budget_keeps_the_amount_spent():
    scenario = Private()
    for number in (1, 2):
        scenario.play(number)
    for budget in ("5", "1", "3"):
        scenario.budget(ORG1, budget)
        assert scenario.used() == TWICE


def test_recall_raises_the_amount_spent_on_a_restored_ledger_and_never_lowers_it():
    before = Private()
    for number in (1, 2, 3):
        before.play(number)
    kept = before.read("privacy:Read", ORG1, "credit")["budget"]["spent"]
    restored = Private()
    restored.play(1)
    for _ in range(2):
        restored.call(ORG1, "privacy:Recall", {"purpose": "credit", "spent": kept})
        assert restored.used() == before.used()
    restored.call(ORG1, "privacy:Recall", {"purpose": "credit", "spent": [0] * 16})
    budget = restored.budget(ORG1, "2.9")
    assert budget["spent"] == kept
    assert budget["recalled"] == [spent - spent // 3 for spent in kept]
    restored.play(2)
    assert restored.read("privacy:Read", ORG1, "credit")["budget"]["spent"] == [4 * (spent // 3) for spent in kept]
    restored.refused("FL-ARGUMENT-INVALID", ORG1, "privacy:Recall", {"purpose": "credit", "spent": [1]})


def test_a_trainer_without_privacy_budget_left_is_not_selected_until_it_raises_the_budget():
    scenario = Private(min_updates=2)
    scenario.budget(ORG3, "1.2")
    scenario.play(1)
    assert sorted(scenario.round(2)["selected"]) == [ORG1, ORG2]
    scenario.budget(ORG3, "3")
    scenario.play(2)
    assert sorted(scenario.round(3)["selected"]) == list(THREE)
    assert scenario.used(ORG3) == ONCE, "what is spent stays spent"


def test_a_masked_update_is_charged_and_a_group_trains_whole_or_not_at_all():
    masked = {"masking": {"groups": 1, "v": 2}, "scoring": {"rule": "none"}}
    scenario = Private(**masked)
    for who in THREE:
        scenario.call(who, "masks:Join", TASK, key_of(who))
    scenario.budget(ORG3, "1.2")
    for who in THREE:
        update = {"digest": scenario.opening_of(who, 1)["digest"], "size": 1000}
        scenario.call(who, "updates:Publish", TASK, 1, update)
    assert [scenario.used(who) for who in THREE[:2]] == [ONCE] * 2
    for who in THREE:
        scenario.attest(who, 1)
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))
    assert (scenario.head()["status"], scenario.head()["stopped"]) == ("finished", "privacy")


def test_a_private_task_needs_a_purpose_valid_noise_and_every_trainers_privacy_budget():
    scenario = Private()
    for who in (ORG4, ORG5):
        scenario.add_non_member(who, who)
        scenario.declare(who, purpose="credit")
    error = scenario.refused("FL-PRIVACY-UNKNOWN", ORG1, "tasks:Create", another(trainers=[ORG1, ORG2, ORG4]))
    assert "Org4MSP has no privacy budget for credit" in str(error)
    scenario.refused("FL-TASK-PRIVACY", ORG1, "tasks:Create", another(purpose=None))
    for noise in ("0.0099", "1000000"):
        scenario.refused("FL-TASK-PRIVACY", ORG1, "tasks:Create", another(privacy=NOISE | {"noise": noise}))


@pytest.mark.parametrize("budget", ["0 0.001", "100.1 0.001", "1.0000001 0.001", "3 0", "3 0.0011", "0.01 0.00001"])
def test_an_invalid_epsilon_or_delta_is_rejected(budget):
    epsilon, delta = budget.split()
    claim = {"purpose": "credit", "epsilon": epsilon, "delta": delta}
    Scenario().refused("FL-PRIVACY-SPEC", ORG1, "privacy:Declare", claim)


def test_the_accountant_matches_the_specification_with_c_and_python_decimal():
    spec = importlib.util.find_spec("fl_chaincode.governance.privacy_accountant")
    slow = importlib.util.module_from_spec(spec)
    in_c, sys.modules["decimal"] = sys.modules["decimal"], _pydecimal
    try:
        spec.loader.exec_module(slow)
    finally:
        sys.modules["decimal"] = in_c
    assert slow.Decimal is not privacy_accountant.Decimal
    for module in (privacy_accountant, slow):
        first, second = module.cost("8.198", 1, 5), module.cost("1.1", 20, 20)
        assert [first[place] for place in (0, 5, 15)] == [74_396_787, 297_587_146, 9_522_788_659]
        assert [second[place] for place in (0, 5, 15)] == [64_156_160, 1_940_484_375, 2_055_552_874_474]
        assert [module.limit(epsilon, "0.00001") for epsilon in ("3", "1")] == [(5, 1_785_890_832), (9, 603_019_968)]
        assert [module.ORDERS[place] for place in (5, 9)] == [8, 20]
