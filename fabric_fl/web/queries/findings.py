"""Find the organisations that earn far less than the others, or whose recent updates were useless."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.score_findings import IdleRounds, ScoreFindings, score_findings
from fabric_fl.web.queries.records import records_under
from fabric_fl.web.queries.settlement_cache import until_next_settlement
from fl_chaincode.records import Merit, Opening

_SCORES = 12_000
"""About how many single scores a page reads. A round has one for each pair of a validator and an update."""
_FEWEST_ROUNDS = 3


@dataclass(frozen=True)
class TaskFindings:
    """What `reporting.score_findings` found in a task.

    Attributes:
        idle: By MSP ID, the members whose updates were useless.
        reasons: By MSP ID, the sentences about these members, and about those with a low contribution.
        indistinct: A sentence that says why the scorers could not tell the members apart; None if they could.
        missing: Sentences that say whose scores are missing; None if enough arrive.
        newest: How many of the newest rounds were read; None if all were.
        unscored: Sentences on the rounds whose score exchange has failed; None if there are none.
    """

    idle: Mapping[str, IdleRounds]
    reasons: Mapping[str, str]
    indistinct: str | None
    missing: str | None = None
    newest: int | None = None
    unscored: str | None = None

    @classmethod
    def of(cls, findings: ScoreFindings, newest: int | None = None) -> TaskFindings:
        """Return the findings for a page; `newest` is how many recent rounds were examined, or None for all."""
        return cls(findings.idle, findings.reasons, findings.indistinct, findings.missing, newest, findings.unscored)

    @property
    def notes(self) -> tuple[str, ...]:
        """The sentences about members, those about a masking group only once."""
        return tuple(dict.fromkeys(self.reasons.values()))


@until_next_settlement
def recent_findings(reading: Snapshot, name: str) -> TaskFindings:
    """Return the findings about a task's scores. Useless updates are counted only in its recent rounds.

    Raises:
        LedgerRefused: There is no such task.
    """
    ledger = mirrored_ledger(reading)
    task = ledger.task(name)
    settled = [scored.settlement for scored in ledger.scores(name).rounds if scored.settlement is not None]
    count = max(_FEWEST_ROUNDS, _SCORES // (task.k * len(task.validators)))
    read = settled[-count:]
    openings = (opening for settlement in read for opening in records_under(reading, Opening, name, settlement.round))
    findings = score_findings(task, settled, openings, records_under(reading, Merit, name))
    return TaskFindings.of(findings, count if len(settled) > count else None)
