"""Authorisation checks of devnet's CA, based on a caller's registrar roles, attributes and affiliation."""

from __future__ import annotations

from hlf.devnet.ca import attributes
from hlf.devnet.ca.errors import not_authorized
from hlf.devnet.ca.registry import RegisteredIdentity


def is_registrar(caller: RegisteredIdentity) -> bool:
    """Return whether the caller may register identities of at least one type with the CA."""
    return bool(caller.values.get(attributes.ROLES))


def require(caller: RegisteredIdentity, attribute: str) -> None:
    """Reject a CA request with status 403 unless the caller has this attribute, such as `hf.Revoker`, set to true."""
    if not attributes.is_true(caller.values, attribute):
        raise not_authorized(f"'{attribute}' of {caller.id!r} is not true")


def contains(caller: RegisteredIdentity, affiliation: str) -> bool:
    """Return whether a Fabric CA affiliation, such as `org1.lab`, is the caller's affiliation or is below it."""
    own = caller.affiliation
    return not own or affiliation == own or affiliation.startswith(own + ".")


def require_affiliation(caller: RegisteredIdentity, affiliation: str) -> None:
    """Reject a CA request with status 403 unless the affiliation is the caller's own or one of its descendants."""
    if not contains(caller, affiliation):
        raise not_authorized(f"{caller.id!r} has no authority over affiliation '{affiliation}'")


def may_act_on_type(caller: RegisteredIdentity, kind: str) -> bool:
    """Return whether the caller's registrar roles cover identities of this type, such as "client" or "peer"."""
    roles = {role.lower() for role in attributes.split(caller.values.get(attributes.ROLES, ""))}
    return "*" in roles or (kind or "client").lower() in roles


def require_manager_of(caller: RegisteredIdentity, identity: RegisteredIdentity) -> None:
    """Reject a CA request with status 403 unless the caller is a registrar for the identity's affiliation and type."""
    require_affiliation(caller, identity.affiliation)
    require_type(caller, identity.type)


def require_type(caller: RegisteredIdentity, kind: str) -> None:
    """Reject a CA request with status 403 unless the caller is a registrar for identities of this type."""
    if not may_act_on_type(caller, kind):
        raise not_authorized(f"{caller.id!r} is not a registrar of type '{kind}'")
