"""A privacy budget is spent only once, even if the ledger was restored from an older backup."""

from __future__ import annotations

import json
import threading
from pathlib import Path

import pytest
from organisations import ORGANISATIONS, TASK, Consortium
from test_dp_participation import NOISY
from test_masked_participation import MASKED

from fabric_fl.aggregation import AggregationWorker
from fabric_fl.jobs.privacy_budget import Spending, SpentError, SpentFile
from fabric_fl.ledger.budgets import spent_at, spent_of
from fl_chaincode.governance import privacy_accountant
from fl_chaincode.records import Budget

ROUND = privacy_accountant.cost("8.198", 1, 5)
WAYS_OF_SENDING = pytest.mark.parametrize("way", [{}, {"sending": "sealed"}, MASKED], ids=["plain", "sealed", "masked"])


def network(folder: Path, worker: AggregationWorker, task: str = TASK, rounds: int = 1, **changes) -> Consortium:
    """Organisations on a new ledger, with the budgets and a task of its first day."""
    consortium = Consortium(folder, task, worker)
    for msp_id, ledger in consortium.ledgers.items():
        ledger.register(msp_id)
        ledger.declare("credit", 1, digest="ab" * 32, num_examples=1000)
        ledger.declare_budget("credit", "3", "0.00001")
    consortium.create_task(**NOISY | {"rounds": rounds} | changes)
    return consortium


def spent(consortium: Consortium) -> set[tuple[int, ...]]:
    return {consortium.ledgers["Org1MSP"].budget(msp_id, "credit").spent for msp_id in ORGANISATIONS}


def spent_file(consortium: Consortium) -> SpentFile:
    return SpentFile(consortium.folder / "Org1MSP" / "spent.json", consortium.folder / "Org1MSP" / "private")


def run_with(consortium: Consortium, on_step) -> None:
    """Run the task, and pass the first organisation's steps to `on_step`."""
    first = consortium.participant("Org1MSP", on_step=lambda step, *_: on_step(step))
    consortium.run([first, *map(consortium.participant, ORGANISATIONS[1:])])


@WAYS_OF_SENDING
def test_a_ledger_that_is_restored_during_training_is_corrected_before_the_update_is_sent(tmp_path, worker, way):
    consortium = network(tmp_path, worker, **way)

    def lose_a_charge(step):
        if step == "journaled":
            spent_file(consortium).keep({"credit": ROUND})

    run_with(consortium, lose_a_charge)

    assert consortium.ledgers["Org1MSP"].budget("Org1MSP", "credit").spent == tuple(2 * cost for cost in ROUND)


@WAYS_OF_SENDING
def test_the_charge_is_in_the_local_file_before_others_can_read_the_update(tmp_path, worker, way):
    consortium, recorded = network(tmp_path, worker, **way), {}

    run_with(consortium, lambda step: recorded.setdefault(step, spent_file(consortium).read()))

    assert recorded["published"] == {"credit": ROUND}


def test_a_job_that_cannot_record_what_it_spends_fails_before_it_joins(tmp_path, worker):
    consortium, stop = network(tmp_path, worker, start="joined"), threading.Event()
    spent_file(consortium).path.with_suffix(".lock").mkdir(parents=True)

    me = consortium.participant("Org1MSP", on_step=lambda *_: stop.set())
    with me, pytest.raises(SpentError, match=r"spent\.json cannot be written"):
        me.run(TASK, stop=stop)

    assert consortium.steps == []


def test_spent_budget_is_reported_to_a_restored_ledger_before_more_is_spent(
    tmp_path: Path, worker: AggregationWorker
) -> None:
    first = network(tmp_path, worker, rounds=4)
    first.run()
    assert spent(first) == {privacy_accountant.compose(ROUND, ROUND, 3)}
    restored = network(tmp_path, worker, "another", rounds=3)
    restored.run()
    status = restored.ledgers["Org1MSP"].status("another")
    assert (status.head.status, status.head.stopped, status.head.j) == ("finished", "privacy", 2)
    assert spent(restored) == {privacy_accountant.compose(ROUND, ROUND, 5)}  # four on the ledger that is gone, and two


def test_organisation_without_its_spent_file_is_asked_once_for_the_amount(
    tmp_path: Path, worker: AggregationWorker
) -> None:
    first = network(tmp_path, worker, rounds=2)
    first.run()
    (tmp_path / "Org1MSP" / "spent.json").unlink()
    restored = network(tmp_path, worker, "another")
    with restored.participant("Org1MSP") as me:
        with pytest.raises(
            SpentError, match=r"how much has Org1MSP spent.*The ledger says 0.00 of 3 for credit"
        ) as asked:
            me.run("another")
        assert "`fabric-fl participant privacy credit --spent 0.00`" in str(asked.value.remedy)
        (budget,) = me.spending.unknown()
        answered = me.spending.set_stated_epsilon(budget, 1.63)
        assert spent_of(answered) == "1.63"
        assert me.spending.unknown() == ()
    restored.run()


def test_budget_of_an_earlier_version_initialises_the_spent_file_from_the_ledger(tmp_path: Path) -> None:
    consortium = Consortium(tmp_path)
    ledger = consortium.ledgers["Org1MSP"]
    ledger.init_consortium()
    ledger.register("Org1MSP")
    ledger.declare_budget("credit", "3", "0.00001")
    ledger.recall_spent("credit", ROUND)
    file = SpentFile(tmp_path / "state" / "spent.json", tmp_path / "private")
    told: list[str] = []
    spending = Spending("Org1MSP", ledger, file, told.append)
    assert [budget.purpose for budget in spending.unknown()] == ["credit"]
    spending.restore_ledger()
    assert (file.read(), told) == ({"credit": ROUND}, [])
    assert file.path.stat().st_mode & 0o777 == 0o600


def test_unreadable_spent_file_raises_an_error_with_a_remedy(tmp_path: Path) -> None:
    file = SpentFile(tmp_path / "spent.json", tmp_path)
    for text in (
        "",
        "{}",
        "[]",
        json.dumps({"schema": 2, "spent": {}}),
        json.dumps({"schema": 1, "spent": {"a": [1]}}),
    ):
        file.path.write_text(text)
        with pytest.raises(SpentError, match="cannot be read") as refused:
            file.read()
        assert "Restore a copy of it" in str(refused.value.remedy)


def test_spent_file_never_lowers_an_amount(tmp_path: Path) -> None:
    file = SpentFile(tmp_path / "spent.json", tmp_path)
    file.keep({"credit": ROUND})
    file.keep({"credit": (0,) * 16, "sepsis": ROUND})
    assert file.read() == {"credit": ROUND, "sepsis": ROUND}


@pytest.mark.parametrize("epsilon", [0.5, 1.63, 7.4])
def test_stated_epsilon_is_shown_as_spent_and_cannot_lower_the_amount(epsilon: float) -> None:
    nothing = Budget("Org1MSP", "credit", "3", "0.00001", (0,) * 16)
    told = Budget("Org1MSP", "credit", "3", "0.00001", spent_at(nothing, epsilon))
    assert spent_of(told) == f"{epsilon:.2f}"
    assert spent_at(told, epsilon / 2) == told.spent
