"""What a task says of the rule that everybody learns from logs: its actions, and how far it looks ahead."""

from __future__ import annotations

from dataclasses import dataclass
from fractions import Fraction
from typing import Any

from fabric_fl.data.schema import Schema, YesNo
from fabric_fl.data.words import heading
from hlf.osutil.strictyaml import Field

_NAME = r"[^\x00-\x1f\x7f]{1,200}"
_DECIMAL = r"[0-9]{1,9}(\.[0-9]{1,9})?"


@dataclass(frozen=True)
class Policy:
    """A rule that chooses one of some actions.

    Attributes:
        actions: What people call them; logs number them in this order, from 0.
        discount: What a reward of the next step counts now, as decimal text below 1.
        scale: By what rewards are divided before a network learns them, as decimal text.
        state: What people call the numbers that describe a situation; nothing where the model names files.
    """

    actions: tuple[str, ...]
    discount: str = "0.9"
    scale: str = "1"
    state: tuple[str, ...] = ()

    @property
    def schema(self) -> Schema:
        """Return the columns in which organisations count how often they took each action."""
        return Schema(tuple(YesNo(action) for action in self.actions), self.actions[-1])

    def to_json(self) -> dict[str, Any]:
        """Return its fields as a task file has them."""
        fields: dict[str, Any] = {"actions": list(self.actions), "discount": self.discount, "scale": self.scale}
        return fields | ({"state": list(self.state)} if self.state else {})


def policy_of(place: Field) -> Policy:
    """Read what stands at this place of a document.

    Raises:
        Exception: As reading a field raises it; it names the field.
    """
    fields = place.mapping(("actions",), ("discount", "scale", "state"))
    actions = _names(fields["actions"], 2)
    discount, scale = (
        fields[name].word(_DECIMAL, "a number such as 0.9") if name in fields else default
        for name, default in (("discount", Policy.discount), ("scale", Policy.scale))
    )
    if Fraction(discount) >= 1:
        raise fields["discount"].error(
            f"expected less than 1, found {discount}: the sum of all rewards would be infinite"
        )
    if not Fraction(scale):
        raise fields["scale"].error("expected more than 0")
    return Policy(actions, discount, scale, _names(fields["state"], 1) if "state" in fields else ())


def _names(place: Field, minimum: int) -> tuple[str, ...]:
    names: dict[str, str] = {}
    for field in place.sequence(minimum):
        name = field.word(_NAME, "a name")
        if not heading(name):
            raise field.error("a name needs letters or digits")
        if heading(name) in names:
            raise field.error(f"{names[heading(name)]!r} and {name!r} are the same name")
        names[heading(name)] = name
    return tuple(names.values())
