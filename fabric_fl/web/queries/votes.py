"""List the consortium's undecided votes: on motions, on new tokens, and on disputed orders and offers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import called
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.actions import Button, dispute_vote, issue_vote, retraction, vote
from fabric_fl.reporting.majority import WITHDRAW, Voters
from fabric_fl.reporting.motions import question, tokens_left_behind, votes_needed
from fabric_fl.reporting.nextstep import opponents_of
from fabric_fl.reporting.task_text import thousands
from fabric_fl.web.queries.records import find_record, records_under
from fl_chaincode.records import ACTIVE, CANCEL, DISMISS, Ballot, Consortium, Issue, Lock, Motion, Participant

MEMBER, TASK, TOKENS = "member", "task", "tokens"
"""What a vote can concern."""
_Answers = tuple[str, tuple[Button, ...]]
"""A command, and the buttons that do the same."""


@dataclass(frozen=True)
class OpenVote:
    """A vote that no majority has carried, with what this organisation can do about it.

    Attributes:
        topic: `MEMBER`, `TASK` or `TOKENS`.
        subject: The ID of that member or task; "" for tokens.
        question: The vote, worded as a question to the user.
        votes: The organisations in favour.
        against: The organisations that have voted against it.
        votes_needed: A sentence with the number of votes that it still needs.
        is_refused: Whether so many are against it that the rest are no majority.
        warnings: What it would end or leave behind, in sentences.
        command: The command with which this organisation votes, or withdraws its vote; "" if it can do neither.
        buttons: The buttons that do the same.
    """

    topic: str
    subject: str
    question: str
    votes: Sequence[str]
    against: Sequence[str]
    votes_needed: str
    is_refused: bool
    warnings: Sequence[str]
    command: str
    buttons: tuple[Button, ...]


def open_votes(reading: Snapshot, me: str, topic: str = "", subject: str = "") -> tuple[OpenVote, ...]:
    """Return the undecided votes as the organisation `me` sees them; with a `topic`, only those on its `subject`."""
    if (members := find_record(reading, Consortium)) is None:
        return ()
    own = find_record(reading, Participant, me)
    poll = _Poll(
        reading, members, me, can_vote=me in members.organisations and own is not None and own.status == ACTIVE
    )
    votes = (*poll.motions(), *poll.issues(), *poll.disputes())
    return tuple(each for each in votes if not topic or (each.topic, each.subject) == (topic, subject))


def warnings_before(ledger: FLLedger, step: str, subject: str) -> tuple[str, ...]:
    """Return the warnings before a withdrawal or a motion: that it ends all votes, or leaves tokens behind."""
    tokens = tokens_left_behind(ledger, subject) if step in (DISMISS, WITHDRAW) else ""
    return tuple(filter(None, (Voters.of(ledger).warning_before(step, subject), tokens)))


@dataclass(frozen=True)
class _Poll:
    reading: Snapshot
    members: Consortium
    me: str
    can_vote: bool

    def motions(self) -> Iterator[OpenVote]:
        for motion in records_under(self.reading, Motion):
            if motion.is_open(self.members):
                kind, subject, against = motion.kind, motion.subject, motion.against or ()
                answers = self._unless_cast(vote(kind, subject, motion.request_id), motion, against)
                warnings = warnings_before(mirrored_ledger(self.reading), kind, subject)
                about = TASK if kind == CANCEL else MEMBER, subject
                yield self._vote(
                    about, question(kind, subject, motion.outsiders), motion.votes, against, answers, warnings
                )

    def issues(self) -> Iterator[OpenVote]:
        for issue in records_under(self.reading, Issue):
            if issue.is_open:
                against = opponents_of(mirrored_ledger(self.reading), issue.request_id)
                answers = self._unless_cast(issue_vote(issue.to, issue.amount, issue.request_id), issue, against)
                asked = "Shall " + called(issue.to) + f" get {thousands(issue.amount)} new tokens?"
                yield self._vote((TOKENS, ""), asked, issue.votes, against, answers)

    def disputes(self) -> Iterator[OpenVote]:
        """Yield a vote for each outcome that a member wants. The contract lets nobody oppose or withdraw these."""
        voters: dict[tuple[str, str, str, str], list[str]] = {}
        for each in records_under(self.reading, Ballot):
            voters.setdefault((each.kind, each.owner, each.request_id, each.outcome), []).append(each.organisation)
        for (kind, owner, deal, outcome), votes in voters.items():
            if find_record(self.reading, Lock, kind, owner, deal) is not None:
                is_cast = self.me in votes and not self.members.is_majority(votes)
                answers = ("", ()) if is_cast else dispute_vote(kind, owner, deal, outcome)
                asked = f"Shall the members {outcome} the {kind} {deal} of " + called(owner) + "?"
                yield self._vote((TOKENS, ""), asked, votes, (), answers)

    def _unless_cast(self, answers: _Answers, record: Motion | Issue, against: Sequence[str]) -> _Answers:
        """Return these answers, or the withdrawal of a cast vote. One that has become a majority is repeated."""
        is_for = self.me in record.votes and not self.members.is_majority(record.votes)
        return retraction(record.request_id) if is_for or self.me in against else answers

    def _vote(
        self,
        about: tuple[str, str],
        asked: str,
        votes: Sequence[str],
        against: Sequence[str],
        answers: _Answers,
        warnings: Sequence[str] = (),
    ) -> OpenVote:
        members = self.members
        is_refused = not members.is_majority(each for each in members.organisations if each not in against)
        needed = "It has no majority." if is_refused else votes_needed(members.count(votes), members.majority)
        command, buttons = answers if self.can_vote else ("", ())
        return OpenVote(*about, asked, votes, against, needed, is_refused, warnings, command, buttons)
