"""The disclosure log takes its times from the ledger's history."""

from __future__ import annotations

from devnet_tasks import three_organisations

from fabric_fl.reporting.disclosure_log import by_history
from fl_chaincode.governance.participants import MAX_PROFILE_REWRITES
from fl_chaincode.records import ChangedProfile


def test_the_last_change_of_a_profile_counts_wherever_it_is_stored():
    with three_organisations() as tasks:
        ledger = tasks.ledgers["Org1MSP"]
        for number in range(1, MAX_PROFILE_REWRITES + 3):
            changed = ledger.update_profile(description=f"change {number}")
            key = changed.key if number <= MAX_PROFILE_REWRITES else ChangedProfile.key_of(changed.msp_id)
            *_, registered = ledger.history(changed.key)
            assert by_history(ledger)([changed]) == (registered.timestamp_ms, next(ledger.history(key)).timestamp_ms)
