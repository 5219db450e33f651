"""The names that hlf.gateway exports, and the codes and remedies of its errors."""

import hlf.gateway
from hlf.errors import FabricError
from hlf.gateway import errors

STEPS = [
    errors.EvaluateError,
    errors.EndorseError,
    errors.SubmitError,
    errors.CommitStatusError,
    errors.CommitError,
    errors.EventsError,
]


def test_exported_names_are_sorted_and_exist():
    names = hlf.gateway.__all__
    assert sorted(names) == names
    assert {"Gateway", "Network", "Contract", "Proposal", "Transaction", "SubmittedTransaction", "Commit", "Status"} < {
        *names
    }
    assert all(hasattr(hlf.gateway, name) for name in names)


def test_each_step_has_an_error_with_a_code_and_a_remedy_of_its_own():
    for error in (*STEPS, errors.NotSignedError):
        assert issubclass(error, FabricError)
        assert error.remedy != FabricError.remedy
    assert all(issubclass(error, errors.GatewayError) for error in STEPS)
    codes = [error.code for error in (*STEPS, errors.NotSignedError, errors.GatewayError)]
    assert len(set(codes)) == len(codes)
