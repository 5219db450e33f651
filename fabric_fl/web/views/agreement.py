"""Build the sections of a task's page that show its organisations, their agreed plan and their contact details."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from fabric_fl.analyses.text.plan_text import plan_clauses
from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.model_quality import terms_of
from fl_chaincode.records import Task

_EMAIL = re.compile(r"[\w.+-]+@[\w-]+(?:\.[\w-]+)+")


@dataclass(frozen=True)
class Agreement:
    """What the organisations of a task agreed to.

    Attributes:
        trainers: The organisations that contribute data.
        plan: The task's plan, in sentences; empty if the task has none.
        specification: The task, as the ledger has it.
    """

    trainers: tuple[str, ...]
    plan: tuple[str, ...]
    specification: dict[str, Any]


@dataclass(frozen=True)
class Contact:
    """Whom to call in an organisation.

    Attributes:
        msp_id: The organisation.
        text: The contact details that the organisation has published; "" if there are none.
        email: The first e-mail address in that text; "" if there is none.
    """

    msp_id: str
    text: str
    email: str


def agreement_of(task: Task) -> Agreement:
    """Return a task's trainers, its plan in sentences, and its specification, for display on its page."""
    terms = terms_of(task.data)
    return Agreement(task.trainers, () if terms is None or terms.plan is None else plan_clauses(task), task.to_json())


def contacts(ledger: FLLedger, msp_ids: Iterable[str]) -> tuple[Contact, ...]:
    """Return the contact details that each of these organisations has published on the ledger."""
    published = {participant.msp_id: participant.contact for participant in ledger.participants()}
    texts = {msp_id: published.get(msp_id) or "" for msp_id in msp_ids}
    return tuple(Contact(msp_id, text, next(iter(_EMAIL.findall(text)), "")) for msp_id, text in texts.items())
