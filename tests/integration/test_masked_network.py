"""Masked tasks on devnet: real processes killed at any step, and six organisations in two groups, one of them away."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from organisations import task_specification, trainer
from processor import patience_s
from task_processes import Network, each_or_all, finish, running_network, undisturbed
from waiting import wait_for

from fabric_fl import Participant, testing
from fabric_fl.audit import replay_task
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.ledger import FLLedger
from fabric_fl.network.consortium import Consortium
from hlf.profile import ConnectionProfile

STEPS = ("joined", "trained", "journaled", "submitted", "published", "aggregated", "attested")
MASKED: dict[str, Any] = {"masking": {"groups": 1}, "scoring": {"rule": "none", "cap_percent": 200}, "budget": 0}


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    consortium = Consortium.default(3).on_free_ports()
    with running_network(tmp_path_factory.mktemp("network"), consortium, "devnet") as started:
        yield started


@pytest.mark.soak
@pytest.mark.parametrize("steps", each_or_all(STEPS), ids=" ".join)
def test_a_member_killed_after_a_step_goes_on_to_the_same_model_with_one_masked_blob_a_round(
    steps: tuple[str, ...], network: Network, tmp_path: Path
) -> None:
    task = f"masked-{steps[0]}-{len(steps)}"
    network.create_task(task, rounds=3, **MASKED)
    others = [network.start(0, task), network.start(2, task)]
    private = ConnectionProfile.load(network.folders[1]).participant.private / task
    before: dict[Path, Any] = {}
    for _ in network.kill_after(task, steps):
        before = {path: json.loads(path.read_text()) for path in private.glob("*/update.json")} | before
    finish([*others, network.start(1, task)])

    assert network.digests(task) == undisturbed(task, tmp_path, rounds=3, **MASKED)
    ledger = network.ledgers["Org1MSP"]
    assert {round_.status for round_ in ledger.rounds(task)} == {"committed"}
    assert all(json.loads(path.read_text()) == entry for path, entry in before.items())
    for number in (1, 2, 3):
        reveal = ledger.update(task, number, "Org2MSP").reveal
        assert reveal is not None
        assert reveal.digest == json.loads((private / f"{number:08d}" / "update.json").read_text())["digest"]


def test_one_of_two_groups_waits_for_an_absent_member_until_it_returns(tmp_path: Path) -> None:
    names = [f"Org{number}MSP" for number in range(1, 7)]
    away = names[5]
    with testing.Network(6, command=None) as network, ExitStack() as resources:
        folders = {name: network.organization(f"org{number}") for number, name in enumerate(names, start=1)}
        ledgers = {}
        for name, folder in folders.items():
            gateway = resources.enter_context(network.gateway(folder.name))
            ledgers[name] = FLLedger.on(gateway.network(network.channel))
        ledgers[names[0]].init_consortium()
        for name, ledger in ledgers.items():
            ledger.register(name)
        store = BlobStore(ConnectionProfile.load(folders[names[0]]).participant.store)
        shape = {"trainers": names, "validators": names[:3], "k": 6, "min_updates": 3, "rounds": 3}
        shape |= {"patience_s": patience_s(2)}
        masked = MASKED | {"masking": {"groups": 2}}
        task = ledgers[names[0]].create_task(task_specification(tmp_path, store, **shape, **masked))
        (waiting,) = (group for group in task.groups if away in group)
        others = [name for name in names if name not in waiting]

        class GoneError(Exception):
            """The member's process has ended."""

        def leave(step: str, _task: str, _number: int) -> None:
            if step == "joined":
                raise GoneError

        failures: dict[str, BaseException] = {}

        def take_part(name: str, on_step: Any = None) -> None:
            try:
                with Participant.connect(folders[name], trainer=trainer(names.index(name)), on_step=on_step) as me:
                    me.run(task.id)
            except BaseException as failure:
                failures[name] = failure

        threads = [
            threading.Thread(target=take_part, args=(name, leave if name == away else None), daemon=True)
            for name in names
        ]
        for thread in threads:
            thread.start()
        ledger = ledgers[names[0]]
        wait_for(lambda: ledger.latest_model(task.id).j >= 1, 120)
        first = ledger.model(task.id, 1)
        assert first.included == tuple(sorted(others))
        assert first.refused == {name: "FL-MASK-GROUP" for name in waiting if name != away}
        assert ledger.round(task.id, first.round).missed == (away,)
        assert list(map(type, failures.values())) == [GoneError]
        failures.clear()
        back = threading.Thread(target=take_part, args=(away,), daemon=True)
        back.start()
        for thread in [*threads, back]:
            thread.join(timeout=120)
        assert failures == {}
        assert ledger.status(task.id).head.status == "finished"

        stores = {name: BlobStore(ConnectionProfile.load(folders[name]).participant.store) for name in names}
        reader = BlobReader(BlobStore(tmp_path / "auditor"), stores)
        assert replay_task(ledger, reader, task.id, tmp_path / "replay").identical
