"""Attributes of registered identities: which ones a registrar may give, and which ones go into a certificate."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

ROLES = "hf.Registrar.Roles"
DELEGATE_ROLES = "hf.Registrar.DelegateRoles"
REGISTRAR_ATTRIBUTES = "hf.Registrar.Attributes"
REVOKER = "hf.Revoker"
GEN_CRL = "hf.GenCRL"
AFFILIATION_MANAGER = "hf.AffiliationMgr"
ENROLLMENT_ID = "hf.EnrollmentID"
TYPE = "hf.Type"
AFFILIATION = "hf.Affiliation"

_BOOLEANS = {REVOKER, GEN_CRL, AFFILIATION_MANAGER, "hf.IntermediateCA"}
_LISTS = {ROLES, DELEGATE_ROLES, REGISTRAR_ATTRIBUTES}
_FIXED = {ENROLLMENT_ID, TYPE, AFFILIATION}
_TRUE = {"1", "t", "T", "TRUE", "true", "True"}
_FALSE = {"0", "f", "F", "FALSE", "false", "False"}


@dataclass(frozen=True)
class Attribute:
    """A name and value that a Fabric CA stores for a registered identity.

    If `ecert` is true, the attribute goes into the identity's certificates, unless an enrolment lists those to use.
    """

    name: str
    value: str
    ecert: bool = False


class AttributeRefused(ValueError):  # noqa: N818 -- what happened
    """A registrar may not assign an attribute, or a required attribute is missing."""


def registrar_attributes() -> tuple[Attribute, ...]:
    """Return the attributes of a CA's first registrar, which grant every permission."""
    lists = [Attribute(name, "*") for name in sorted(_LISTS)]
    return (*lists, *(Attribute(name, "true") for name in sorted(_BOOLEANS)))


def standard_attributes(identity: str, kind: str, affiliation: str) -> tuple[Attribute, ...]:
    """Return the enrolment ID, type and affiliation attributes, which every registered identity has."""
    values = {ENROLLMENT_ID: identity, TYPE: kind, AFFILIATION: affiliation}
    return tuple(Attribute(name, value, ecert=True) for name, value in values.items())


def is_true(attributes: Mapping[str, str], name: str) -> bool:
    """Return whether the named Fabric CA attribute has a value that Go parses as true, such as "true" or "1"."""
    return attributes.get(name) in _TRUE


def split(values: str) -> list[str]:
    """Split a comma-separated attribute value into its non-empty items, without surrounding white space."""
    return [value.strip() for value in values.split(",") if value.strip()]


def merge(old: Iterable[Attribute], new: Iterable[Attribute]) -> tuple[Attribute, ...]:
    """Return an identity's CA attributes `old`, with the attributes in `new` added or replacing those of the same name.

    An attribute whose new value is empty is removed.
    """
    merged = {attribute.name: attribute for attribute in old}
    for attribute in new:
        if attribute.value:
            merged[attribute.name] = attribute
        else:
            merged.pop(attribute.name, None)
    return tuple(merged.values())


def for_certificate(
    attributes: Sequence[Attribute], requests: Sequence[tuple[str, bool]] | None
) -> dict[str, str] | None:
    """Select the attributes of an identity that go into its certificate: those requested, or else the defaults.

    Args:
        attributes: All attributes of the identity.
        requests: Pairs of attribute name and whether it is optional. None selects the attributes marked ``ecert``.

    Returns:
        The selected values by name. None, meaning that the certificate gets no attribute extension, if `requests` is
            None and no attribute is marked ``ecert``.

    Raises:
        AttributeRefused: A required attribute is missing.
    """
    if requests is None:
        chosen = {attribute.name: attribute.value for attribute in attributes if attribute.ecert}
        return chosen or None
    values = {attribute.name: attribute.value for attribute in attributes}
    missing = [name for name, optional in requests if name not in values and not optional]
    if missing:
        raise AttributeRefused(f"The following required attributes are missing: {missing}")
    return {name: values[name] for name, _ in requests if name in values}


def check_registration(
    requested: Sequence[Attribute], registrar: Mapping[str, str], existing: Mapping[str, str] | None = None
) -> None:
    """Check that a Fabric CA registrar may assign all the requested attributes to an identity.

    Args:
        requested: The attributes to assign.
        registrar: The registrar's own attributes.
        existing: The identity's current attributes. None for a new identity.

    Raises:
        AttributeRefused: The registrar may not assign one of the attributes.
    """
    allowed = split(registrar.get(REGISTRAR_ATTRIBUTES, ""))
    for attribute in requested:
        _check_attribute_allowed(attribute.name, allowed)
        if attribute.name in _FIXED:
            raise AttributeRefused(f"Cannot register fixed value attribute '{attribute.name}'")
        if attribute.name in _BOOLEANS | _LISTS:
            if attribute.name not in registrar:
                raise AttributeRefused(f"the registrar does not own '{attribute.name}'")
            _check_reserved_attribute(attribute, requested, registrar, existing or {})
        elif attribute.name.startswith("hf."):
            raise AttributeRefused(f"'{attribute.name}' uses the reserved prefix 'hf.'")


def _check_reserved_attribute(
    attribute: Attribute,
    requested: Sequence[Attribute],
    registrar: Mapping[str, str],
    existing: Mapping[str, str],
) -> None:
    """Check that a registrar grants no more than its own rights when it assigns a reserved `hf.` attribute."""
    name, value = attribute.name, attribute.value
    if name in _BOOLEANS:
        if not is_true(registrar, name):
            raise AttributeRefused(f"the registrar's own '{name}' is not true")
        if value and value not in _TRUE | _FALSE:
            raise AttributeRefused(f"'{value}' is not a boolean")
    elif name == REGISTRAR_ATTRIBUTES:
        given = {each.name for each in requested} | set(existing)
        for item in split(value):
            _check_attribute_allowed(item, split(registrar[name]))
            # A reserved attribute may be listed only if the identity has it, which also rules out `hf.*`.
            if item.startswith("hf.") and item not in given:
                raise AttributeRefused(f"'{name}' lists '{item}', which the identity does not have")
    elif value:
        _check_subset(value, registrar[name], f"the registrar's '{name}'")
        if name == DELEGATE_ROLES:
            roles = {each.name: each.value for each in requested}.get(ROLES) or existing.get(ROLES, "")
            _check_subset(value, roles, "the identity's roles")


def _check_attribute_allowed(name: str, allowed: Sequence[str]) -> None:
    """Raise `AttributeRefused` unless a CA registrar may assign the attribute with this name to identities.

    `allowed` lists the names that it may assign. An entry such as `fl.*` allows every name that starts with `fl.`.
    """
    for pattern in allowed:
        if name == pattern or (pattern.endswith("*") and name.startswith(pattern.rstrip("*"))):
            return
    raise AttributeRefused(f"'{name}' is not part of the registrar's attribute list {allowed}")


def _check_subset(values: str, allowed: str, description: str) -> None:
    """Raise `AttributeRefused` unless one comma-separated list is a subset of another, where `*` allows all."""
    known = {value.lower() for value in split(allowed)}
    if "*" not in known and not {value.lower() for value in split(values)} <= known:
        raise AttributeRefused(f"'{values}' is not a subset of {description}")
