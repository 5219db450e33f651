"""Define the settings of each Fashion-MNIST benchmark run, for comparing frameworks and comparing algorithms."""

from __future__ import annotations

import json
import os
from dataclasses import asdict, dataclass, field, replace
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

from bench.fashion import data
from bench.fashion.data import Examples

SEEDS = (0, 1, 2)
FIRST_WEIGHTS = "first.npz"
TOKENS = 100_000
DEPLOYED_BUILT_IN, DEPLOYED_OWN_CODE = "deployed", "deployed-own-code"
FLOWER_CLIENTS, FLOWER_RUNTIME, FLARE = "flower-clients", "flower-runtime", "flare"
SECAGG = "flower-secagg"
_FLOWER_PYTHON = "FLOWER_PYTHON"
_SITES_PYTHONS = {
    DEPLOYED_BUILT_IN: "",
    DEPLOYED_OWN_CODE: _FLOWER_PYTHON,  # It then has the same TensorFlow as Flower's clients.
    FLOWER_CLIENTS: _FLOWER_PYTHON,
    FLOWER_RUNTIME: _FLOWER_PYTHON,
    FLARE: "FLARE_PYTHON",
}
_VARIABLE = "FASHION_RUN"


@dataclass(frozen=True)
class Run:
    """The settings of one training job of the Fashion-MNIST benchmark.

    Attributes:
        name: The run's name in commands and results.
        label: The run's name in tables and pictures.
        program: The program that trains; a key of `job.PROGRAMS`.
        fields: For fabric-fl, the task's fields that differ from the usual ones.
        options: For fabric-fl, options of `train`.
        engine: For fabric-fl, the ledger engine: devnet or fabric.
        has_processes: For fabric-fl, whether the network has a worker process for each core. Their number is saved
            with the results.
        seed: Determines the split, the first weights and the order of the images.
        images: How many of the training images are used.
        times: How often the run is measured. Tables show the medians.
    """

    name: str
    label: str
    program: str = "fabric-fl"
    fields: dict[str, Any] = field(default_factory=dict)
    options: dict[str, Any] = field(default_factory=dict)
    engine: str = "devnet"
    has_processes: bool = True
    split: str = "dirichlet"
    seed: int = 0
    rounds: int = 20
    organisations: int = 10
    images: int = 60_000
    folder: str = str(data.FOLDER)
    times: int = 1

    @property
    def key(self) -> str:
        """The key under which this benchmark run's results are saved: `name/split/seed`."""
        return f"{self.name}/{self.split}/{self.seed}"

    @property
    def is_timed(self) -> bool:
        """Whether the tables show this run's time and memory, and not only its accuracy."""
        return self.seed == SEEDS[0] and self.name in {run.name for run in (*COMPARISON, *DEPLOYED)}

    @property
    def is_deployed(self) -> bool:
        """Whether each organisation has its own process, which connects with TLS."""
        return self.program in _SITES_PYTHONS

    @property
    def python_variable(self) -> str:
        """The environment variable that names the Python in which this run trains; "" if this one does."""
        if self.needs_flower:
            return "FLOWER_PYTORCH_PYTHON" if self.has_pytorch else _FLOWER_PYTHON
        return _SITES_PYTHONS.get(self.program, "")

    @property
    def is_algorithm(self) -> bool:
        """Whether this run shows how an algorithm converges, so that every round's accuracy counts."""
        return self.name in {run.name for run in CONVERGENCE}

    @property
    def has_pytorch(self) -> bool:
        """Whether this run trains the second job's network, with PyTorch. All others use TensorFlow."""
        return self.program in ("own-pytorch", "flower-pytorch")

    @property
    def library(self) -> str:
        """The library of this run's network, which also names its job in tables."""
        return "PyTorch" if self.has_pytorch else "Keras"

    @property
    def needs_flower(self) -> bool:
        """Whether this simulation needs an environment that has Flower. Both runs with PyTorch use the same one."""
        return self.program in ("flower", "flower-app", SECAGG) or self.has_pytorch

    @property
    def own_code(self) -> ModuleType:
        """The module with the network, the `fit` and the `evaluate` that a user would write."""
        return import_module(f"bench.fashion.{self.library.lower()}_training")

    @property
    def settings(self) -> dict[str, Any]:
        """The fields that affect this benchmark run's result, as a dict.

        They are saved with the result, so that a result that was measured with other settings is measured again.
        """
        others = ("name", "label", "folder", "times", "has_processes")
        return {name: value for name, value in asdict(self).items() if name not in others}

    def to_environment(self) -> dict[str, str]:
        """Return the environment variable FASHION_RUN, with this benchmark run's settings as JSON."""
        return {_VARIABLE: json.dumps(asdict(self))}

    @classmethod
    def from_environment(cls) -> Run:
        """Return the benchmark run whose settings `to_environment` stored as JSON in the variable FASHION_RUN."""
        return cls(**json.loads(os.environ[_VARIABLE]))

    def examples(self) -> tuple[dict[str, Examples], dict[str, Examples]]:
        """Return each organisation's training images and held-out images."""
        x, y = data.load("train", Path(self.folder))
        parts = data.SPLITS[self.split](y[: self.images], self.organisations, self.seed)
        return data.organisations(Examples(x, y), parts)

    def prepared(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return each organisation's training images and held-out images, as the run's own code takes them."""
        training, held_out = (
            {name: self.own_code.prepare(own, is_training=is_training) for name, own in examples.items()}
            for examples, is_training in zip(self.examples(), (True, False), strict=True)
        )
        return training, held_out


PYTORCH_ROUNDS = 10
_FABRIC_FL = Run("fabric-fl", "fabric-fl, built-in training", times=3)
_TFF = Run("tff", "TensorFlow Federated's simulation", "tff", times=3)
TARGETS = (
    _FABRIC_FL,
    Run("plain", "fabric-fl, built-in training, plain updates", fields={"masking": False}, times=3),
    Run(SECAGG, "Flower's simulation with SecAgg+", SECAGG, times=3),
    Run("flower", "Flower's simulation", "flower", times=3),
    Run("own-code", "fabric-fl, your own `fit`", "own-code", times=3),
    Run("flower-app", "`fabric-fl run` with the same Flower App", "flower-app", times=3),
    Run("fabric", "fabric-fl, built-in training, on Hyperledger Fabric", engine="fabric", times=3),
    Run("own-pytorch", "fabric-fl, your own `fit`", "own-pytorch", rounds=PYTORCH_ROUNDS, times=3),
    Run("flower-pytorch", "Flower's simulation", "flower-pytorch", rounds=PYTORCH_ROUNDS, times=3),
)
"""The main simulations. They count only if they were measured in turns, at one Git commit."""
COMPARISON = (
    *TARGETS,
    _TFF,
    Run("steps", "bare training steps", "steps", times=3),
    Run("one-process", "fabric-fl, built-in training, without `processes`", has_processes=False),
    Run("keras", "all images in one place", "pooled", times=3),
    *(replace(run, seed=seed, times=1) for seed in SEEDS[1:] for run in (_FABRIC_FL, _TFF)),
)

DEPLOYED = tuple(
    Run(name, label, name, engine=engine, has_processes=False, rounds=10, organisations=5, times=times)
    for name, label, engine, times in (
        (DEPLOYED_BUILT_IN, "fabric-fl on Fabric, built-in training", "fabric", 3),
        (DEPLOYED_OWN_CODE, "fabric-fl on Fabric, your own `fit`", "fabric", 3),
        (FLOWER_CLIENTS, "Flower's deprecated lasting clients", "", 3),
        (FLARE, "NVIDIA FLARE", "", 3),
        (FLOWER_RUNTIME, "Flower's current runtime, tuned", "", 1),
    )
)

CONVERGENCE_ROUNDS = {"dirichlet": 100, "two-classes": 70}
"""With these, the series takes about 70 minutes of processor time, which two cores provide within an hour."""


def _algorithm(name: str, label: str, split: str, rate: float, server: Any = None, **training: Any) -> Run:
    """Return the settings of a benchmark run that shows how one federated algorithm, such as FedProx, converges.

    Clients train with SGD at the learning rate `rate`. The task has one validator, and neither scores nor pays updates.
    """
    fields = {
        "training": {"optimizer": "sgd", "learning_rate": rate, **training},
        "scoring": {"rule": "none"},
        "budget": 0,
        "validators": ["Shop 0"],
        **({} if server is None else {"server": server}),
    }
    rounds = CONVERGENCE_ROUNDS[split]
    # `path` has no effect, but the saved results have it among their settings.
    return Run(
        name, label, fields=fields, options={"path": "in-process"}, has_processes=False, split=split, rounds=rounds
    )


def _algorithms(split: str, rate: float, scaffold_rate: float) -> list[Run]:
    """Return the benchmark runs of FedAvg, FedProx, SCAFFOLD and FedAdam on one split of the images."""
    return [
        _algorithm("fedavg", "FedAvg", split, rate),
        _algorithm("fedprox", "FedProx", split, rate, algorithm="fedprox", mu=0.01),
        _algorithm("scaffold", "SCAFFOLD", split, scaffold_rate, algorithm="scaffold"),
        _algorithm("fedadam", "FedAdam", split, rate, {"step": "fedadam", "learning_rate": 0.01, "beta_1": 0.6}),
    ]


CONVERGENCE = (
    Run("pooled", "all images in one place", "pooled", rounds=30),
    *_algorithms("dirichlet", 0.1, scaffold_rate=0.1),
    *_algorithms("two-classes", 0.03, scaffold_rate=0.01),
)

SERIES = {"targets": TARGETS, "comparison": COMPARISON, "deployed": DEPLOYED, "convergence": CONVERGENCE}
