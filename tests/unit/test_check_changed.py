"""`make check-changed` runs the tests that a change can break, and leaves out most others."""

from pathlib import Path

import pytest
from changed import ROOT, belonging


@pytest.mark.parametrize(
    ("changed", "belong", "do_not"),
    [
        ("fabric_fl/audit/leave_out.py", {"test_audit_leave_out"}, {"test_contract_access", "test_codec"}),
        ("fabric_fl/cli/task.py", {"test_cli_task"}, {"test_contract_access", "test_devnet_orderer"}),
        ("fabric_fl/learning/numpy_trainer.py", {"test_numpy_trainer"}, {"test_contract_access"}),
        ("hlf/devnet/orderer.py", {"test_devnet_orderer"}, {"test_contract_access", "test_audit_leave_out"}),
        ("tests/contract/contract_scenario.py", {"test_contract_access"}, {"test_devnet_orderer"}),
        ("fabric_fl/web/templates/pay.html", {"test_task_pages"}, {"test_contract_access"}),
    ],
)
def test_a_change_is_followed_to_the_tests_that_use_it(changed: str, belong: set[str], do_not: set[str]) -> None:
    assert (ROOT / changed).exists()

    names = {test.stem for test in belonging({ROOT / changed})}

    assert names >= belong
    assert not names & do_not


def test_only_repository_wide_tests_run_if_nothing_has_changed() -> None:
    assert {test.stem for test in belonging(set[Path]())} >= {"test_layers", "test_layout"}
    assert len(belonging(set[Path]())) < 30
