"""Client calls for governance: the consortium and its motions, participants, data declarations, privacy budgets."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain, count
from typing import Any

from fabric_fl.ledger.transport import ContractCalls, LedgerRefused, parsed
from fl_chaincode.member_records import usual_request_id
from fl_chaincode.records import (
    ACTIVE,
    ADD,
    CANCEL,
    CLOSE_CONSORTIUM,
    CONSORTIUM,
    DISMISS,
    REINSTATE,
    REMOVE,
    SUSPEND,
    WITHDRAWN,
    Budget,
    Charge,
    Consortium,
    Declaration,
    Declared,
    Dismissal,
    Motion,
    Outsider,
    Participant,
    StoreAddress,
)


class MemberCalls(ContractCalls):
    """Calls for motions, registration, data declarations and privacy budgets, made as the caller's organisation."""

    def init_consortium(self) -> Consortium:
        """Write the consortium's initial list of members to the ledger, from the contract's configuration."""
        return self._write(Consortium, "consortium:Init")

    def consortium(self) -> Consortium:
        """Return the ledger's record of the consortium, which lists its member organisations."""
        return self._read(Consortium, "consortium:Read")

    def vote_on_motion(
        self,
        request_id: str,
        kind: str,
        subject: str,
        *,
        attachment: str | None = None,
        signature: str | None = None,
        operator: str | None = None,
    ) -> Motion:
        """Vote for a governance motion, which takes effect as soon as a majority of the consortium has voted for it.

        Args:
            request_id: The motion's ID, which all its voters must use.
            kind: "add" or "remove" to give or take away an organisation's vote in the consortium, and with it its
                access to the members' stores; "suspend" or "reinstate" for its participation in tasks; "admit" or
                "dismiss" for its membership of the Fabric channel; "orderers" to change its orderers; "cancel" to
                cancel a task. To close the consortium, call `vote_to_close`.
            subject: The organisation's MSP ID, or the task's ID.
            attachment: Further details of the organisation to admit or dismiss, such as its join request. All voters
                must give the same text.
            signature: The signature of the voter's administrator on the channel's configuration update.
            operator: If the organisation to admit is a guest, the MSP ID of the member whose peer it uses.
        """
        order = {"request_id": request_id, "kind": kind, "subject": subject}
        optional = {"attachment": attachment, "signature": signature, "operator": operator}
        order |= {name: text for name, text in optional.items() if text is not None}
        return self._write(Motion, "consortium:Vote", order)

    def vote_to_close(self, request_id: str | None = None) -> Motion:
        """Vote to end the rights of those that registered while the consortium was open to the whole channel.

        A new motion names the present `outsiders`, whose rights end when it is carried.

        Args:
            request_id: The motion's ID. By default, that of an open motion that names the same outsiders, or a new one.
        """
        name = request_id or self.request_for(CLOSE_CONSORTIUM, CONSORTIUM)
        stored = next((motion for motion in self.motions() if motion.request_id == name), None)
        attachment = stored.attachment if stored else " ".join(self.outsiders()) or None
        return self.vote_on_motion(name, CLOSE_CONSORTIUM, CONSORTIUM, attachment=attachment)

    def outsiders(self) -> tuple[str, ...]:
        """Return the MSP IDs of the organisations that are no `members`, but are active or can reinstate themselves."""
        members = self.members()
        others = (each for each in self.participants() if each.msp_id not in members)
        return tuple(each.msp_id for each in others if each.status != WITHDRAWN and each.suspended_by != CONSORTIUM)

    def request_for(self, kind: str, subject: str) -> str:
        """Return the motion ID to use when voting for a governance action, so that all members vote on one motion.

        If a motion of this kind and subject is still open, or has passed and is still in effect, its ID is returned.
        Otherwise a new ID is derived from the kind and subject, so that two organisations that vote first at the same
        moment get the same ID.

        The subject of a motion cannot divert or split the votes: its own vote does not count in the choice between open
        motions, and a dismissal with an attachment is passed over, because a vote without it would be rejected.
        """
        motions = {motion.request_id: motion for motion in self.motions()}
        same = [motion for motion in motions.values() if (motion.kind, motion.subject) == (kind, subject)]
        same = [motion for motion in same if kind != DISMISS or motion.attachment is None]
        if kind == CLOSE_CONSORTIUM:  # A vote without an ID must not end the rights of a guest that a motion names.
            outsiders = self.outsiders()
            same = [motion for motion in same if motion.carried or motion.outsiders == outsiders]
        still_open = [motion for motion in same if not motion.carried]
        if still_open:
            return min(still_open, key=lambda motion: (-len({*motion.votes} - {subject}), motion.request_id)).request_id
        if same and self._motion_still_in_effect(kind, subject):
            return same[-1].request_id
        about = usual_request_id(kind, subject)
        return next(name for name in chain([about], (f"{about}-{n}" for n in count(2))) if name not in motions)

    def oppose_motion(self, request_id: str) -> Motion:
        """Vote against a motion that is not yet carried. The organisation is then no longer asked to vote on it."""
        return self._write(Motion, "consortium:Oppose", request_id)

    def _motion_still_in_effect(self, kind: str, subject: str) -> bool:
        """Return whether a passed governance motion, such as a suspension, has not been reversed since."""
        if kind == DISMISS:
            own = [each for each in self.participants() if each.msp_id == subject]
            is_out = all(each.status == WITHDRAWN or each.suspended_by == CONSORTIUM for each in own)
            return is_out and subject not in self.consortium().organisations
        if kind in (ADD, REMOVE):
            return (subject in self.consortium().organisations) == (kind == ADD)
        if kind == SUSPEND:
            return self._has_frozen_tokens(subject)
        if kind == REINSTATE:
            return self.participant(subject).suspended_by is None
        return kind in (CANCEL, CLOSE_CONSORTIUM) or self.participant(subject).status != ACTIVE

    def _has_frozen_tokens(self, msp_id: str) -> bool:
        """Return whether a majority has suspended a registered organisation, and not reinstated it since."""
        if self.participant(msp_id).suspended_by != CONSORTIUM:
            return False
        return not (self._has_record(Dismissal.key_of(msp_id)) or self.is_shut_out(msp_id))

    def is_shut_out(self, msp_id: str) -> bool:
        """Return whether an organisation is suspended only because the consortium is closed."""
        return self._has_record(Outsider.key_of(msp_id))

    def _has_record(self, key: str) -> bool:
        try:
            self._evaluate("records:Read", key)
        except LedgerRefused as refusal:
            if refusal.code != "FL-RECORD-UNKNOWN":
                raise
            return False
        return True

    def retract_vote(self, request_id: str) -> Motion:
        """Take back the vote for or against a motion that is not carried yet."""
        return self._write(Motion, "consortium:Retract", request_id)

    def motion(self, request_id: str) -> Motion:
        """Return a governance motion and its votes, by the motion's ID."""
        return self._read(Motion, "consortium:Motion", request_id)

    def motions(self) -> tuple[Motion, ...]:
        """Return all of the consortium's governance motions, with their votes."""
        return self._read_all(Motion, "consortium:Motions")

    def register(
        self, name: str, description: str = "", contact: str | None = None, *, admission: str | None = None
    ) -> Participant:
        """Register the caller's organisation as a participant, or return its record if it is already registered.

        Args:
            name: The organisation's display name.
            description: A one-sentence description of the organisation.
            contact: The contact details for other members.
            admission: The `request_id` of the motion that admitted the organisation, which makes it a voting member.
        """
        fields = {"name": name} | ({"description": description} if description else {})
        fields |= {} if contact is None else {"contact": contact}
        fields |= {} if admission is None else {"admission": admission}
        return self._write(Participant, "participants:Register", fields)

    def update_profile(
        self, *, name: str | None = None, description: str | None = None, contact: str | None = None
    ) -> Participant:
        """Change the organisation's name, description or contact. None keeps a field, and "" removes the contact."""
        fields = {"name": name, "description": description, "contact": contact}
        return self._write(
            Participant, "participants:Update", {part: text for part, text in fields.items() if text is not None}
        )

    def suspend(self) -> Participant:
        """Suspend the caller's organisation as a participant, e.g. after it lost a key. `reinstate` undoes this."""
        return self._write(Participant, "participants:Suspend")

    def reinstate(self) -> Participant:
        """End the suspension that the caller's own organisation began."""
        return self._write(Participant, "participants:Reinstate")

    def withdraw(self) -> Participant:
        """End the participation of the caller's own organisation for good."""
        return self._write(Participant, "participants:Withdraw")

    def participant(self, msp_id: str) -> Participant:
        """Return a registered organisation's profile and status, by its MSP ID."""
        return self._read(Participant, "participants:Read", msp_id)

    def participants(self) -> tuple[Participant, ...]:
        """Return the profile and status of every registered organisation."""
        return self._read_all(Participant, "participants:List")

    def publish_store(self, url: str, *, replaces: str | None = None) -> StoreAddress:
        """Publish the address of the organisation's blob store, from which the others download its updates.

        `replaces` is an earlier address: members whose local settings still name it then use `url` instead.
        """
        return self._write(StoreAddress, "stores:Publish", {"url": url} | ({"replaces": replaces} if replaces else {}))

    def members(self) -> frozenset[str]:
        """Return the MSP IDs of the organisations that the members' stores serve."""
        from fabric_fl.ledger.admission import member_organisations

        return member_organisations(self._evaluate)

    def store_addresses(self) -> tuple[StoreAddress, ...]:
        """Return the addresses that organisations have published for their blob stores."""
        return self._read_all(StoreAddress, "stores:List")

    def declare(
        self, purpose: str, number: int, *, digest: str, num_examples: int, last_round: int | None = None
    ) -> Declaration:
        """Record the digest and size of the caller's training data for a purpose, replacing its earlier declaration.

        Args:
            purpose: the purpose of the data use, which tasks refer to.
            number: the declaration's sequence number for this purpose: 1 for the first, then one more each time.
            digest: SHA-256 of the data, or of other evidence that the organisation can later present for the data.
            num_examples: the number of examples in the data.
            last_round: the last round of any task that may use the data; None for no limit.
        """
        fields = {"purpose": purpose, "number": number, "digest": digest, "num_examples": num_examples}
        return self._write(Declaration, "declarations:Submit", {**fields, "last_round": last_round})

    def declare_budget(self, purpose: str, epsilon: str, delta: str) -> Budget:
        """Set the caller's privacy budget for a purpose, or change it; what is spent stays spent.

        Args:
            purpose: the purpose of the data use, which tasks refer to.
            epsilon: the differential privacy epsilon for all training for this purpose, as decimal text.
            delta: the differential privacy delta, as decimal text.
        """
        return self._write(Budget, "privacy:Declare", {"purpose": purpose, "epsilon": epsilon, "delta": delta})

    def pay_again(self, task: str, number: int) -> Charge:
        """Charge the caller's differential privacy budget a second time for a round, so that it may train again.

        This is needed if the caller has lost its noisy update: a new update with fresh noise costs privacy again.
        """
        return self._write(Charge, "privacy:PayAgain", task, number)

    def give_up_update(self, task: str, number: int) -> Charge:
        """Declare that the caller has lost its noisy update for a round's model, and does not pay for a new one now."""
        return self._write(Charge, "privacy:GiveUp", task, number)

    def recall_spent(self, purpose: str, spent: Sequence[int]) -> Budget:
        """Raise the amount that the ledger records as spent of the caller's differential privacy budget.

        This is needed after the ledger was restored from a backup that lacks the latest spending.

        Args:
            purpose: The data-use purpose to which the budget applies.
            spent: The total spending, as Rényi divergences in the format of `Budget.spent`.
        """
        return self._write(Budget, "privacy:Recall", {"purpose": purpose, "spent": list(spent)})

    def budget(self, msp_id: str, purpose: str) -> Budget:
        """Return an organisation's differential privacy budget for a purpose, with the amount spent."""
        return parsed(_parse_budget, self._evaluate("privacy:Read", msp_id, purpose))

    def budgets(self, msp_id: str) -> tuple[Budget, ...]:
        """Return an organisation's privacy budgets."""
        return self._list(_parse_budget, "privacy:List", msp_id)

    def revoke(self, purpose: str, number: int) -> Declaration:
        """Permanently revoke one of the caller's data declarations, which flags every model trained on that data."""
        return self._write(Declaration, "declarations:Revoke", purpose, number)

    def declaration(self, msp_id: str, purpose: str, number: int) -> Declaration:
        """Return one of an organisation's declarations of its training data, by purpose and number."""
        return self._read(Declaration, "declarations:Read", msp_id, purpose, number)

    def newest_declaration(self, msp_id: str, purpose: str) -> Declaration | None:
        """Return the declaration that counts for an organisation and a purpose; None if it has made none."""
        try:
            newest = self._read(Declared, "records:Read", Declared.key_of(msp_id, purpose))
        except LedgerRefused as refusal:
            if refusal.code != "FL-RECORD-UNKNOWN":
                raise
            return None
        return self.declaration(msp_id, purpose, newest.number)

    def declarations(self, msp_id: str) -> tuple[Declaration, ...]:
        """Return all declarations that an organisation has made of its training data."""
        return self._read_all(Declaration, "declarations:List", msp_id)


def _parse_budget(value: Mapping[str, Any]) -> Budget:
    """Parse the `Budget` in a query's response. The other fields are ignored: `Budget` computes the spent epsilon."""
    return Budget.from_json(value["budget"])
