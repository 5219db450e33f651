"""Benchmark out-of-core training: the same task from files under a memory limit, and from memory without one.

    python -m bench.files ORGANISATION_FOLDER DATA_FOLDER LIMIT

takes part for one organisation. LIMIT is how many bytes of data the process may hold (`RLIMIT_DATA`); 0 reads the files
into memory first, without a limit.
"""

from __future__ import annotations

import json
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import numpy as np

from bench.contract_calls import specification
from bench.results import Result
from bench.usage import peak_memory
from fabric_fl import Participant
from fabric_fl.aggregation import write
from fabric_fl.blobs import BlobStore
from fabric_fl.data.arrayfile import ArrayWriter
from fabric_fl.learning import NumpyTrainer, describe_mlp
from fabric_fl.ledger import FLLedger
from fabric_fl.testing import Network
from hlf.gateway import connect

TASK = "images"
ORGANISATIONS = 3
FEATURES = 256
ROWS = 640_000  # of float64: 1.3 GB
PART = 16_000
SHARE = 4


def measure() -> list[Result]:
    """Train the same task from memory and from files on disk, and compare peak memory and CPU time."""
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        folder = Path(temporary)
        size = _write_random_arrays(folder)
        answers = {kind: _run(folder, limit) for kind, limit in (("memory", 0), ("files", size // SHARE))}
    if len({answer["digest"] for measured in answers.values() for answer in measured}) != 1:
        raise RuntimeError("the models from files and from memory differ")
    digest = answers["files"][0]["digest"][:16]
    results = []
    for name, unit in (("peak", "MB"), ("processor time", "s")):
        for kind, measured in answers.items():
            note = f"{size / 1e6:.0f} MB of data, model {digest}…"
            note += f", at most {size / SHARE / 1e6:.0f} MB in the process" if kind == "files" else ""
            value = max(answer[name] for answer in measured)
            results.append(Result(f"{name} of a participant, data from {kind}", value, unit=unit, note=note))
    return results


def _write_random_arrays(folder: Path) -> int:
    """Write random training data to x.npy and y.npy in `folder`, and return the size of x.npy in bytes."""
    random = np.random.default_rng(0)
    with (
        ArrayWriter(folder / "x.npy", np.dtype(np.float64), (FEATURES,)) as x,
        ArrayWriter(folder / "y.npy", np.dtype(np.uint8)) as y,
    ):
        for _ in range(0, ROWS, PART):
            part = random.random((PART, FEATURES))
            x.append(part)
            y.append(part[:, 0] > 0.5)
    return (folder / "x.npy").stat().st_size


def _run(data: Path, limit: int) -> list[dict[str, Any]]:
    """Train the benchmark's task on the files in `data`, with a process per organisation and a memory `limit`.

    Return a dict per organisation, with the digest of its final model, its peak memory and its CPU time.
    """
    with Network(ORGANISATIONS, command=None, time_limit=600) as network:
        ledgers = []
        for name in network.names:
            with connect(network.organization(name)) as gateway:
                ledgers.append(FLLedger.on(gateway.network(network.channel)))
                if len(ledgers) == 1:
                    ledgers[0].init_consortium()
                ledgers[-1].register(name)
        described = describe_mlp([FEATURES, 1])
        file = write(described.initial, data / "initial.safetensors")
        BlobStore(network.organization("org1") / "blobs").put(file.path, file.digest)
        with connect(network.organization("org1")) as gateway:
            FLLedger.on(gateway.network(network.channel)).create_task(
                _task_specification(network.msp_ids, described.to_spec(file))
            )
        processes = [
            subprocess.Popen(
                [sys.executable, "-m", "bench.files", str(network.organization(name)), str(data), str(limit)],
                stdout=subprocess.PIPE,
            )
            for name in network.names
        ]
        return [json.loads(process.communicate()[0]) for process in processes]


def _task_specification(members: tuple[str, ...], model: dict[str, Any]) -> dict[str, Any]:
    """Return the specification of the two-round task that the out-of-core benchmark trains."""
    return specification(
        TASK,
        members,
        members,
        min_updates=len(members),
        rounds=2,
        patience_s=3600,
        model=model,
        training={"optimizer": "sgd", "learning_rate": "0.1", "epochs": 1, "batch_size": 256},
        quantisation={"f": 24, "bound": 2**30},
        max_examples=ROWS,
        scoring={"rule": "none"},
        horizon_rounds=2,
    )


def main() -> None:
    """Take part in the benchmark's task under a memory limit, and print the model's digest, memory and CPU time."""
    organisation, folder, limit = Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3])
    data: Any = folder
    if limit:
        resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
    else:
        data = (np.load(folder / "x.npy"), np.load(folder / "y.npy"))
    with Participant.connect(organisation, trainer=NumpyTrainer(data)) as me:
        model = me.run(TASK)
    print(json.dumps({"digest": model.digest, "peak": peak_memory() / 1e6, "processor time": time.process_time()}))


if __name__ == "__main__":
    main()
