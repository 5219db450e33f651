"""Rounds of real devices over TLS give the same bytes in any order, whichever process is killed."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from plants import NETWORK, SEED, TASK, Plant, steps

from fabric_fl.aggregation import quantise
from fabric_fl.devices import DeviceTrainer
from fabric_fl.devices.errors import DeviceError
from fabric_fl.learning import DataError, ModelError, NumpyTrainer, TrainingTask
from fl_device.client import Device
from fl_device.errors import DeviceError as Refusal


def gather(trainer: DeviceTrainer, machines: list[Device], task: TrainingTask = TASK) -> None:
    """Let all machines call until their round has ended."""
    while not trainer.answers_at_once(task, NETWORK.initial, SEED):
        for machine in machines:
            steps(machine)


def test_the_update_is_the_mean_of_what_each_device_learns(plant: Plant) -> None:
    trainer = plant.start()
    whole = replace(TASK, batch_size=64)  # all examples at once, so that their order does not matter
    gather(trainer, [plant.machine(name) for name in plant.names], whole)

    result = trainer.train(whole, NETWORK.initial, SEED)

    assert result.num_examples == 20 + 21 + 22 + 23
    alone = []
    for name in plant.names:
        with np.load(plant.folder / f"{name}.npz") as data:
            own = NumpyTrainer((data["x"], data["y"])).train(whole, NETWORK.initial, 0)
        alone.append((own.num_examples, quantise(own.delta, 24, 1 << 30)))
    for name in result.delta.names:
        expected = sum(number * np.asarray(delta[name], np.float64) for number, delta in alone) / 86 / 2**24
        assert np.allclose(result.delta[name], expected, rtol=0, atol=2**-23)
        assert np.abs(expected).max() > 2**-10


def test_changes_beyond_64_reach_the_organisation_unclipped(plant: Plant) -> None:
    trainer, fast = plant.start(), replace(TASK, batch_size=64, epochs=1, learning_rate="100000")
    gather(trainer, [plant.machine(name) for name in plant.names], fast)

    assert 1000 < np.abs(trainer.train(fast, NETWORK.initial, SEED).delta.flat()).max() < 2**20


def test_mean_is_identical_for_any_arrival_order_and_any_service_restart(
    plant: Plant, tmp_path_factory: pytest.TempPathFactory
) -> None:
    trainer = plant.start()
    gather(trainer, [plant.machine(name) for name in plant.names])
    expected = plant.mean()
    (terms,) = (plant.folder / "devices" / "wear").glob("*.json")
    kept = plant.folder / "devices" / "wear" / terms.stem

    machines = {name: plant.machine(name) for name in plant.names}
    for killed in range(1, len(plant.names) + 1):  # the service dies after so many updates
        kept.unlink()
        trainer = plant.start()
        machines = {name: plant.machine(name) for name in reversed(plant.names)}
        assert not trainer.answers_at_once(TASK, NETWORK.initial, SEED)
        for machine in list(machines.values())[:killed]:
            steps(machine, 2)
        trainer = plant.start()  # with no sums; devices that live on send again what they have
        for name, machine in machines.items():
            machine._identity = plant.identity(name)
            machine._address = machine._address._replace(netloc=plant.identity(name).url.removeprefix("https://"))
        gather(trainer, list(machines.values()))

        assert plant.mean() == expected


def test_restarted_device_sends_the_same_update(plant: Plant) -> None:
    trainer = plant.start()
    gather(trainer, [plant.machine(name) for name in plant.names])
    expected = plant.mean()
    for path in (plant.folder / "devices" / "wear").iterdir():
        if not path.suffix:
            path.unlink()
    trainer = plant.start()
    assert not trainer.answers_at_once(TASK, NETWORK.initial, SEED)
    sent: list[str] = []

    def dies(machine: Device, step: str) -> None:
        """Let a machine die before it makes the call whose path begins so."""
        call = machine._send_request

        def until(method: str, path: str, *rest: object, **named: object) -> object:
            if path.startswith(step):
                raise KeyboardInterrupt
            sent.append(path)
            return call(method, path, *rest, **named)

        machine._send_request = until
        with pytest.raises(KeyboardInterrupt):
            machine.step()

    for name in plant.names:
        for step in ("/v1/work", "/v1/models", "/v1/updates"):
            dies(plant.machine(name), step)
    gather(trainer, [plant.machine(name) for name in plant.names])

    assert sum(path.startswith("/v1/models") for path in sent) == len(plant.names)
    assert plant.mean() == expected


def test_a_repeated_call_gives_the_same_bits_and_no_update_is_on_any_disk(plant: Plant) -> None:
    trainer = plant.start()
    machines = [plant.machine(name) for name in plant.names]
    gather(trainer, machines)
    first = trainer.train(TASK, NETWORK.initial, SEED)

    again = plant.start().train(TASK, NETWORK.initial, SEED)  # nobody calls any more

    assert again.num_examples == first.num_examples
    assert all(np.array_equal(again.delta[name], first.delta[name]) for name in first.delta.names)
    updates = [machine._update for machine in machines]
    assert len(set(updates)) == len(plant.names)
    for path in plant.folder.rglob("*"):
        if path.is_file():
            assert not any(update[:64] in path.read_bytes() for update in updates), path


def test_round_repeated_without_one_device_reveals_nothing_about_it(plant: Plant) -> None:
    from fabric_fl.devices.registry import Register

    trainer = plant.start(least=3)
    gather(trainer, [plant.machine(name) for name in plant.names])
    first = trainer.train(TASK, NETWORK.initial, SEED)
    with Register(plant.folder / "devices") as command:
        command.remove("press-0")

    for task in (TASK, replace(TASK, id="wear-2")):  # the round again, and a task that goes on from the same model
        assert trainer.answers_at_once(task, NETWORK.initial, SEED + 1)  # nobody is asked
        again = trainer.train(task, NETWORK.initial, SEED + 1)
        assert again.num_examples == first.num_examples == 20 + 21 + 22 + 23
        assert all(np.array_equal(again.delta[name], first.delta[name]) for name in first.delta.names)


def test_another_task_asks_again_once_enough_devices_have_other_data(plant: Plant) -> None:
    trainer = plant.start(least=3)
    gather(trainer, [plant.machine(name) for name in plant.names])
    later = replace(TASK, id="wear-2")
    for name, other in zip(plant.names, plant.names[1:], strict=False):  # three now have what their neighbour had
        steps(plant.machine(name, f"{other}.npz"))

    assert not trainer.answers_at_once(later, NETWORK.initial, SEED)
    assert trainer.answers_at_once(TASK, NETWORK.initial, SEED + 1)  # a round of the same task is never asked twice


def test_a_removed_device_stays_out(plant: Plant) -> None:
    from fabric_fl.devices.registry import Register

    trainer = plant.start(least=3)
    for name in plant.names:
        steps(plant.machine(name))
    with Register(plant.folder / "devices") as command:
        command.remove("press-0")

    with pytest.raises(Refusal, match="does not know press-0") as refused:
        plant.machine("press-0").step()
    assert refused.value.code == "FL-DEVICE-REFUSED"
    gather(trainer, [plant.machine(name) for name in plant.names[1:]])
    assert trainer.train(TASK, NETWORK.initial, SEED).num_examples == 21 + 22 + 23


def test_round_ends_without_silent_devices_after_its_time_limit(plant: Plant) -> None:
    trainer = plant.start(within=0, least=2)
    for name in plant.names:
        steps(plant.machine(name))
    assert not trainer.answers_at_once(TASK, NETWORK.initial, SEED)
    steps(plant.machine("press-0"))
    assert not trainer.answers_at_once(TASK, NETWORK.initial, SEED)  # of one alone nothing is told
    steps(plant.machine("press-1"))

    assert trainer.answers_at_once(TASK, NETWORK.initial, SEED)
    late = plant.machine("press-2")
    assert late.step() > 0  # there is nothing to do any more


def test_device_trainer_rejects_unsupported_tasks_before_joining(plant: Plant) -> None:
    trainer = plant.start()
    for change, code in (
        ({"kind": "keras"}, "FL-MODEL-KIND"),
        ({"optimizer": "adam"}, "FL-MODEL-OPTION"),
    ):
        with pytest.raises(ModelError) as refused:
            trainer.check(replace(TASK, **change), NETWORK.initial)
        assert refused.value.code == code
    with pytest.raises(DataError, match="no file of held-out records"):
        trainer.evaluate(TASK, NETWORK.initial)


def test_a_service_without_devices_or_on_a_port_that_is_taken_says_so(plant: Plant, tmp_path: Path) -> None:
    with pytest.raises(DeviceError) as refused:
        DeviceTrainer(tmp_path / "none", "127.0.0.1:0")
    assert refused.value.code == "FL-DEVICE-NONE"
    host, port = plant.start().address
    for address in (f"{host}:{port}", "8443", "127.0.0.1:x"):
        with pytest.raises(DeviceError) as refused:
            DeviceTrainer(plant.folder / "devices", address)
        assert refused.value.code == "FL-DEVICE-LISTEN"


@pytest.mark.parametrize("task", ["wear", "wear-2"])
def test_a_reused_update_gets_a_warning(plant: Plant, task: str, caplog: pytest.LogCaptureFixture) -> None:
    trainer = plant.start()
    gather(trainer, [plant.machine(name) for name in plant.names])
    trainer.train(TASK, NETWORK.initial, SEED)
    assert "FL-WARN-REUSED-UPDATE" not in caplog.text
    plant.start().train(replace(TASK, id=task), NETWORK.initial, SEED)
    assert caplog.text.count("FL-WARN-REUSED-UPDATE") == 1


def test_a_machine_trains_again_after_its_file_was_rotated(plant: Plant, monkeypatch, caplog) -> None:
    trainer, machine = plant.start(least=1), plant.machine("press-0")
    file = plant.folder / "press-0.npz"
    content = file.read_bytes()
    steps(machine)
    file.unlink()
    later = [content[:100], content]

    def pause(_seconds: float) -> None:
        if later:
            file.write_bytes(later.pop(0))
        elif trainer.answers_at_once(TASK, NETWORK.initial, SEED):
            raise SystemExit

    monkeypatch.setattr("fl_device.client.time", SimpleNamespace(sleep=pause))
    with pytest.raises(SystemExit):
        machine.run()
    assert machine.sent == 1
    assert caplog.text.count("skipping rounds until the file can be used") == 2
