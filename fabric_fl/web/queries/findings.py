"""Find the organisations whose updates were zero, copied or harmful, from the scores of a task's recent rounds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.score_findings import IdleRounds, ScoreFindings, score_findings
from fabric_fl.web.queries.records import records_under
from fabric_fl.web.queries.settlement_cache import until_next_settlement
from fl_chaincode.records import Opening

_SCORES = 12_000
"""About how many single scores a page reads. A round has one for each pair of a validator and an update."""
_FEWEST_ROUNDS = 3


@dataclass(frozen=True)
class Findings:
    """What `reporting.score_findings` found in a task.

    Attributes:
        idle: By MSP ID, the members whose updates were zero, copies or harmful.
        notes: A sentence about each of them.
        indistinct: A sentence that says why the scorers could not tell the members apart; None if they could.
        newest: How many of the newest rounds were read; None if all were.
    """

    idle: Mapping[str, IdleRounds]
    notes: tuple[str, ...]
    indistinct: str | None
    newest: int | None = None

    @classmethod
    def of(cls, found: ScoreFindings, newest: int | None = None) -> Findings:
        """Return the warnings that a page shows about a task's updates, such as zero, copied or harmful ones.

        `found` has the warnings, derived from the updates' scores. `newest` is the number of recent rounds that were
        examined, or None if all were. The warning that the scores cannot rank the organisations is kept only if all
        rounds were examined.
        """
        notes = tuple(note for note in found.notes if note != found.indistinct)
        return cls(found.idle, notes, found.indistinct if newest is None else None, newest)


@until_next_settlement
def recent_findings(reading: Snapshot, name: str) -> Findings:
    """Return which organisations sent zero, copied or harmful updates in a task's recent rounds.

    Raises:
        LedgerRefused: There is no such task.
    """
    ledger = mirrored_ledger(reading)
    task = ledger.task(name)
    settled = [scored.settlement for scored in ledger.scores(name).rounds if scored.settlement is not None]
    count = max(_FEWEST_ROUNDS, _SCORES // (task.k * len(task.validators)))
    read = settled[-count:]
    openings = (opening for settlement in read for opening in records_under(reading, Opening, name, settlement.round))
    return Findings.of(score_findings(task, read, openings), count if len(settled) > count else None)
