"""The reference model's privacy budgets."""

from __future__ import annotations

from fractions import Fraction
from math import ceil
from typing import TYPE_CHECKING, Any

from member_model import require

if TYPE_CHECKING:
    from ledger_model import Model

DELTA = "0.00001"
ORDERS = (2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 26, 34, 48, 72, 128, 256)
"""At which a budget keeps what is spent."""
LIMITS = {"3": (8, 1_785_890_832), "1": (20, 603_019_968)}
"""By epsilon, with this delta: the order at which a budget is judged, and how much it covers there."""


def cost(spec: dict[str, Any], order: int) -> int:
    """What one step over all records costs."""
    return ceil(10**9 * order / (2 * Fraction(spec["privacy"]["noise"]) ** 2))


class Budgets:
    """Budgets by organisation and purpose, each with the noise that was paid for."""

    def __init__(self) -> None:
        self.epsilons: dict[tuple[str, str], str] = {}
        self.charged: dict[tuple[str, str], list[dict[str, Any]]] = {}  # the task of each charge
        self.recalled: dict[tuple[str, str], dict[int, int]] = {}  # what a restored ledger was told, by order
        self.paid: dict[tuple[str, str], tuple[int, int | None]] = {}  # by task and organisation: model, run paid again

    def privacy_declare(self: Model, who: str, claim: dict[str, str]) -> None:
        require(self.active(who) and claim["epsilon"] in LIMITS and claim["delta"] == DELTA)
        key = who, claim["purpose"]
        self.wrote = self.epsilons.get(key) != claim["epsilon"]
        self.epsilons[key] = claim["epsilon"]
        self.charged.setdefault(key, [])

    def privacy_recall(self: Model, who: str, claim: dict[str, Any]) -> None:
        key = who, claim["purpose"]
        require(self.active(who) and key in self.epsilons)
        told = dict(zip(ORDERS, claim["spent"], strict=True))
        more = {order: max(0, told[order] - self.spent_at(key, order)) for order in ORDERS}
        self.wrote = any(more.values())
        before = self.recalled.setdefault(key, dict.fromkeys(ORDERS, 0))
        self.recalled[key] = {order: before[order] + more[order] for order in ORDERS}

    def spent_at(self, key: tuple[str, str], order: int) -> int:
        """What is spent of a budget at an order."""
        told = self.recalled.get(key, {}).get(order, 0)
        return told + sum(cost(task, order) for task in self.charged[key])

    def privacy_payagain(self: Model, who: str, name: str, number: int) -> None:
        require(self.active(who))
        task, round_ = self.find(name, number)
        require(round_["status"] != "waiting" and task["spec"].get("privacy"))
        j, again = self.paid.get((name, who), (0, None))
        require(j == round_["j"])
        if again is None or again < number:
            self.pay(who, task["spec"])
            self.paid[name, who] = j, number

    def covers(self, who: str, spec: dict[str, Any], times: int = 1) -> bool:
        """Whether a budget pays for so many more updates of a task."""
        key = who, spec["purpose"]
        if key not in self.epsilons:
            return False
        order, limit = LIMITS[self.epsilons[key]]
        return self.spent_at(key, order) + times * cost(spec, order) <= limit

    def pays(self, who: str, spec: dict[str, Any], j: int) -> bool:
        """Whether an organisation can send an update for a model, or has paid for one."""
        return not spec.get("privacy") or self.paid.get((spec["id"], who), (0,))[0] >= j or self.covers(who, spec)

    def pay(self: Model, who: str, spec: dict[str, Any]) -> None:
        require(self.covers(who, spec))
        self.charged[who, spec["purpose"]].append(spec)
        self.wrote = True

    def charge(self: Model, who: str, spec: dict[str, Any], j: int) -> None:
        """Pay for the first update for a model."""
        if spec.get("privacy") and self.paid.get((spec["id"], who), (0,))[0] < j:
            self.pay(who, spec)
            self.paid[spec["id"], who] = j, None
