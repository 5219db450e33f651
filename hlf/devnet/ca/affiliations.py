"""Fabric CA's affiliation endpoints. Affiliations form a dotted tree of departments to which identities belong."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from hlf.devnet.ca import attributes, permissions
from hlf.devnet.ca.certificates import revoke_certificates
from hlf.devnet.ca.errors import (
    ADD_AFFILIATION,
    GETTING_AFFILIATION,
    MODIFY_AFFILIATION,
    NOT_FOUND,
    RequestRefused,
    not_authorized,
)
from hlf.devnet.ca.fabricca import FabricCA
from hlf.devnet.ca.identities import describe
from hlf.devnet.ca.registry import RegisteredIdentity
from hlf.devnet.ca.request import Request

_AFFILIATION_CHANGED = 3  # the reason code for revoking a certificate (RFC 5280)


def list_affiliations(ca: FabricCA, request: Request) -> dict[str, Any]:
    """Handle `GET /affiliations`: return the tree of the caller's CA affiliation and its descendants."""
    caller = _authenticate_manager(ca, request)
    return _affiliation_tree_response(ca, ca.registry.affiliations(caller.affiliation), caller.affiliation)


def get_affiliation(ca: FabricCA, request: Request) -> dict[str, Any]:
    """Handle `GET /affiliations/{name}`: return the tree of that CA affiliation and its descendants."""
    _require_existing_affiliation(ca, request, _authenticate_manager(ca, request))
    return _affiliation_tree_response(ca, ca.registry.affiliations(request.name), request.name)


def add_affiliation(ca: FabricCA, request: Request) -> dict[str, Any]:
    """Handle `POST /affiliations`: add an affiliation, a dotted department name such as `org1.lab`, to the CA.

    Its parent must exist, unless the URL's `force` parameter is true, which also adds any missing ancestors.
    """
    caller = _authenticate_manager(ca, request)
    request.require_body()
    name = _require_valid_affiliation_name(request.text("name"), ADD_AFFILIATION)
    if ca.registry.has_affiliation(name):
        raise RequestRefused(409, ADD_AFFILIATION, "Affiliation already exists")
    permissions.require_affiliation(caller, name)
    parts = name.split(".")
    above = [".".join(parts[:size]) for size in range(1, len(parts))]
    if above and not request.flag("force") and not ca.registry.has_affiliation(above[-1]):
        message = "Parent affiliation does not exist, 'force' option required on request to add affiliation"
        raise RequestRefused(400, ADD_AFFILIATION, message)
    ca.registry.add_affiliations([*above, name])
    return {"name": name, "caname": ca.name}


def modify_affiliation(ca: FabricCA, request: Request) -> dict[str, Any]:
    """Handle `PUT /affiliations/{name}`: rename a CA affiliation (a department) and its descendants, and return them.

    If any of them has identities, the URL's `force` parameter must be true, and the identities move to the new names.
    """
    caller = _authenticate_manager(ca, request)
    request.require_body()
    new = _require_valid_affiliation_name(request.text("name"), MODIFY_AFFILIATION)
    permissions.require_affiliation(caller, new)
    with ca.registry.transaction():
        old = _require_existing_affiliation(ca, request, caller)
        if ca.registry.has_affiliation(new):
            raise RequestRefused(400, MODIFY_AFFILIATION, f"Affiliation '{new}' already exists")
        names, identities = ca.registry.affiliations(old), ca.registry.identities_below(old)
        if identities:
            _require_registrar(caller)
            if not request.flag("force"):
                listed = ",".join(identity.id for identity in identities)
                message = (
                    f"The request to modify affiliation '{old}' has the following identities associated: {listed}. "
                    "Need to use 'force' to remove identities and affiliation"
                )
                raise RequestRefused(400, MODIFY_AFFILIATION, message)
        renamed = {name: new + name[len(old) :] for name in names}
        ca.registry.remove_affiliations(names)
        ca.registry.add_affiliations(renamed.values())
        moved = [_with_affiliation(identity, new + identity.affiliation[len(old) :]) for identity in identities]
        for identity in moved:
            ca.registry.put_identity(identity)
    return _affiliation_tree_response(ca, sorted(renamed.values()), new, moved)


def remove_affiliation(ca: FabricCA, request: Request) -> dict[str, Any]:
    """Handle `DELETE /affiliations/{name}`: remove a CA affiliation (a department), and return what was removed.

    If it has descendants or identities, the URL's `force` parameter must be true. They are then removed too, and the
    identities' certificates are revoked.
    """
    caller = _authenticate_manager(ca, request)
    if caller.affiliation == request.name:
        raise not_authorized("the caller belongs to the affiliation")
    revoked = []
    with ca.registry.transaction():
        name = _require_existing_affiliation(ca, request, caller)
        names, identities = ca.registry.affiliations(name), ca.registry.identities_below(name)
        if identities:
            _require_registrar(caller)
        if (identities or len(names) > 1) and not request.flag("force"):
            raise not_authorized(f"affiliation '{name}' has identities or affiliations below it, and no 'force'")
        for identity in identities:
            ca.registry.remove_identity(identity.id)
            revoked += revoke_certificates(ca, identity.id, _AFFILIATION_CHANGED)
        ca.registry.remove_affiliations(names)
    if revoked:
        ca.announce_revocations()
    return _affiliation_tree_response(ca, names, name, identities)


def _authenticate_manager(ca: FabricCA, request: Request) -> RegisteredIdentity:
    caller = ca.authenticate_token(request).identity
    ca.check_name(request)
    permissions.require(caller, attributes.AFFILIATION_MANAGER)
    return caller


def _require_existing_affiliation(ca: FabricCA, request: Request, caller: RegisteredIdentity) -> str:
    permissions.require_affiliation(caller, request.name)
    if not ca.registry.has_affiliation(request.name):
        raise RequestRefused(404, NOT_FOUND, f"Failed to get affiliation: no affiliation '{request.name}'")
    return request.name


def _require_registrar(caller: RegisteredIdentity) -> None:
    """Reject a caller that is not a CA registrar, as needed to change an affiliation that has identities."""
    if not permissions.is_registrar(caller):
        raise not_authorized("the affiliation has identities, but the caller is not a registrar")


def _require_valid_affiliation_name(name: str, code: int) -> str:
    """Return a CA affiliation's dotted name, such as `org1.lab`, or reject a malformed one with status 400.

    No part of the name may be empty, or start or end with white space. `code` is the response's Fabric CA error code.
    """
    if not name or any(not part or part != part.strip() for part in name.split(".")):
        raise RequestRefused(400, code, f"'{name}' is not an affiliation")
    return name


def _with_affiliation(identity: RegisteredIdentity, affiliation: str) -> RegisteredIdentity:
    """Return a copy of a registered identity with a new affiliation, also in its `hf.Affiliation` attribute."""
    fixed = attributes.Attribute(attributes.AFFILIATION, affiliation, ecert=True)
    return replace(identity, affiliation=affiliation, attributes=attributes.merge(identity.attributes, [fixed]))


def _affiliation_tree_response(
    ca: FabricCA, names: Sequence[str], root: str, identities: Sequence[RegisteredIdentity] = ()
) -> dict[str, Any]:
    if not names:
        raise RequestRefused(404, GETTING_AFFILIATION, "No affiliations are configured on the CA")
    return {**_affiliation_node_json(root, names, identities), "caname": ca.name}


def _affiliation_node_json(name: str, names: Sequence[str], identities: Sequence[RegisteredIdentity]) -> dict[str, Any]:
    prefix = f"{name}." if name else ""
    children = [each for each in names if each.startswith(prefix) and each and "." not in each[len(prefix) :]]
    node: dict[str, Any] = {"name": name}
    if children:
        node["affiliations"] = [_affiliation_node_json(child, names, identities) for child in children]
    members = [describe(identity) for identity in identities if identity.affiliation == name]
    if members:
        node["identities"] = members
    return node
