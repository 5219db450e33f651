"""An unattended task of thousands of rounds: only the ledger grows, and by the same amount in each round."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import islice, pairwise
from pathlib import Path

import pytest
from devnet_tasks import Tasks, three_organisations
from organisations import ORGANISATIONS
from soaking import SOAKING

PROGRAM = Path(__file__).with_name("organisation_process.py")
ROUNDS = int(os.environ.get("YEAR_ROUNDS", "2000"))
HORIZON = 5
AWAY, FAILING = 9, 4
"""Of ten rounds, the one in which an organisation is away, and the one in which a store is."""

Measured = dict[str, int]


@pytest.fixture(scope="module")
def tasks() -> Iterator[Tasks]:
    with three_organisations() as started:
        yield started


def taken(folder: Path) -> int:
    """Return the bytes below a folder, those of the folders themselves included."""
    size = 0
    for place, folders, files in os.walk(folder):  # passes over folders that are deleted meanwhile
        for name in (*folders, *files):
            with suppress(FileNotFoundError):
                size += (Path(place) / name).lstat().st_size
    return size


def family(process: int) -> list[int]:
    """Return a process and all that it has started."""
    pids = [process]
    for parent in pids:
        for thread in Path(f"/proc/{parent}/task").iterdir():
            with suppress(OSError):  # it has ended meanwhile
                pids += map(int, (thread / "children").read_text().split())
    return pids


def memory(process: int) -> int:
    """Return the kilobytes that a process holds and nobody else does."""
    lines = Path(f"/proc/{process}/smaps_rollup").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith("Private_"))


def measured(tasks: Tasks, processes: dict[str, subprocess.Popen[bytes]]) -> Measured:
    measured: Measured = {}
    for msp_id in ORGANISATIONS:
        measured[f"store of {msp_id}, bytes"] = taken(tasks.folder(msp_id) / "blobs")
        measured[f"private folder of {msp_id}, bytes"] = taken(tasks.folder(msp_id) / "private")
    for msp_id, process in (processes | tasks.network._processes).items():
        everybody = family(process.pid)
        measured[f"memory of {msp_id}, kB"] = sum(map(memory, everybody))
        measured[f"files of {msp_id}, open"] = sum(len(list(Path(f"/proc/{pid}/fd").iterdir())) for pid in everybody)
    return measured


def surplus(tasks: Tasks, task: str, msp_id: str) -> dict[str, str]:
    """Return what lies in a store and is past the horizon, by digest: where the ledger names it."""
    ledger, named = tasks.ledgers["Org1MSP"], {}
    models = {model.j: model for model in ledger.models(task)}
    for model in models.values():
        named |= {model.digest: f"model {model.j}", model.state or "": f"state {model.j}"}
    for round_ in ledger.rounds(task):
        for update, reveal in ledger.updates(task, round_.number):
            if reveal is not None:
                about = (
                    f"update of {update.participant} in round {round_.number}, {round_.status}, for model {round_.j}"
                )
                named[reveal.digest] = about
    first = max(models) - HORIZON
    kept = {digest for j in {0, *range(first, max(models) + 1)} for digest in (models[j].digest, models[j].state)}
    kept |= {digest for digest, about in named.items() if "update" in about and int(about.split()[-1]) > first}
    lying = {path.name for path in (tasks.folder(msp_id) / "blobs").iterdir()}
    return {digest: named.get(digest, "nothing that the ledger names") for digest in lying - kept}


def height(tasks: Tasks) -> int:
    with tasks.network.gateway("org1") as gateway:
        return gateway.network(tasks.network.channel).height()


def block_sizes(tasks: Tasks, rounds: Mapping[int, int]) -> list[float]:
    """Return the mean bytes of the blocks that a round adds, between each two of these rounds.

    Args:
        rounds: How many models there were, by the ledger's height then.
    """
    heights = sorted(rounds)
    with tasks.network.gateway("org1") as gateway:
        network = gateway.network(tasks.network.channel)
        sums = []
        for begin, end in pairwise(heights):
            with network.block_events(start_block=begin) as blocks:
                sums.append(sum(block.ByteSize() for block in islice(blocks, end - begin)))
    return [total / (rounds[end] - rounds[begin]) for total, (begin, end) in zip(sums, pairwise(heights), strict=True)]


@pytest.mark.soak
@pytest.mark.timeout(4 * 3600)
@pytest.mark.skipif(not SOAKING, reason="takes hours; `make soak` runs it")
def test_only_the_ledger_grows_during_a_long_task(tasks: Tasks, record_property: Callable[[str, object], None]) -> None:
    task = tasks.create("year", rounds=ROUNDS, min_updates=2, patience_s=1, horizon_rounds=HORIZON)
    shown = tasks.folder("Org2MSP") / "shown"
    shown.symlink_to("blobs")
    for msp_id in ORGANISATIONS:
        file = tasks.folder(msp_id) / "participant.json"
        file.write_text(file.read_text().replace("../org2/blobs", "../org2/shown"))
    ledger = tasks.ledgers["Org1MSP"]
    processes = {
        msp_id: subprocess.Popen([sys.executable, str(PROGRAM), str(tasks.folder(msp_id)), str(index), task])
        for index, msp_id in enumerate(ORGANISATIONS)
    }
    first = max(ROUNDS // 10, 4 * HORIZON)  # before, not everything is there yet that stays
    windows = {first: "early", ROUNDS - 20: "late"}
    samples: dict[str, list[Measured]] = defaultdict(list)
    heights: dict[int, int] = {}
    marks = [first, ROUNDS // 2, ROUNDS - 20]
    last, changed = -1, time.monotonic()
    try:
        while last < ROUNDS:
            ended = [msp_id for msp_id, process in processes.items() if process.poll()]
            assert not ended, f"{ended} ended after model {last}"
            assert time.monotonic() - changed < 600, f"nothing was committed for ten minutes after model {last}"
            time.sleep(0.05)
            j = ledger.latest_model(task).j
            name = next((name for begin, name in windows.items() if begin <= j < begin + 10), None)
            if name is not None:
                samples[name].append(measured(tasks, processes))
            if j == last:
                continue
            last, changed = j, time.monotonic()
            stopped = j % 10 == AWAY and j < ROUNDS - 10
            processes["Org3MSP"].send_signal(signal.SIGSTOP if stopped else signal.SIGCONT)
            shown.unlink()
            shown.symlink_to("away" if j % 10 == FAILING else "blobs")
            if marks and j >= marks[0]:
                heights[height(tasks)] = j
                marks.pop(0)
        assert [process.wait(timeout=600) for process in processes.values()] == [0, 0, 0]
    finally:
        for process in processes.values():
            process.send_signal(signal.SIGCONT)
            process.kill()
            process.wait()
    left = {msp_id: surplus(tasks, task, msp_id) for msp_id in ORGANISATIONS}
    # the least of ten rounds, because between a commit and the deletion that follows there is more
    early, late = (
        {what: min(sample[what] for sample in samples[name]) for what in samples[name][0]} for name in windows.values()
    )
    each = block_sizes(tasks, heights)
    record_property("count", ROUNDS)
    record_property("early and late", {what: (early[what], late[what]) for what in early})
    record_property("ledger bytes a round", [round(size) for size in each])
    # blob by blob: within the horizon there may be runs that were aborted, and past it lies the best model alone
    assert all(len(blobs) <= 1 for blobs in left.values()), left
    grown = {what: (early[what], late[what]) for what in early if late[what] > 1.1 * early[what]}
    assert not {what: sizes for what, sizes in grown.items() if not what.startswith("store")}
    assert each[1] < 1.5 * each[0]  # on a busy machine patience ends more often, and votes take room, too
