"""Write what a version leaves behind: a network with a finished and a half-finished task, an export, what is expected.

    PYTHONPATH=CHECKOUT:CHECKOUT/chaincode python tests/released/leave.py tests/released/VERSION

runs it with the version that is checked out there. It takes part through that version's public names alone, and sets
every common field of a task. The digests of the half-finished task's models come from a copy, in which that version
goes on to the end.
"""

from __future__ import annotations

import hashlib
import json
import lzma
import random
import shutil
import sys
import tarfile
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fabric_fl import Participant, audit
from fabric_fl.analyses.counts.creation import count_data
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.learning import NumpyTrainer
from fabric_fl.ledger import FLLedger
from fabric_fl.testing import Network
from hlf.gateway import connect
from hlf.profile import ConnectionProfile

ORGANISATIONS = ("org1", "org2", "org3")
BUDGET = 900
SCHEMA = """\
columns:
- {name: age, kind: number, unit: years, low: 18, high: 100}
- {name: glucose, kind: number, unit: mg/dl, units: {mmol/l: "18.016"}, low: 30, high: 900}
- {name: sex, kind: category, levels: [{name: female, aliases: [f]}, {name: male, aliases: [m]}]}
- {name: sick, kind: yes-no}
target: sick
"""
TASK = """\
schema: 1
id: %s
trainers: [Org1MSP, Org2MSP, Org3MSP]
validators: [Org1MSP, Org2MSP, Org3MSP]
q: 2
k: 3
min_updates: 3
rounds: 2
patience_s: 60
start: joined
purpose: diabetes
masking: {groups: 1}
model: {kind: numpy-mlp, hidden: 3}
data: schema.yaml
training: {optimizer: sgd, learning_rate: 0.5, epochs: 2, batch_size: 16}
server: {step: fedadam, learning_rate: 0.1, beta_1: 0.9, beta_2: 0.99, epsilon: 0.001, initial_preconditioner_value: 0}
aggregation: {rule: norm-bound, norm: 10}
quantisation: {f: 24, bound: 1073741824}
max_examples: 1000
metrics: [auc, recall.each]
worst: 100
stop: {metric: auc, direction: max, target: 1.0, patience: 2, min_delta: 0.001}
scoring: {rule: standing, cap_percent: 150, checking_percent: 20}
budget: 450
horizon_rounds: 5
"""


class Stopped(Exception):  # noqa: N818
    """A process that ends in the middle of a step."""


def write_table(path: Path, seed: int) -> None:
    """Write 60 patients, of whom those with much glucose are sick."""
    generator = random.Random(seed)
    rows = ["age,glucose,sex,sick"]
    for _ in range(60):
        glucose = generator.randrange(60, 400)
        rows.append(f"{generator.randrange(20, 90)},{glucose},{generator.choice('fm')},{'ny'[glucose > 200]}")
    path.write_text("\n".join(rows) + "\n")


def ledger_of(home: Path, organisation: str, use: Callable[[FLLedger, BlobStore, BlobReader], None]) -> None:
    """Call `use` with an organisation's ledger, its store, and a reader of everybody's."""
    settings = ConnectionProfile.load(home / organisation).participant
    store = BlobStore(settings.store)
    with connect(home / organisation) as gateway:
        others = {msp_id: BlobStore(url) for msp_id, url in settings.others.items()}
        use(FLLedger.on(gateway.network("fl")), store, BlobReader(store, others))


def run(home: Path, task: str, on_step: Callable[[str, str, int], None] | None = None) -> list[str]:
    """Let all organisations take part until the task ends; return the digests of its last model, if it did."""

    def take_part(organisation: str) -> str:
        trainer = NumpyTrainer(home / f"{organisation}.csv", 0.2)
        with Participant.connect(home / organisation, trainer=trainer, on_step=on_step) as me:
            try:
                return me.run(task).digest
            except Stopped:
                return ""

    with ThreadPoolExecutor() as organisations:
        return list(organisations.map(take_part, ORGANISATIONS))


def create(home: Path, task: str) -> None:
    """Count everybody's data, and create the task."""
    (home / "task.yaml").write_text(TASK % task)
    draft = read_task_file(home / "task.yaml")
    ledger_of(home, "org1", lambda ledger, store, reader: count_data(ledger, store, reader, draft))
    run(home, f"{task}-data")

    def finish(ledger: FLLedger, store: BlobStore, reader: BlobReader) -> None:
        create_task(ledger, store, "Org1MSP", count_data(ledger, store, reader, draft))

    ledger_of(home, "org1", finish)


def prepare(home: Path) -> None:
    """Register everybody, declare everybody's data and issue what the tasks pay."""
    (home / "schema.yaml").write_text(SCHEMA)
    for number, organisation in enumerate(ORGANISATIONS, 1):
        table = home / f"{organisation}.csv"
        write_table(table, number)

        def register(ledger: FLLedger, *_: object, number: int = number, table: Path = table) -> None:
            if number == 1:
                ledger.init_consortium()
            ledger.register(f"Hospital {number}", "a hospital that was made up")
            digest = hashlib.sha256(table.read_bytes()).hexdigest()
            ledger.declare("diabetes", 1, digest=digest, num_examples=60)
            ledger.issue("budget", "Org1MSP", BUDGET)

        ledger_of(home, organisation, register)


def stop_in_round_2(step: str, _task: str, number: int) -> None:
    """End a process when the ledger knows its update, which lies in its private folder alone."""
    if (step, number) == ("submitted", 2):
        raise Stopped


def digests(home: Path, task: str) -> list[str]:
    """Return the digests of a task's committed models."""
    digests: list[str] = []
    ledger_of(home, "org1", lambda ledger, *_: digests.extend(model.digest for model in ledger.models(task)))
    return digests


def leave(folder: Path) -> None:
    """Write ``network.tar.xz``, ``whole.tar.xz`` and ``expected.json`` into a folder."""
    with tempfile.TemporaryDirectory() as temporary:
        home, copy, whole = Path(temporary, "home"), Path(temporary, "copy"), Path(temporary, "whole.tar")
        with Network(3, directory=home) as network:
            prepare(home)
            create(home, "whole")
            run(home, "whole")
            with connect(network.organization("org1")) as gateway:
                settings = ConnectionProfile.load(home / "org1").participant
                others = {msp_id: BlobStore(url) for msp_id, url in settings.others.items()}
                reader = BlobReader(BlobStore(settings.store), others)
                audit.export(gateway.network("fl"), "fl", "whole", whole, reader)
            create(home, "half")
            run(home, "half", stop_in_round_2)
            expected = {"whole": digests(home, "whole")}
        shutil.rmtree(home / "logs")
        shutil.copytree(home, copy)
        with Network(3, directory=copy):
            run(copy, "half")
            expected["half"] = digests(copy, "half")
        verified = audit.verify(whole)
        assert verified.findings == ()
        expected |= {"blocks": verified.blocks, "transactions": verified.transactions}
        folder.mkdir(parents=True, exist_ok=True)
        pack(home, folder / "network.tar.xz")
        (folder / "whole.tar.xz").write_bytes(lzma.compress(whole.read_bytes(), preset=9))
        (folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")


def pack(home: Path, file: Path) -> None:
    with tarfile.open(file, "w:xz", preset=9) as archive:
        archive.add(home, ".", filter=_nobody)


def _nobody(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
