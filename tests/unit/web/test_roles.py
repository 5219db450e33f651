"""`for_role`: endpoints that need a role."""

import asyncio

import pytest
from starlette.requests import Request
from starlette.responses import PlainTextResponse

from fabric_fl.web.auth.roles import RoleMissing, for_role
from fabric_fl.web.auth.sessions import Person


def asked(may):
    """Return a request of somebody with these roles; of nobody who is logged in where there are none."""
    who = Person("Org1MSP", "Anna", (), frozenset(may)) if may else None
    scope = {"type": "http", "method": "GET", "scheme": "http", "path": "/", "query_string": b"", "state": {}}
    return Request(scope | {"headers": [(b"host", b"localhost:8686")], "state": {"person": who}})


def waits(_):
    return PlainTextResponse("done")


async def runs(_):
    return PlainTextResponse("done")


@pytest.mark.parametrize("endpoint", [waits, runs])
def test_user_with_the_role_reaches_the_endpoint(endpoint):
    answer = asyncio.run(for_role("approver", endpoint)(asked({"reader", "approver"})))
    assert answer.body == b"done"

    either = for_role(("data manager", "approver"), endpoint)
    assert asyncio.run(either(asked({"reader", "approver"}))).body == b"done"


def test_missing_role_error_names_the_role():
    with pytest.raises(RoleMissing, match="the role approver, which Anna does not have") as refused:
        asyncio.run(for_role("approver", runs)(asked({"reader", "asker"})))
    assert refused.value.code == "FL-PAGE-ROLE"


def test_anonymous_user_can_only_read():
    assert asyncio.run(for_role("reader", runs)(asked(()))).body == b"done"
    with pytest.raises(RoleMissing, match="you are not logged in") as refused:
        asyncio.run(for_role("data manager", runs)(asked(())))
    assert "Log in with your passkey" in refused.value.remedy
    assert "fabric-fl login http://localhost:8686" in refused.value.remedy


def test_for_role_rejects_an_unknown_role():
    with pytest.raises(ValueError, match="not a role"):
        for_role("manager", runs)
