"""A command that fails in the client of Fabric says which of our commands help."""

import pytest

from fabric_fl.cli.support.lazy import handle_errors
from fabric_fl.cli.support.remedies import _COMMANDS
from hlf.ca import CAUnavailable
from hlf.gateway import CommitError, EndorseError, EvaluateError, GatewayError
from hlf.profilefile import ProfileError

EXPIRED = "client identity expired"


@pytest.mark.parametrize(
    ("error", "command"),
    [
        (GatewayError("no answer"), "fabric-fl doctor"),
        (EndorseError("no answer"), "fabric-fl doctor"),
        (EvaluateError("no answer"), "fabric-fl doctor"),
        (GatewayError("certificate has expired"), "fabric-fl network renew"),
        (GatewayError(EXPIRED), "fabric-fl enroll ENROLLMENT_ID"),
        (CAUnavailable("its certificate ended"), "fabric-fl network renew"),
        (ProfileError("connection.json: no peers"), "fabric-fl network up"),
    ],
)
def test_a_commands_error_names_the_command_that_helps(error, command, capsys):
    with pytest.raises(SystemExit), handle_errors():
        raise error

    sentence, remedy = capsys.readouterr().err.splitlines()
    assert sentence == f"error {error}"
    assert remedy.startswith(error.remedy)
    assert f"`{command}`" in remedy.removeprefix(error.remedy)


def test_remedy_table_uses_real_error_codes():
    assert CommitError.code in _COMMANDS
    assert GatewayError(EXPIRED).code == "FL-IDENTITY-EXPIRED"
