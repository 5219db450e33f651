"""Recompute the training rounds in an audit export, and list those that cannot be checked, with the reason."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from fabric_fl._text import listed
from fabric_fl.aggregation import BlobError
from fabric_fl.audit.finding import Finding
from fabric_fl.audit.progress import Notify, reported
from fabric_fl.audit.replay import Replay
from fabric_fl.audit.replay_result import RoundReplay, UncommittedRound
from fabric_fl.blobs import BlobCorruptError, BlobReader, BlobStoreError, BlobUnavailableError
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger, LedgerFormatError, LedgerRefused
from fl_chaincode.records import COMMITTED, RUNNING

_EXPIRED_REASON = "its blobs are not kept any more"
_WITHHELD_REASON = "its updates were left out, because the organisation that exported the task does not validate it"

_log = logging.getLogger(__name__)


@dataclass(frozen=True)
class UncheckedRound:
    """A committed round whose model could not be recomputed from the export.

    Attributes:
        j: The number of the round's model, which unlike `number` does not count aborted rounds.
        committed: Digest of the model on the ledger.
        why: What the export lacks.
        dissents: Attestations whose result differs from the committed one. The export does not show which of the
            results is correct.
    """

    number: int
    j: int
    committed: str
    why: str
    dissents: tuple[Finding, ...] = ()


@dataclass(frozen=True)
class Recomputed:
    """The results of recomputing the training rounds of a task from its audit export.

    Attributes:
        rounds: Results of the committed rounds that were recomputed.
        unchecked: All other committed rounds, each with the reason why it could not be recomputed.
        uncommitted: Results of checking the aborted and unfinished rounds.
        findings: Failed checks that concern the whole task or a round in `unchecked`.
        has_ended: Whether the task had ended, and all its rounds were settled, by the last block.
    """

    rounds: tuple[RoundReplay, ...] = ()
    unchecked: tuple[UncheckedRound, ...] = ()
    uncommitted: tuple[UncommittedRound, ...] = ()
    findings: tuple[Finding, ...] = ()
    has_ended: bool = False


def recompute(
    ledger: FLLedger, reader: BlobReader, about: Mapping[str, Any], directory: Path, notify: Notify | None = None
) -> Recomputed:
    """Recompute the rounds of the task in an audit export, and list those that cannot be checked.

    The export's manifest can claim that a round's updates were left out or freed. Such a round is still recomputed if
    its inputs are available. Otherwise it is listed as unchecked, never as correct.

    Args:
        ledger: The ledger rebuilt from the export's blocks.
        reader: The export's blobs.
        about: The export's manifest.
        directory: Where recomputed models are written.
        notify: Receives sentences about the progress.

    Raises:
        BlobStoreError: The recomputed models cannot be written.
    """
    task, excuses = about["task"], _claimed_reasons(about)
    findings: list[Finding] = []
    rounds: list[RoundReplay] = []
    unchecked: dict[int, UncheckedRound] = {}
    uncommitted: list[UncommittedRound] = []
    committed: list[tuple[int, int]] = []
    models: dict[int, str] = {}
    has_ended = False
    try:
        ledger.task(task)  # raises for an unknown task, which `rounds` does not
        head = ledger.head(task)
        has_ended = head.status != RUNNING and not head.unsettled
        committed = [(round_.number, round_.j) for round_ in ledger.rounds(task) if round_.status == COMMITTED]
        models |= {number: ledger.unmarked().model(task, j).digest for number, j in committed}
        if about["blobs"]:
            replay = Replay(ledger, reader, task, directory, is_executed=True)
            for replayed in reported(replay.rounds(), head.round, "checked {} rounds", notify):
                if isinstance(replayed, UncommittedRound):
                    uncommitted.append(replayed)
                elif replayed.recomputed is None and (str(replayed.number) in excuses or replayed.past):
                    wrong = [each for each in replayed.findings if each.what != "blob"]
                    findings += [replace(each, where=f"round {replayed.number}") for each in wrong]
                    unchecked[replayed.number] = UncheckedRound(
                        replayed.number,
                        replayed.j,
                        replayed.committed,
                        excuses.get(str(replayed.number), _EXPIRED_REASON),
                        replayed.dissents,
                    )
                else:
                    rounds.append(replayed)
            findings += replay.task_findings
    except (LedgerRefused, LedgerFormatError) as error:
        findings.append(Finding("task", None, str(error)))
    except (BlobCorruptError, BlobUnavailableError, BlobError) as error:
        findings.append(Finding("task", None, str(error)))
    except FabricFLError:
        raise  # a local failure is not a finding
    except OSError as error:
        raise BlobStoreError(f"cannot write to {directory}: {error.strerror}") from error
    except Exception as error:  # noqa: BLE001 -- forged records can cause any error
        _log.info("the records of %s could not be checked", task, exc_info=True)
        findings.append(Finding("task", None, f"its records are malformed: {error!r}"))
    why = "its initial model cannot be read" if about["blobs"] else "the file has no blobs"
    done = {round_.number for round_ in rounds}
    rest = [
        unchecked.get(number) or UncheckedRound(number, j, models.get(number, ""), why)
        for number, j in committed
        if number not in done
    ]
    return Recomputed(tuple(rounds), tuple(rest), tuple(uncommitted), tuple(findings), has_ended)


def _claimed_reasons(about: Mapping[str, Any]) -> dict[str, str]:
    """Return the manifest's reasons why rounds lack their files, by the rounds' numbers as text."""
    freed = {
        number: f"the exporter says that {listed(names)} freed its files"
        for number, names in about.get("freed", {}).items()
        if names
    }
    return freed | dict.fromkeys(map(str, about.get("withheld", ())), _WITHHELD_REASON)
