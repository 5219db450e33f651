"""The settings of an offline reinforcement-learning task: the policy's actions, discount, reward scale and caution."""

from __future__ import annotations

from dataclasses import dataclass
from fractions import Fraction
from typing import Any

from fabric_fl.data.schema import Schema, YesNo
from fabric_fl.data.words import heading
from hlf.osutil.strictyaml import Field

USUAL_CAUTION = "0.05"
_NAME = r"[^\x00-\x1f\x7f]{1,200}"
_DECIMAL = r"[0-9]{1,9}(\.[0-9]{1,9})?"


@dataclass(frozen=True)
class Policy:
    """The specification of a policy, which chooses one of several actions in each state.

    Attributes:
        actions: The actions' names. Logs number them in this order, from 0.
        discount: The discount factor for the next step's reward, as decimal text below 1.
        scale: The divisor of rewards during training, as decimal text.
        state: The names of the numbers that describe a state; empty if the model is given as files.
        caution: The weight of the penalty on actions that the logs do not take in a state, as decimal text up to 1.
    """

    actions: tuple[str, ...]
    discount: str = "0.9"
    scale: str = "1"
    state: tuple[str, ...] = ()
    caution: str = "0"

    @property
    def schema(self) -> Schema:
        """Return a schema with one yes-no column per action, used to count how often each action was taken."""
        return Schema(tuple(YesNo(action) for action in self.actions), self.actions[-1])

    def to_json(self) -> dict[str, Any]:
        """Return the policy's fields as a task file has them."""
        fields: dict[str, Any] = {"actions": list(self.actions), "discount": self.discount, "scale": self.scale}
        if Fraction(self.caution):
            fields["caution"] = self.caution
        return fields | ({"state": list(self.state)} if self.state else {})


def policy_of(place: Field) -> Policy:
    """Parse a reinforcement learning task's `policy` field: actions, discount, reward scale, state and caution.

    Raises:
        Exception: The field is invalid. The error has the class with which the YAML or JSON document was loaded.
    """
    fields = place.mapping(("actions",), ("discount", "scale", "state", "caution"))
    actions = _parse_distinct_names(fields["actions"], 2)
    discount, scale = (
        fields[name].decimal(_DECIMAL, "a number such as 0.9") if name in fields else default
        for name, default in (("discount", Policy.discount), ("scale", Policy.scale))
    )
    if Fraction(discount) >= 1:
        raise fields["discount"].error(
            f"expected less than 1, found {discount}: the sum of all rewards would be infinite"
        )
    if not Fraction(scale):
        raise fields["scale"].error("expected more than 0")
    caution = Policy.caution
    if "caution" in fields:
        caution = fields["caution"].decimal(_DECIMAL, f"a number such as {USUAL_CAUTION}")
    if Fraction(caution) > 1:
        raise fields["caution"].error(f"expected at most 1, found {caution}: {USUAL_CAUTION} is usual")
    state = _parse_distinct_names(fields["state"], 1) if "state" in fields else ()
    return Policy(actions, discount, scale, state, caution)


def _parse_distinct_names(place: Field, minimum: int) -> tuple[str, ...]:
    names: dict[str, str] = {}
    for field in place.sequence(minimum):
        name = field.word(_NAME, "a name")
        if not heading(name):
            raise field.error("a name needs letters or digits")
        if heading(name) in names:
            raise field.error(f"{names[heading(name)]!r} and {name!r} are the same name")
        names[heading(name)] = name
    return tuple(names.values())
