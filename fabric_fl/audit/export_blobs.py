"""Collect the model and update files (blobs) for an audit export.

A round's updates are included only if the exporter validates that round.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from fabric_fl.aggregation import BlobError, BlobFile
from fabric_fl.audit.archive import can_list
from fabric_fl.audit.freed import FreedFiles, summed_reveals
from fabric_fl.audit.progress import Notify, reported
from fabric_fl.blobs import BlobReader, BlobUnavailableError
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.models import CommittedModels
from fl_chaincode.records import COMMITTED, Model, Round, Task


@dataclass(frozen=True)
class Blobs:
    """The blobs of a task that the exporter may read.

    Attributes:
        files: Blob files by digest.
        missing: Digests of the blobs that no store has any more.
        withheld: Numbers of the committed rounds whose updates are omitted, as the exporter is not their validator.
        freed: For each round that lacks files only because they were freed, the organisations that freed them.
    """

    files: Mapping[str, BlobFile]
    missing: tuple[str, ...]
    withheld: tuple[int, ...]
    freed: Mapping[int, tuple[str, ...]] = field(default_factory=dict)


def validated_rounds(rounds: Iterable[Round], organisation: str | None) -> set[int]:
    """Return the numbers of the rounds that list this MSP ID as a validator; for None, those of all rounds."""
    return {round_.number for round_ in rounds if organisation is None or organisation in round_.validators}


def collect(
    ledger: FLLedger, reader: BlobReader, task: Task, organisation: str | None = None, notify: Notify | None = None
) -> Blobs:
    """Fetch the files that an audit export of a task needs: its initial model and the updates of its committed rounds.

    If `organisation` is given, only the updates of the rounds that it validated are fetched. For a round whose updates
    are omitted or unavailable, the committed model and optimiser state are fetched, so that an auditor can still
    recompute the next round.

    Raises:
        FabricFLError: The task has more files than an export can list (FL-AUDIT-EXPORT-SIZE). None was fetched.
    """
    rounds = ledger.rounds(task.id)
    own, withheld = validated_rounds(rounds, organisation), []
    head = ledger.head(task.id)
    _require_listable(ledger, task, own, head.j - task.horizon_rounds)
    models = CommittedModels(ledger, reader, task, patience=0)
    collected = _BlobCollector(reader, models)
    collected.model(0, task.model.initial)
    statements, freed, lacks_base = FreedFiles(reader, models, head), {}, False
    for round_ in reported(rounds, len(rounds), "collected the blobs of {} rounds", notify):
        if round_.status != COMMITTED:
            continue
        record = models.record(round_.j)
        is_whole = round_.number in own and collected.updates(ledger, record, round_.number)
        needs_reason = (lacks_base or not is_whole) and round_.j > head.j - task.horizon_rounds
        if round_.number not in own:
            withheld.append(round_.number)
        elif needs_reason and (names := statements.freed_by(record, ledger.updates(task.id, round_.number))):
            freed[round_.number] = names
        if not is_whole or round_.number in freed:
            collected.model(round_.j, record.digest)
            collected.state(round_.j, record.state)
        lacks_base = not collected.missing.isdisjoint((record.digest, record.state))
    return Blobs(dict(sorted(collected.files.items())), tuple(sorted(collected.missing)), tuple(withheld), freed)


def _require_listable(ledger: FLLedger, task: Task, own: set[int], last_expired: int) -> None:
    """Raise if no manifest can list the updates of the rounds in `own`, even if those past the horizon are gone."""
    models = [model for model in ledger.records(Model, {"task": task.id}) if model.round in own]
    count = sum(len(model.included) for model in models)
    expired = sum(len(model.included) for model in models if model.j <= last_expired)
    if not can_list(count - expired, expired):
        raise FabricFLError(
            f"{task.id} has {count:,} updates, which are more than an export can list",
            code="FL-AUDIT-EXPORT-SIZE",
            remedy=f"Export it with --no-blobs, and recompute its rounds with `fabric-fl audit {task.id}`.",
        )


class _BlobCollector:
    """Fetches the model and update files for an audit export, and records which of them no store has any more."""

    def __init__(self, reader: BlobReader, models: CommittedModels) -> None:
        self._reader = reader
        self._models = models
        self.files: dict[str, BlobFile] = {}
        self.missing: set[str] = set()

    def updates(self, ledger: FLLedger, record: Model, number: int) -> bool:
        """Fetch the files of a round's included and rejected updates for the export; return whether all were found."""
        complete = True
        for reveal in summed_reveals(record, ledger.updates(record.task, number)):
            try:
                sources = self._models.sources([reveal.participant, *record.attested_by])
                path = self._reader.fetch(reveal.digest, reveal.size, sources)
                self.files[reveal.digest] = BlobFile(path, reveal.digest, reveal.size)
            except BlobUnavailableError:
                self.missing.add(reveal.digest)
                complete = False
        return complete

    def model(self, number: int, digest: str) -> None:
        """Fetch a committed model's weights file for the export, or note that it is missing."""
        try:
            self.files[digest] = self._models.weights(number)
        except BlobUnavailableError:
            self.missing.add(digest)

    def state(self, number: int, digest: str | None) -> None:
        """Fetch the server optimiser's state file of a committed model for the export, or note that it is missing.

        Nothing is fetched or noted if this model or the task's initial model is malformed. Without a valid initial
        model no round can be recomputed, so the state is not needed.
        """
        if digest is None:
            return
        try:
            self._models.layout(0)
            file = self._models.files(number).state
        except BlobUnavailableError:
            self.missing.add(digest)
        except BlobError:
            return
        else:
            if file is not None:
                self.files[digest] = file
