"""Compare the held-out errors of the global model and a locally trained one, with a confidence interval.

Both predict the held-out records. The comparison is paired: `Differences` sums the differences between the two models'
squared errors on the same records, and gives a confidence interval for their mean.
"""

from __future__ import annotations

import hashlib
import logging
import math
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Self

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import DataSpec
from fabric_fl.data.values import Mask
from fabric_fl.jobs.tabular.comparison.holdout_predictions import HALF, Float64, HoldoutPredictions
from fabric_fl.jobs.tabular.comparison.local_baseline import Ridge
from fabric_fl.jobs.tabular.comparison.paired_test import Differences
from fabric_fl.learning.metrics import measure
from fabric_fl.learning.trainer import Trainer, TrainingTask
from fabric_fl.notices import warn
from hlf.osutil.json_files import json_object, read_cache, write_json

logger = logging.getLogger(__name__)

_FILE = "comparison.json"
_TRIED_FILE = "compared.json"
"""The file that lists, for each set of held-out records, the tasks whose models were evaluated on it."""


@dataclass(frozen=True)
class Scored:
    """One model's performance on the held-out records.

    Attributes:
        right: The number of correct predictions; for a numeric target, the number of records for which this model is
            closer than the other.
        error: The root mean squared error for a numeric target; else None.
        ranked: The area under the ROC curve for a yes-no target; else None.
    """

    right: int
    error: float | None = None
    ranked: float | None = None


@dataclass(frozen=True)
class Comparison:
    """How the global model compares with one trained only on an organisation's data, on its held-out records.

    Attributes:
        task: The task's id.
        model: The global model's position in the task's sequence of committed models.
        records: The number of held-out records.
        common: The performance of the global model.
        own: The performance of the local model, which was trained only on the organisation's data.
        usual: The performance of the trivial baseline, which always predicts the most frequent label or the mean.
        answer: The baseline's prediction in words, such as `no`.
        only_common: The number of records for which only the global model is right, or is closer.
        only_own: The number of records for which only the local model is right, or is closer.
        chance: The p-value: how often equally good models would differ at least this much.
        verdict: `common` if the global model is better, `own` if the local one is; `none` if the data do not show a
            difference; `few` if too few records are held out.
        sentence: The comparison in words.
        share: The fraction by which the global model reduces the local model's error; None if that error is 0.
        low: The lower limit of the 95% confidence interval of `share`; negative if the error may be larger.
        high: The upper limit of that interval.
        needed: The number of held-out people needed to show a difference of this size; None if it would be too many.
        tried: How many tasks, up to and including this one, have been evaluated on these records.
    """

    task: str
    model: int
    records: int
    common: Scored
    own: Scored
    usual: Scored
    answer: str
    only_common: int
    only_own: int
    chance: float
    verdict: str
    sentence: str
    share: float | None = None
    low: float | None = None
    high: float | None = None
    needed: int | None = None
    tried: int = 1

    def __str__(self) -> str:
        return self.sentence

    def keep(self, private: Path) -> None:
        """Save this comparison of the federated and the local model as JSON in the organisation's private folder."""
        write_json(private / self.task / _FILE, asdict(self), ensure_ascii=False)

    @classmethod
    def kept(cls, private: Path, task: str) -> Self | None:
        """Load the saved comparison of a task's global model with the local model; None if missing or unreadable."""
        return read_cache(private / task / _FILE, cls._from_json, None)

    @classmethod
    def _from_json(cls, record: Any) -> Self:
        return cls(**record | {name: Scored(**record[name]) for name in ("common", "own", "usual")})


def compare(
    trainer: Trainer,
    task: TrainingTask,
    name: str,
    number: int,
    common: ModelBlob,
    own: ModelBlob | Ridge,
    private: Path | None = None,
) -> Comparison:
    """Compare the global model with a model trained only on local data, on the trainer's held-out records.

    Args:
        trainer: The organisation's trainer. It must have `holdout_answers`, which predicts the held-out records.
        task: The task's training settings.
        name: The task's ID.
        number: The global model's position in the task's sequence of committed models.
        common: The global model's weights.
        own: The model that was trained only on the organisation's data.
        private: The organisation's private folder. If given, the comparison is logged there, and the result says how
            many tasks have been evaluated on the same records.

    Raises:
        DataError: There is no holdout, or the trainer returns no predictions for it (FL-DATA-HOLDOUT).
    """
    return compare_predictions(HoldoutPredictions.of(trainer, task, common, own), task, name, number, private)


def compare_predictions(
    holdout: HoldoutPredictions, task: TrainingTask, name: str, number: int, private: Path | None = None
) -> Comparison:
    """Compare the global model with an organisation's local model, from their predictions on held-out records.

    Args:
        holdout: The true labels and both models' predictions.
        task: The task's training settings.
        name: The task's ID.
        number: The global model's position in the task's sequence of committed models.
        private: The organisation's private folder. If given, the comparison is logged there, and the result says how
            many tasks have been evaluated on the same records.
    """
    sums = holdout.differences()
    terms = None if task.data is None else DataSpec.from_text(task.data)
    tried = 1 if private is None else _record_attempt(private, holdout, terms, name)
    sentence = sums.sentence("your own model's", holdout.who)
    sentence = f"Your {sums.people:,.0f} held-out {holdout.who}: {sentence}"
    if tried > 1:
        sentence += f" This is the {_ordinal(tried)} model that was tried on these records."
    scored, nearer = _score_models(holdout, terms)
    low, high = sums.interval
    return Comparison(
        task=name,
        model=number,
        records=len(holdout),
        common=scored[0],
        own=scored[1],
        usual=scored[2],
        answer=_baseline_label(holdout, terms),
        only_common=int(np.count_nonzero(nearer[0] & ~nearer[1])),
        only_own=int(np.count_nonzero(nearer[1] & ~nearer[0])),
        chance=sums.p,
        verdict=sums.verdict,
        sentence=sentence,
        share=_relative_to_own_error(sums.nearer, sums),
        low=_relative_to_own_error(low, sums),
        high=_relative_to_own_error(high, sums),
        needed=sums.needed,
        tried=tried,
    )


def _relative_to_own_error(part: float, sums: Differences) -> float | None:
    """Return an error difference as a fraction of the local model's total error; None if that is undefined."""
    return part / sums.own if sums.own and math.isfinite(part) else None


def _score_models(holdout: HoldoutPredictions, terms: DataSpec | None) -> tuple[list[Scored], tuple[Mask, Mask]]:
    """Score the global model, the local model and a constant prediction on the held-out records.

    Return the three scores, and two masks of records: where the global model succeeds, and where the local model
    does. To succeed is to predict the right class or, for a numeric target, to be closer than the other model.
    """
    predictions = (holdout.common, holdout.own, holdout.guess)
    if holdout.classes:
        right = [holdout.right(part) for part in predictions]
        ranked = [_auc(holdout, part) for part in predictions[:2]] + [None]
        scores = [
            Scored(int(np.count_nonzero(flags)), ranked=share) for flags, share in zip(right, ranked, strict=True)
        ]
        return scores, (right[0], right[1])
    errors = [np.sqrt(((part - holdout.truth) ** 2).mean(axis=1)) for part in predictions]
    scale = 1.0 if terms is None else float(terms.scaling[terms.schema.target][1])
    nearer = errors[0] < errors[1], errors[1] < errors[0]
    counts = (*(int(np.count_nonzero(flags)) for flags in nearer), 0)
    return [
        Scored(count, float(np.sqrt((part**2).mean())) * scale) for count, part in zip(counts, errors, strict=True)
    ], nearer


def _auc(holdout: HoldoutPredictions, predicted: Float64) -> float | None:
    """Return the area under the ROC curve; None unless the target is binary and has both values."""
    if holdout.truth.shape[1] > 2 or (holdout.truth.shape[1] == 2 and not holdout.one_class):
        return None
    yes = holdout.truth[:, -1] > HALF
    return (
        None if yes.all() or not yes.any() else measure("binary_crossentropy", predicted[:, -1:], yes, ("auc",))["auc"]
    )


def _baseline_label(holdout: HoldoutPredictions, terms: DataSpec | None) -> str:
    if not holdout.classes:
        return "the average"
    guess = holdout.guess[0]
    chosen = [int(guess[0] > HALF)] if len(guess) == 1 else [int(guess.argmax())]
    if not holdout.one_class and len(guess) > 1:
        chosen = [int(share > HALF) for share in guess]
    if terms is None or len(chosen) > 1:
        return f"“{', '.join(map(str, chosen))}”"
    return f"“{terms.schema.column(terms.schema.target).answers[chosen[0]]}”"


def _record_attempt(private: Path, holdout: HoldoutPredictions, terms: DataSpec | None, task: str) -> int:
    """Log that a task's model was evaluated on these held-out records, and return which attempt that is, from 1.

    Each task counts once. The user is shown the number, because trying many models on the same records makes a chance
    improvement more likely.
    """
    truth = holdout.truth
    if terms is not None and not holdout.classes:  # Each task scales the target differently.
        center, scale = map(float, terms.scaling[terms.schema.target])
        unscaled: Float64 = truth * scale + center
        truth = unscaled.round(6)
    records = hashlib.sha256(np.ascontiguousarray(truth).tobytes()).hexdigest()
    file = private / _TRIED_FILE
    known: dict[str, list[str]] = read_cache(file, json_object, {})
    tasks = known.setdefault(records, [])
    if task not in tasks:
        tasks.append(task)
        try:
            write_json(file, known)
        except OSError as error:
            warn(logger, "FL-WARN-PRIVATE-FOLDER", "cannot record that %s was tried: %s", task, error)
    return int(tasks.index(task)) + 1


def _ordinal(number: int) -> str:
    ending = "th" if number % 100 in (11, 12, 13) else {1: "st", 2: "nd", 3: "rd"}.get(number % 10, "th")
    return f"{number}{ending}"
