"""Benchmark the processor time of each page of the web interface, over a large ledger.

`python -m bench.coordinator [ROUNDS] [ORGANISATIONS]`, by default 1000 and 64.

The records are generated, and written directly to the SQLite copy of the ledger that the pages read.
"""

from __future__ import annotations

import asyncio
import hashlib
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from fabric_fl.ledger.mirror import Call, CopiedBlock, Mirror
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages
from fabric_fl.web.state import Service
from fabric_fl.web.views.home import home_route
from fabric_fl.web.views.members import member_routes
from fabric_fl.web.views.network import network_routes
from fabric_fl.web.views.task_details import detail_routes
from fabric_fl.web.views.tasks import task_routes
from fl_chaincode.caller import Caller
from fl_chaincode.codec import Record
from fl_chaincode.records import (
    Attestation,
    Consortium,
    Escrow,
    Head,
    Model,
    Opening,
    Participant,
    Reveal,
    Round,
    Settlement,
    Task,
    Update,
)

TASK = "large"
REPEATS = 9


def main() -> None:
    """Fill the web interface's local ledger database with synthetic rounds, and time the rendering of each page."""
    rounds, organisations = (int(argument) for argument in [*sys.argv[1:], "1000", "64"][:2])
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as folder:
        mirror = Mirror(Path(folder) / "copy.sqlite")
        mirror.prepare()
        begun = time.perf_counter()
        previous = b""
        for number, calls in enumerate(blocks(rounds, [f"Org{number}MSP" for number in range(1, organisations + 1)])):
            digest = hashlib.sha256(str(number).encode()).digest()
            assert mirror.apply(CopiedBlock(number, digest, previous, tuple(calls)))
            previous = digest
        took = time.perf_counter() - begun
        print(f"{rounds} rounds of {organisations} organisations, copied in {took:.0f} s")
        print(f"{mirror.path.stat().st_size / 1e6:.0f} MB")
        service = Service(None, "fl", Caller("Org1MSP"), mirror)  # type: ignore[arg-type]  # nobody follows it
        pages = Pages(service)
        for path in paths(rounds):
            times = [asyncio.run(time_page(service, pages, path)) for _ in range(REPEATS)]
            print(f"{statistics.median(times) * 1000:6.0f} ms  {path}")


def paths(rounds: int) -> tuple[str, ...]:
    """Return the URL paths of the web interface's pages whose rendering is timed, for a task with `rounds` rounds."""
    of_task = ("", "/report", f"/rounds/{rounds}", f"/rounds/{rounds // 2}", "/pay", "/pay/Org2MSP")
    return (
        "/",
        "/tasks",
        *(f"/tasks/{TASK}{end}" for end in of_task),
        "/participants",
        "/participants/Org2MSP",
        "/todo",
        "/tokens",
    )


async def time_page(service: Service, pages: Pages, path: str) -> float:
    """Return the processor seconds for rendering one page, without a network connection."""
    service.changes.notify(immediately=True)  # Invalidate the cached pages.
    sent: list[Any] = []

    async def send(message: Any) -> None:
        sent.append(message)

    reader = cast(Organisation, SimpleNamespace(signs=False, members=None))  # all that these pages ask for
    others = (
        *member_routes(service, pages, reader),
        *network_routes(service, pages),
        *task_routes(service, pages),
        *detail_routes(service, pages),
    )
    routes = (home_route(service, pages, reader, None, None), *others)
    for route in routes:
        match, matched = route.matches({"type": "http", "method": "GET", "path": path, "root_path": ""})
        if match.value == 2:
            scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": [], "state": {}}
            scope["app"] = SimpleNamespace(routes=routes)
            begun = time.process_time()
            await route.app(scope | dict(matched), None, send)  # type: ignore[arg-type]  # a GET is not read
            took = time.process_time() - begun
            assert sent[0]["status"] == 200
            return took
    raise AssertionError(path)


def blocks(rounds: int, organisations: list[str]) -> Iterator[list[Call]]:
    """Yield a synthetic ledger as one list of transactions per block: a task's creation, then a block per round.

    The benchmark times the pages of the web interface over this ledger.
    """
    everybody = tuple(organisations)
    model = {"kind": "keras", "architecture": "{}", "loss": "log_loss", "initial": text(0), "size": 99}
    value = {
        "schema": 1,
        "id": TASK,
        "trainers": organisations,
        "validators": organisations,
        "sponsor": everybody[0],
        "q": len(everybody) // 2 + 1,
        "k": len(everybody),
        "min_updates": 2,
        "rounds": 2 * rounds,
        "patience_s": 60,
        "model": model,
        "server": {"step": "fedavg", "learning_rate": "1"},
        "training": {"optimizer": "sgd", "learning_rate": "0.1", "epochs": 1, "batch_size": 16},
        "quantisation": {"f": 24, "bound": 2**27},
        "max_examples": 1000,
        "aggregation": {"rule": "none"},
        "scoring": {"rule": "leave-one-out", "cap_percent": 200},
        "budget": 10**6,
        "horizon_rounds": 10,
    }
    people = [Participant(msp_id, f"Hospital {msp_id}", "A hospital", ("trainer",), "active") for msp_id in everybody]
    first = [Task.from_json(value), Escrow(TASK, everybody[0], 10**6), Consortium(everybody), *people]
    yield [call("tasks:Create", 1, 0, *first)]
    for number in range(1, rounds + 1):
        yield list(calls_of_round(number, everybody, last=number == rounds))


def calls_of_round(number: int, everybody: tuple[str, ...], *, last: bool) -> Iterator[Call]:
    """Yield the made-up transactions of one round, such as every organisation's update, attestation and scores."""
    base, result = text(number - 1), text("result", number)
    none: dict[str, str] = {}
    for index, msp_id in enumerate(everybody):
        update = Update(TASK, number, msp_id, text(number, msp_id))
        yield call("updates:Submit", number, index, update)
        yield call(
            "updates:Reveal", number, index, Reveal(TASK, number, msp_id, text(number, msp_id), 99, 100, text(msp_id))
        )
        attested = (1, 1, result, everybody, none, text(number), text("state", number), (), text(msp_id), text(msp_id))
        yield call("attestations:Submit", number, index, Attestation(TASK, number, msp_id, *attested))
        scores = dict.fromkeys(everybody, 1000 + index)
        loss = {"loss": 900_000 // number + index}
        yield call("scores:Open", number, index, Opening(TASK, number, msp_id, text(msp_id), scores, loss))
    q = len(everybody) // 2 + 1
    round_ = (everybody, (), 2, everybody, q, "committed", 1, everybody, everybody, ())
    model = (
        number,
        number,
        1,
        base,
        text(number),
        text("state", number),
        everybody,
        none,
        result,
        text("a"),
        everybody,
    )
    pay = (
        number,
        100,
        dict.fromkeys(everybody, 1000),
        dict.fromkeys(everybody, 1),
        everybody,
        {"loss": 900_000 // number},
    )
    records: list[Record] = [
        Round(TASK, number, number, base, *round_),
        Model(TASK, *model),
        Settlement(TASK, number, *pay),
    ]
    if last:
        opened = (everybody, (), 2, everybody, q, "open", 0, None, None, ())
        records.append(Round(TASK, number + 1, number + 1, text(number), *opened))
        records.append(Head(TASK, "running", number + 1, number, text(number), text("state", number), ()))
    yield call("rounds:Commit", number, 99, *records)


def call(function: str, number: int, index: int, *records: Record) -> Call:
    """Return a synthetic transaction of the chaincode function `function`, whose write set is `records`.

    `number` is the round's number, and `index` the transaction's position in the round.
    """
    writes: dict[str, bytes | None] = {record.key: record.encode() for record in records}
    moment = 1_700_000_000_000 + number * 60_000 + index * 100
    return Call(text(function, number, index), function, "Org1MSP", "user", ("Org1MSP",), moment, TASK, number, writes)


def text(*parts: object) -> str:
    """Return a deterministic SHA-256 hex string for the arguments, to stand in for a digest or ID."""
    return hashlib.sha256(repr(parts).encode()).hexdigest()


if __name__ == "__main__":
    main()
