"""The reference model's membership: registration, motions and data declarations."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ledger_model import Model

ACTIVE, SUSPENDED, WITHDRAWN = "active", "suspended", "withdrawn"


class RefusedError(Exception):
    """The ledger must refuse this call."""


def require(condition: bool) -> None:
    if not condition:
        raise RefusedError


class Members:
    """Organisations, their consortium, and what they have declared."""

    def __init__(self, founders: tuple[str, ...]) -> None:
        self.founders = founders
        self.members: set[str] = set()
        self.status: dict[str, tuple[str, str | None]] = {}  # and who suspended it
        self.profiles: dict[str, dict[str, str]] = {}
        self.only_dismissed: set[str] = set()
        self.has_voted_to_close = False
        self.outsiders: set[str] = set()  # suspended only because the consortium is closed
        self.returns: Counter[str] = Counter()  # how often each has ended its own suspension
        self.stores: dict[str, list[str]] = {}  # the present address last
        self.motions: dict[str, dict[str, Any]] = {}
        self.declared: dict[tuple[str, str], list[dict[str, Any]]] = {}  # by organisation and purpose, the oldest first

    def active(self, who: str) -> bool:
        return self.status.get(who, ("",))[0] == ACTIVE

    def owner(self, who: str) -> bool:
        return who in self.status and self.status[who][1] != "organisation" and not self.frozen(who)

    def frozen(self, who: str) -> bool:
        return self.status[who][1] == "consortium" and who not in self.only_dismissed | self.outsiders

    def living(self, who: str) -> bool:
        return who in self.status and self.status[who][0] != WITHDRAWN

    def majority(self, voters: set[str]) -> bool:
        return 2 * len(voters & self.members) > len(self.members)

    def set_status(self: Model, who: str, status: str, by: str | None = None) -> None:
        self.wrote |= self.status[who] != (status, by)
        self.status[who] = (status, by)

    def set_profile(self: Model, who: str, profile: dict[str, str]) -> None:
        self.wrote = self.profiles.get(who) != profile
        self.profiles[who] = profile

    # Participants

    def participants_register(self, who: str, profile: dict[str, str]) -> None:
        kept = {"contact": self.profiles.get(who, {}).get("contact", "")}
        self.set_profile(who, {"description": "", **kept} | profile)
        if who not in self.status:
            self.status[who] = (ACTIVE, None)
            if who not in self.members:
                self.shut_out(who)

    def shut_out(self, who: str) -> None:
        if self.living(who) and self.status[who][1] != "consortium":
            self.set_status(who, SUSPENDED, "consortium")
            self.outsiders.add(who)

    def participants_update(self, who: str, change: dict[str, str]) -> None:
        require(self.living(who))
        self.set_profile(who, self.profiles[who] | change)

    def stores_publish(self: Model, who: str, address: dict[str, str]) -> None:
        known = self.stores.setdefault(who, [])
        self.wrote = known[-1:] != [address["url"]]
        self.stores[who] = [*(url for url in known if url != address["url"]), address["url"]]

    def participants_suspend(self, who: str) -> None:
        require(self.living(who))
        if self.active(who):
            self.set_status(who, SUSPENDED, "organisation")

    def participants_reinstate(self, who: str) -> None:
        require(self.living(who) and self.status[who][1] != "consortium")
        require(self.active(who) or self.returns[who] < 20)
        self.returns[who] += not self.active(who)
        self.set_status(who, ACTIVE)

    def participants_withdraw(self, who: str) -> None:
        require(who in self.status)
        self.set_status(who, WITHDRAWN, "consortium" if self.frozen(who) else None)
        self.outsiders.discard(who)

    # The consortium

    def consortium_init(self: Model, who: str) -> None:
        require(who in self.founders)
        if not self.members:
            self.members = set(self.founders)
            self.wrote = True

    def consortium_vote(self: Model, who: str, order: dict[str, str]) -> None:
        kind, subject = order["kind"], order["subject"]
        new = {"what": (kind, subject), "votes": set(), "carried": False, "against": set(), "signatures": {}}
        motion = self.motions.get(order["request_id"], new)
        require(motion["what"] == (kind, subject))
        withdrawn = {each for each in self.status if not self.living(each)}
        if who not in withdrawn:
            require(self.active(who) and who in self.members)
        elif not (kind in ("admit", "dismiss") and motion["carried"]):
            own, successor = kind in ("remove", "dismiss") and subject == who, kind in ("add", "admit")
            require(who in self.members and (own or (successor and len(self.members) == 2)))
        leaving = withdrawn if kind == "remove" and subject in withdrawn else set()
        signatures = motion["signatures"] | ({who: order["signature"]} if "signature" in order else {})
        if motion["carried"] or (who in motion["votes"] and not leaving and not self.majority(motion["votes"])):
            self.wrote = signatures != motion["signatures"]
            motion["signatures"] = signatures
            return
        votes = motion["votes"] | {who}
        is_out = subject in leaving - self.members
        carried = is_out or self.majority(votes | leaving)
        if carried and not is_out:
            self.carry(kind, subject)
            self.members -= set(sorted(leaving & self.members)[: len(self.members) - 2])
        against = motion["against"] - {who}
        decided = {"what": (kind, subject), "votes": votes, "carried": carried, "against": against}
        self.motions[order["request_id"]] = decided | {"signatures": signatures}
        self.wrote = self.motions[order["request_id"]] != motion

    def consortium_retract(self: Model, who: str, request: str) -> None:
        require(self.active(who) and request in self.motions and not self.motions[request]["carried"])
        self.wrote = who in self.motions[request]["votes"] | self.motions[request]["against"]
        self.motions[request]["votes"] -= {who}
        self.motions[request]["against"] -= {who}
        self.unsign(who, request)

    def consortium_oppose(self: Model, who: str, request: str) -> None:
        require(self.active(who) and who in self.members)
        require(request in self.motions and not self.motions[request]["carried"])
        self.wrote = who not in self.motions[request]["against"]
        self.motions[request]["votes"] -= {who}
        self.motions[request]["against"] |= {who}
        self.unsign(who, request)

    def unsign(self: Model, who: str, request: str) -> None:
        self.wrote |= self.motions[request]["signatures"].pop(who, None) is not None

    def carry(self: Model, kind: str, subject: str) -> None:
        if kind == "add":
            require(subject not in self.members and (self.active(subject) or subject in self.outsiders))
            if subject in self.outsiders:
                self.carry("reinstate", subject)
            self.members.add(subject)
        elif kind == "remove":
            require(subject in self.members and len(self.members) > 2)
            self.members.remove(subject)
            self.shut_out(subject)
        elif kind == "suspend":
            require(subject in self.status and not self.frozen(subject))
            self.set_status(subject, SUSPENDED if self.living(subject) else WITHDRAWN, "consortium")
            self.only_dismissed.discard(subject)
        elif kind == "reinstate":
            require(subject in self.status and self.status[subject][1] is not None)
            self.set_status(subject, ACTIVE if self.living(subject) else WITHDRAWN)
            self.only_dismissed.discard(subject)
            self.returns[subject] = 0
        elif kind == "dismiss":
            require(subject not in self.members or len(self.members) > 2)
            self.members.discard(subject)
            if self.living(subject) and not self.frozen(subject):
                self.only_dismissed.add(subject)
                self.set_status(subject, SUSPENDED, "consortium")
        elif kind == "admit" and subject in self.outsiders:
            self.carry("reinstate", subject)
        elif kind == "cancel":
            self.end_by_force(subject)
        elif kind == "close":
            self.has_voted_to_close = True
        if kind in ("suspend", "reinstate", "dismiss"):
            self.outsiders.discard(subject)

    # Declarations of data

    def declarations_submit(self: Model, who: str, claim: dict[str, Any]) -> None:
        require(self.active(who))
        made = self.declared.get((who, claim["purpose"]), [])
        require(claim["number"] <= len(made) + 1)
        if claim["number"] <= len(made):
            require(made[claim["number"] - 1]["claim"] == claim)
            return
        self.declared[who, claim["purpose"]] = [*made, {"claim": claim, "revoked": False}]
        self.wrote = True

    def declarations_revoke(self: Model, who: str, purpose: str, number: int) -> None:
        made = self.declared.get((who, purpose), [])
        require(number <= len(made))
        self.wrote = not made[number - 1]["revoked"]
        made[number - 1]["revoked"] = True

    def covering(self, who: str, purpose: str, round_number: int) -> int | None:
        """The number of the newest declaration, if a round of this number may use it."""
        made = self.declared.get((who, purpose), [])
        return len(made) if made and self.usable(who, purpose, len(made), round_number) else None

    def usable(self, who: str, purpose: str, number: int, round_number: int) -> bool:
        declaration = self.declared[who, purpose][number - 1]
        last = declaration["claim"]["last_round"]
        return not declaration["revoked"] and (last is None or round_number <= last)
