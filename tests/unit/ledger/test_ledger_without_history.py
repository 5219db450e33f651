"""A peer that joined from a snapshot, or whose history database is off, has records but not their history."""

import pytest
from organisations import TASK

from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.reporting.nextstep import idle_seconds
from hlf.gateway.errors import ErrorDetail, EvaluateError

ANSWERS = {
    "snapshot": "chaincode response 400, FL-RECORD-UNKNOWN: there never was a record",
    "enableHistoryDatabase": "chaincode response 500, history database is not enabled",
}


class WithoutHistory:
    def __init__(self, contract, answer):
        self._contract, self._answer = contract, answer

    def evaluate(self, name, *args):
        if name == "records:History":
            raise EvaluateError("UNKNOWN", details=(ErrorDetail("peer0", "Org1MSP", self._answer),))
        return self._contract.evaluate(name, *args)


@pytest.mark.parametrize("cause", ANSWERS)
def test_missing_history_is_named_as_the_cause_and_times_are_unknown(consortium, cause):
    consortium.create_task()
    whole = consortium.ledgers["Org1MSP"]
    ledger = FLLedger(WithoutHistory(whole._contract, ANSWERS[cause]))

    with pytest.raises(LedgerRefused) as caught:
        ledger.created_ms(TASK)

    assert caught.value.code == "FL-LEDGER-HISTORY"
    assert cause in f"{caught.value.message} {caught.value.remedy}"
    assert ledger.last_written_ms(f"task/{TASK}") is None
    assert idle_seconds(ledger, TASK) is None
    assert idle_seconds(whole, TASK) is not None


def test_a_record_that_never_existed_is_not_blamed_on_a_snapshot(consortium):
    with pytest.raises(LedgerRefused, match="FL-RECORD-UNKNOWN"):
        consortium.ledgers["Org1MSP"].last_written_ms("task/none")
