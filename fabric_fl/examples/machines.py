"""Six plants learn from their logs when a machine is due for service. All of it is simulated.

A machine wears by chance, and faster where much work is planned. A worn one breaks down at times, which costs far more
than a service. The rule sees the wear and the day's planned work; plants have serviced by the calendar so far.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors, quantise
from fabric_fl.aggregation.quantisation import dequantise
from fabric_fl.data import DataSpec
from fabric_fl.data.policy import Policy
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.numpy_trainer import KIND, describe_mlp
from fabric_fl.learning.trainer import TrainingTask, training_seed
from fabric_fl.tabular.offline_rl.fitted_q import LogTrainer
from fabric_fl.tabular.offline_rl.policy import decisions
from fabric_fl.tabular.offline_rl.transitions import Log

SERVICE, BREAKDOWN = 4_000, 30_000  # EUR
LEAST, MOST = 500, 1_500  # EUR that a day's work earns
MACHINES, DAYS = 2, 120  # in each plant's log
POLICY = Policy(("work", "service"), discount="0.9", scale="1000", state=("wear", "planned work"))
ROUNDS = 200
COMMON = "the common rule"
TASK = f"""\
id: machines
trainers: [{", ".join(f"Org{number}MSP" for number in range(1, 7))}]
policy: {{actions: [work, service], state: [wear, planned work], discount: "0.9", scale: "1000"}}
rounds: {ROUNDS}
training: {{optimizer: sgd, learning_rate: "0.1", epochs: 2, batch_size: 60}}
"""
_NEW = 0.023  # wear of a day in a plant that has no log yet
_F, _BOUND = 24, 1 << 30  # as task files have them

Rule = Callable[[Array, Array], Array]
"""Says of each machine whether it is serviced today, from states `[n, 2]` and days since the last time `[n]`."""


@dataclass(frozen=True)
class Plant:
    """One of the plants.

    Attributes:
        wear: Of a day, on average; at about 1 a machine hardly runs.
        every: Days between two services.
    """

    name: str
    wear: float
    every: int


PLANTS = tuple(
    Plant(f"Plant {number}", wear, every)
    for number, (wear, every) in enumerate(
        ((0.018, 20), (0.020, 45), (0.022, 25), (0.024, 35), (0.026, 18), (0.028, 30)), 1
    )
)


@dataclass(frozen=True)
class Days:
    """What machines did.

    Attributes:
        log: A step for each machine and day.
        breakdowns: How many there were.
    """

    log: Log
    breakdowns: int

    @property
    def earned(self) -> float:
        """EUR a day and machine."""
        return float(self.log.reward.mean())

    @property
    def broken(self) -> float:
        """Breakdowns a year and machine."""
        return 365 * self.breakdowns / len(self.log.reward)


def run(wear: float, rule: Rule, machines: int, days: int, seed: int | Sequence[int]) -> Days:
    """Run machines that begin as new."""
    random = np.random.default_rng(seed)
    worn, age, work = np.zeros(machines), np.zeros(machines), random.random(machines)
    steps, breakdowns = [], 0
    for _ in range(days):
        state = _state(worn, work)
        serviced = rule(state, age)
        grown = worn + wear * (0.5 + work) * random.exponential(4, machines) * (random.random(machines) < 0.25)
        broken = ~serviced & (random.random(machines) < _risk(grown))
        earned = LEAST + (MOST - LEAST) * work - BREAKDOWN * broken
        worn, age = (np.where(serviced | broken, 0, value) for value in (grown, age + 1))
        work = random.random(machines)
        breakdowns += int(broken.sum())
        steps.append((state, serviced, np.where(serviced, -SERVICE, earned), _state(worn, work)))
    return Days(Log.of([np.concatenate(part) for part in zip(*steps, strict=True)]), breakdowns)


def _risk(worn: Array) -> Array:
    """Return the chance that a machine breaks down today."""
    return np.asarray(np.clip((worn - 0.6) / 0.8, 0, 1) ** 2)


def _state(worn: Array, work: Array) -> Array:
    return np.stack([np.minimum(2 * worn - 1, 2), 2 * work - 1], axis=1)


def by_calendar(every: int) -> Rule:
    """Return the rule that services after so many days."""
    return lambda _state, age: age >= every


def by_model(task: TrainingTask, model: ModelBlob) -> Rule:
    """Return the rule that a model has learnt."""
    return lambda state, _age: decisions(task, model, state) == 1


def training_task(policy: Policy = POLICY) -> TrainingTask:
    """Return what a trainer has to know of the task, as `task_file` says it."""
    return TrainingTask(
        kind=KIND,
        architecture=_first().architecture,
        loss="mean_squared_error",
        optimizer="sgd",
        learning_rate="0.1",
        epochs=2,
        batch_size=60,
        max_examples=10_000,
        data=DataSpec(policy.schema, policy=policy).to_text(),
    )


def _first() -> ModelDescription:
    return describe_mlp([len(POLICY.state), 16, len(POLICY.actions)], "mean_squared_error")


def learnt(task: TrainingTask, logs: Sequence[Log], rounds: int = ROUNDS) -> ModelBlob:
    """Return the model after so many rounds, with the arithmetic by which validators commit one."""
    trainers = [LogTrainer(log) for log in logs]
    model = _first().initial
    weights = [array.astype(np.float64) for array in model.tensors.arrays()]
    for number in range(1, rounds + 1):
        results = [
            trainer.train(task, model, training_seed("machines", number, f"Org{member}MSP"))
            for member, trainer in enumerate(trainers, 1)
        ]
        updates = [quantise(result.delta, _F, _BOUND).arrays() for result in results]
        examples = [result.num_examples for result in results]
        for index, parts in enumerate(zip(*updates, strict=True)):
            total = sum(part.astype(np.int64) * count for part, count in zip(parts, examples, strict=True))
            weights[index] = weights[index] - dequantise(total, sum(examples), _F)
        named = zip(model.tensors.names, (array.astype(np.float32) for array in weights), strict=True)
        model = ModelBlob(Tensors.in_order(list(named)))
    return model


@dataclass(frozen=True)
class Tried:
    """What a rule was worth on machines of a new plant.

    Attributes:
        rule: Whose it is.
        earned: EUR a day and machine.
        breakdowns: A year and machine.
    """

    rule: str
    earned: float
    breakdowns: float


def logs_of(seed: int) -> list[Days]:
    """Return what the plants have logged, each by its own calendar."""
    return [
        run(plant.wear, by_calendar(plant.every), MACHINES, DAYS, (seed, number)) for number, plant in enumerate(PLANTS)
    ]


def write_files(home: Path) -> list[Path]:
    """Write the plants' logs and the task's file, to learn the rule on a network; return all of them."""
    home.mkdir(parents=True, exist_ok=True)
    files = []
    for plant, days in zip(PLANTS, logs_of(0), strict=True):
        files.append(home / f"{plant.name.lower().replace(' ', '-')}.npz")
        np.savez(files[-1], **days.log._asdict())
    task = home / "task.yaml"
    task.write_text(TASK, encoding="utf-8")
    return [*files, task]


def trial(seed: int, rounds: int = ROUNDS) -> list[Tried]:
    """Return what the common rule, each plant's own and each calendar earn, in this order."""
    task, logs = training_task(), [days.log for days in logs_of(seed)]
    rules = {COMMON: by_model(task, learnt(task, logs, rounds))}
    rules |= {
        f"{plant.name}, learnt from its own log": by_model(task, learnt(task, [log], rounds))
        for plant, log in zip(PLANTS, logs, strict=True)
    }
    rules |= {f"{plant.name}, every {plant.every} days as today": by_calendar(plant.every) for plant in PLANTS}
    tried = {name: run(_NEW, rule, 100, 365, 2**32) for name, rule in rules.items()}
    return [Tried(name, days.earned, days.broken) for name, days in tried.items()]
