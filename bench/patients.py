"""Benchmark data: Wisconsin diagnostic breast cancer from scikit-learn, 569 women with 30 measurements each.

The split is made by a fixed seed, 1, which was taken because it comes first and was not searched for. A fifth of the
patients, stratified, is the test set that nobody trains on. The rest goes to three hospitals of very different size
and case mix: the sizes and shares of malignant cases below. Each keeps a fifth of its patients as its private holdout.

References:
    Street, Wolberg, Mangasarian: Nuclear feature extraction for breast tumor diagnosis, 1993.
"""

from __future__ import annotations

from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

import numpy as np
import numpy.typing as npt

SEED = 1
# hospital: (malignant, benign) patients to train and to validate on; 455 in all
HOSPITALS = {"org1": (30, 170), "org2": (60, 95), "org3": (80, 20)}
HOLDOUT = 0.2

Features = npt.NDArray[np.float32]  # [patients, 30]
Labels = npt.NDArray[np.float32]  # [patients, 1]; 1 is malignant


@dataclass(frozen=True)
class Patients:
    """Measurements, float32[n, 30], and diagnoses, float32[n, 1]."""

    x: Features
    y: Labels

    def __len__(self) -> int:
        return len(self.x)

    def pair(self) -> tuple[Features, Labels]:
        """Return the measurements and diagnoses as a tuple `(x, y)`."""
        return self.x, self.y


@dataclass(frozen=True)
class Hospital:
    """One simulated hospital's patients, split into a training set and a held-out set."""

    train: Patients
    holdout: Patients


def _breast_cancer_csv_path() -> Path:
    """Return the path of scikit-learn's CSV file, without importing the package, which takes seconds."""
    package = find_spec("sklearn")
    if package is None or package.origin is None:
        raise SystemExit("these patients come with scikit-learn: pip install scikit-learn")
    return Path(package.origin).parent / "datasets" / "data" / "breast_cancer.csv"


def load() -> tuple[dict[str, Hospital], Patients]:
    """Load the breast cancer data, and return three hospitals' patients by name and a separate test set.

    All are standardised in a way that needs no pooled data: the largest hospital publishes the mean and standard
    deviation of each measurement over its own training patients, 60 numbers, and all hospitals use them.
    """
    table = np.loadtxt(_breast_cancer_csv_path(), delimiter=",", skiprows=1)
    features = table[:, :-1]
    malignant = table[:, -1] == 0  # benign is 1
    random = np.random.default_rng(SEED)
    sick, healthy = random.permutation(np.flatnonzero(malignant)), random.permutation(np.flatnonzero(~malignant))
    parts: dict[str, npt.NDArray[np.int64]] = {}
    for name, (n_sick, n_healthy) in HOSPITALS.items():
        parts[name] = random.permutation(np.concatenate([sick[:n_sick], healthy[:n_healthy]]))
        sick, healthy = sick[n_sick:], healthy[n_healthy:]
    test = np.concatenate([sick, healthy])

    split = {name: int(len(rows) * (1 - HOLDOUT)) for name, rows in parts.items()}
    published = features[parts["org1"][: split["org1"]]]
    mean, deviation = published.mean(axis=0), published.std(axis=0)

    def patients(rows: npt.NDArray[np.int64]) -> Patients:
        scaled = (features[rows] - mean) / deviation
        return Patients(scaled.astype(np.float32), malignant[rows].astype(np.float32).reshape(-1, 1))

    hospitals = {
        name: Hospital(patients(rows[: split[name]]), patients(rows[split[name] :])) for name, rows in parts.items()
    }
    return hospitals, patients(test)
