"""`TaskProblem`: something that has gone wrong in a task, whom it concerns, and what to do next."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Literal, get_args

from fabric_fl.ledger.display_names import joined, named

LedgerKind = Literal[
    "left-out",
    "guard-shortened",
    "overlong",
    "many-examples",
    "column-order",
    "harmful",
    "misfit",
    "data-differ",
    "diverges",
    "worse-than-best",
    "median-of-two",
    "scores-missing",
]
Kind = LedgerKind | Literal["replaced-weights", "frozen-statistics", "shortened", "lost-state", "undelivered"]
KINDS: tuple[LedgerKind, ...] = get_args(LedgerKind)
"""The kinds that the ledger shows."""


@dataclass(frozen=True)
class TaskProblem:
    """Something that has gone wrong in a task. It prints as what was measured, followed by the next step.

    Attributes:
        kind: `left-out`, `guard-shortened`, `overlong`, `many-examples`, `column-order`, `harmful`, `misfit`,
            `data-differ`, `diverges`, `worse-than-best`, `median-of-two` or `scores-missing`. An organisation's own
            `Result` may also have `shortened`, `replaced-weights`, `frozen-statistics`, `lost-state` or `undelivered`.
        members: The organisations concerned: their names in a `Result`, and otherwise their MSP IDs. Empty if the
            ledger does not show who has caused the problem.
        finding: Sentences that say what was measured.
        advice: Sentences that say what the usual causes are, and what to do.
        command: The command line for the next step; "" if there is none.
        occasion: What distinguishes this problem from others of its kind about the same members.
        is_current: False if the problem has ended, as when a member that was left out has returned.
        next_step: The text that introduces the command, such as "To go back to the best model".
    """

    kind: Kind
    members: tuple[str, ...]
    finding: str
    advice: str = ""
    command: str = ""
    occasion: str = ""
    is_current: bool = True
    next_step: str = ""

    @property
    def key(self) -> tuple[str, ...]:
        """A value that stays the same while the problem lasts, although its figures change."""
        return (self.kind, self.occasion, *self.members)

    @property
    def text(self) -> str:
        """The finding and the advice, without the command."""
        return joined(" ", filter(None, (self.finding, self.advice)))

    def with_advice(self, advice: str) -> TaskProblem:
        """Return the problem with further sentences of advice."""
        return replace(self, advice=joined(" ", filter(None, (self.advice, advice))))

    def with_command(self, next_step: str, command: str) -> TaskProblem:
        """Return the problem with a command for the next step."""
        return replace(self, next_step=next_step, command=command)

    def without_command(self) -> TaskProblem:
        """Return the problem without its command, for a user who has already been given it."""
        return self.with_command("", "")

    def with_names(self, names: Mapping[str, str], *, ids: bool = True) -> TaskProblem:
        """Return the problem with organisations' names in its sentences, each followed by its MSP ID if `ids`."""
        finding, advice, next_step = (
            named(text, names, ids=ids) for text in (self.finding, self.advice, self.next_step)
        )
        return replace(self, finding=finding, advice=advice, next_step=next_step)

    def to_json(self) -> dict[str, Any]:
        """Return the problem as commands and the web interface's API write it."""
        return {
            "kind": self.kind,
            "members": list(self.members),
            "finding": str(self.finding),
            "advice": str(self.advice),
            "next_step": str(self.next_step),
            "command": self.command,
            "is_current": self.is_current,
        }

    def __str__(self) -> str:
        return f"{self.text} {self.next_step}: `{self.command}`" if self.command else f"{self.text}"
