"""Check that the parties in a round of a linked analysis recorded matching digests of their messages.

The parties hold different columns about the same people, and compute on secret shares in several steps ("exchanges")
per round. Two parties send each share, so that one cannot falsify it. A party's update holds its shares of the result.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator

import numpy as np

from fabric_fl.aggregation.codec import decode_masked_update
from fabric_fl.aggregation.errors import BlobError
from fabric_fl.audit.finding import Finding
from fabric_fl.audit.recomputation import TaskInputs
from fabric_fl.blobs import BlobUnavailableError
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import listed
from fabric_fl.ledger.status import Exchanged, SubmittedUpdate
from fl_chaincode.records import Round, Task


def check_exchanges(
    ledger: FLLedger, task: Task, round_: Round, updates: Iterable[SubmittedUpdate], task_inputs: TaskInputs
) -> Iterator[Finding]:
    """Audit the message digests that the parties in a round of a linked analysis recorded on the ledger.

    Yield a finding of the kind `exchange` for each party whose digest of a message differs from another party's, or is
    missing. The round stopped there, so nothing wrong was committed. Yield a finding of the kind `piece` for each
    secret share in a party's update that does not match the digest which that party recorded.
    """
    if task.crossing is None:
        return
    posted: dict[str, dict[str, str]] = {}  # the newest digest by organisation and message
    for number, exchanged in _read_exchanges(ledger, round_):
        for name, authors in exchanged.differs.items():
            for author in authors:
                others = [other for other in authors if other != author]
                problem = f"has another {name} than {listed(others)}" if others else f"has left out {name}"
                yield Finding("exchange", author, problem, f"round {round_.number}, exchange {number}")
        for record in exchanged.records:
            posted.setdefault(record.organisation, {}).update(record.digests)
    for update, reveal in updates:
        if reveal is None:
            continue
        try:
            path = task_inputs.reader.fetch(
                reveal.digest, reveal.size, task_inputs.models.sources([update.participant])
            )
            tensors = decode_masked_update(path.read_bytes()).tensors
        except (BlobUnavailableError, BlobError):  # reported when the round's result is checked
            continue
        for name, numbers in tensors.items():
            # A share is named POSITION:TOTAL.AUTHORS. An array without a dot is not a share, and is not checked here.
            message = name.partition(":")[2]
            digest = hashlib.sha256(np.ascontiguousarray(numbers).data).hexdigest()
            if "." in message and posted.get(update.participant, {}).get(message) != digest:
                problem = f"its update holds another {message} than it had posted"
                yield Finding("piece", update.participant, problem, f"round {round_.number}")


def _read_exchanges(ledger: FLLedger, round_: Round) -> Iterator[tuple[int, Exchanged]]:
    """Yield the number and the posted message digests of each step of a round's multi-party computation."""
    number = 1
    while (exchanged := ledger.exchange(round_.task, round_.number, number)).records:
        yield number, exchanged
        number += 1
