"""Find the organisations that a task names, but that the members' stores reject."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from fabric_fl._command_text import command_line
from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import named
from fabric_fl.ledger.older_contracts import SkippedIfTooOld, Unknown
from fabric_fl.ledger.waiting import available_participants


def non_member_problems(ledger: FLLedger, task: str, organisations: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield a problem and its remedy for each of a task's organisations that is active, but no member."""
    if not _has_served_store(ledger):
        return
    outside = set(organisations) - ledger.members()
    for each in available_participants(ledger) if outside else ():
        if each.msp_id in outside:
            name = named(each.msp_id, {each.msp_id: each.name})
            yield (
                f"{task} names {name}, which is no member, so only stores that have it in `readers` give it the models",
                f"A majority runs `{command_line('consortium', 'vote', 'add', each.msp_id)}`, or each member adds "
                f"{each.msp_id} to `readers` in participant.json. Otherwise, create the task without it.",
            )


def _has_served_store(ledger: FLLedger) -> bool:
    """Return whether any store checks its readers by the ledger, which a folder or a bucket does not."""
    with SkippedIfTooOld(Unknown.FUNCTION):
        return any(each.url.startswith("https://") for each in ledger.store_addresses())
    return False
