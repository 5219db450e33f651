"""The contract's organisations: the consortium and its motions, participants, declarations of data."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import chain, count
from typing import Any

from fabric_fl.ledger.transport import ContractCalls, LedgerRefused, parsed
from fl_chaincode.records import (
    ACTIVE,
    ADD,
    CANCEL,
    DISMISS,
    REINSTATE,
    REMOVE,
    Budget,
    Charge,
    Consortium,
    Declaration,
    Motion,
    Participant,
)

_LONGEST = 56  # characters of a request_id, before its number


class MemberCalls(ContractCalls):
    """consortium:*, participants:*, declarations:*, privacy:*. A participant is always the caller's organisation."""

    def init_consortium(self) -> Consortium:
        return self._write(Consortium, "consortium:Init")

    def consortium(self) -> Consortium:
        return self._read(Consortium, "consortium:Read")

    def vote_on_motion(
        self,
        request_id: str,
        kind: str,
        subject: str,
        *,
        attachment: str | None = None,
        signature: str | None = None,
    ) -> Motion:
        """Vote for a motion; the vote that completes the majority of the consortium carries it out.

        Args:
            request_id: the same for everybody who votes for it.
            kind: add or remove (a member of the consortium), suspend or reinstate (a participant), cancel (a task),
                admit or dismiss (a member of the channel).
            subject: an MSP id, or the task's id.
            attachment: what else there is to know of who is admitted or dismissed; the same for everybody.
            signature: of the voter's administrator, under the change of the channel.
        """
        order = {"request_id": request_id, "kind": kind, "subject": subject}
        beside = {"attachment": attachment, "signature": signature}
        order |= {name: text for name, text in beside.items() if text is not None}
        return self._write(Motion, "consortium:Vote", order)

    def request_for(self, kind: str, subject: str) -> str:
        """Return under which request_id to vote for something, so that all votes for it add up.

        It is that of the motion which is open, or of the one that was carried and still holds, and otherwise a new one.
        Two organisations that begin at the same moment name the same one.
        """
        motions = {motion.request_id: motion for motion in self.motions()}
        same = [motion for motion in motions.values() if (motion.kind, motion.subject) == (kind, subject)]
        still_open = [motion for motion in same if not motion.carried]
        if still_open:
            return min(still_open, key=lambda motion: (-len(motion.votes), motion.request_id)).request_id
        if same and self._is_so(kind, subject):
            return same[-1].request_id
        about = re.sub("[^a-z0-9]+", "-", f"{kind}-{subject}".lower())[:_LONGEST]
        return next(name for name in chain([about], (f"{about}-{n}" for n in count(2))) if name not in motions)

    def oppose_motion(self, request_id: str) -> Motion:
        """Say no to a motion that is not carried yet, instead of a vote for it; nobody asks the organisation again."""
        return self._write(Motion, "consortium:Oppose", request_id)

    def _is_so(self, kind: str, subject: str) -> bool:
        """Whether what was carried once still holds: a member may have come back, a cancelled task never does."""
        if kind == DISMISS:
            return all(each.status != ACTIVE for each in self.participants() if each.msp_id == subject)
        if kind in (ADD, REMOVE):
            return (subject in self.consortium().organisations) == (kind == ADD)
        return kind == CANCEL or (self.participant(subject).status == ACTIVE) == (kind == REINSTATE)

    def retract_vote(self, request_id: str) -> Motion:
        """Take back the vote for or against a motion that is not carried yet."""
        return self._write(Motion, "consortium:Retract", request_id)

    def motion(self, request_id: str) -> Motion:
        return self._read(Motion, "consortium:Motion", request_id)

    def motions(self) -> tuple[Motion, ...]:
        return self._list(Motion.from_json, "consortium:Motions")

    def register(
        self, name: str, description: str = "", contact: str | None = None, *, admission: str | None = None
    ) -> Participant:
        """Register the caller's organisation, or return its record if that was done.

        Args:
            name: What people call it.
            description: Who or what it is, in a sentence.
            contact: Whom the others call.
            admission: The request_id of the motion that admitted it: then it decides with the others from now on.
        """
        fields = {"name": name} | ({"description": description} if description else {})
        fields |= {} if contact is None else {"contact": contact}
        fields |= {} if admission is None else {"admission": admission}
        return self._write(Participant, "participants:Register", fields)

    def update_profile(
        self, *, name: str | None = None, description: str | None = None, contact: str | None = None
    ) -> Participant:
        """Change parts of the profile; None leaves a part as it is, and an empty contact takes it back."""
        fields = {"name": name, "description": description, "contact": contact}
        return self._write(
            Participant, "participants:Update", {part: text for part, text in fields.items() if text is not None}
        )

    def suspend(self) -> Participant:
        """Suspend the caller's own organisation."""
        return self._write(Participant, "participants:Suspend")

    def reinstate(self) -> Participant:
        """End the suspension that the caller's own organisation began."""
        return self._write(Participant, "participants:Reinstate")

    def withdraw(self) -> Participant:
        """End the participation of the caller's own organisation for good."""
        return self._write(Participant, "participants:Withdraw")

    def participant(self, msp_id: str) -> Participant:
        return self._read(Participant, "participants:Read", msp_id)

    def participants(self) -> tuple[Participant, ...]:
        return self._list(Participant.from_json, "participants:List")

    def declare(
        self, purpose: str, number: int, *, digest: str, num_examples: int, last_round: int | None = None
    ) -> Declaration:
        """Declare the data that the caller trains on for a purpose, in place of what it declared before.

        Args:
            purpose: what for; tasks name it.
            number: one above the newest declaration for this purpose, from 1.
            digest: SHA-256 of the data, or of what its owner can later show for it.
            num_examples: how many examples it has.
            last_round: of any task, the last round that may use it; None for no end.
        """
        fields = {"purpose": purpose, "number": number, "digest": digest, "num_examples": num_examples}
        return self._write(Declaration, "declarations:Submit", {**fields, "last_round": last_round})

    def declare_budget(self, purpose: str, epsilon: str, delta: str) -> Budget:
        """Set the caller's privacy budget for a purpose, or change it; what is spent stays spent.

        Args:
            purpose: what for; tasks name it.
            epsilon: how much all noisy training for it may tell of a single record, as decimal text.
            delta: how likely it may tell more, as decimal text.
        """
        return self._write(Budget, "privacy:Declare", {"purpose": purpose, "epsilon": epsilon, "delta": delta})

    def pay_again(self, task: str, number: int) -> Charge:
        """Pay once more for the model that a round is to make, because the noisy update for it is lost."""
        return self._write(Charge, "privacy:PayAgain", task, number)

    def recall_spent(self, purpose: str, spent: Sequence[int]) -> Budget:
        """Tell a ledger that was restored from a backup what the caller's organisation has spent of a budget.

        Args:
            purpose: the budget's.
            spent: as its record has it.
        """
        return self._write(Budget, "privacy:Recall", {"purpose": purpose, "spent": list(spent)})

    def budget(self, msp_id: str, purpose: str) -> Budget:
        return parsed(_budget, self._evaluate("privacy:Read", msp_id, purpose))

    def budgets(self, msp_id: str) -> tuple[Budget, ...]:
        """Return an organisation's privacy budgets; none where the contract is older than they are."""
        try:
            return self._list(_budget, "privacy:List", msp_id)
        except LedgerRefused as refusal:
            if refusal.code != "FL-FUNCTION-UNKNOWN":
                raise
            return ()

    def revoke(self, purpose: str, number: int) -> Declaration:
        """Revoke a declaration of the caller's for good, which marks every model that it went into."""
        return self._write(Declaration, "declarations:Revoke", purpose, number)

    def declaration(self, msp_id: str, purpose: str, number: int) -> Declaration:
        return self._read(Declaration, "declarations:Read", msp_id, purpose, number)

    def declarations(self, msp_id: str) -> tuple[Declaration, ...]:
        return self._list(Declaration.from_json, "declarations:List", msp_id)


def _budget(value: Mapping[str, Any]) -> Budget:
    """Read a budget, which tells by itself how much of it is used."""
    return Budget.from_json(value["budget"])
