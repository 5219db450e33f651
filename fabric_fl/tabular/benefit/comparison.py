"""Was it worth it? The common model beside one that an organisation trains on its own data alone.

Both answer for the records that nobody trained on. What counts is how much nearer one of them is to the truth in the
same record: `Differences` adds that up, and says between what the mean lies.
"""

from __future__ import annotations

import hashlib
import json
import logging
import math
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Self

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.analyses.stats.paired_test import Differences
from fabric_fl.data import DataSpec
from fabric_fl.data.values import Mask
from fabric_fl.learning.metrics import measure
from fabric_fl.learning.trainer import Trainer, TrainingTask
from fabric_fl.tabular.benefit.holdout_predictions import HALF, Float64, HoldoutPredictions
from fabric_fl.tabular.benefit.local_baseline import Ridge
from hlf.osutil.atomic_write import PRIVATE, write_whole

logger = logging.getLogger(__name__)

_FILE = "comparison.json"
_TRIED = "compared.json"
"""By held-out records the tasks whose models they have judged."""


@dataclass(frozen=True)
class Scored:
    """What one of the two models is worth on the held-out records.

    Attributes:
        right: In how many it is right; of numbers, in how many it is nearer than the other one.
        error: How far off it is on average, of numbers; None elsewhere.
        ranked: In which share of all pairs of one yes and one no it finds the yes likelier; None elsewhere.
    """

    right: int
    error: float | None = None
    ranked: float | None = None


@dataclass(frozen=True)
class Comparison:
    """What a common model is worth to one organisation.

    Attributes:
        task: The task's id.
        model: The number of the common model.
        records: How many were held out.
        common: Of the common model.
        own: Of the model that was trained on the organisation's data alone.
        usual: Of the simplest guess: always the most frequent answer, or the average.
        answer: That answer, such as `no`.
        only_common: Records in which the common model alone is right, or nearer.
        only_own: Those in which the own one is.
        chance: How often equally good models would differ so much or more.
        verdict: common or own, which is the better one; none where no difference can be told; few where too few records
            are held out.
        sentence: All of it in words.
        share: By which share of the own model's errors the common one's are smaller; None where the own one has none.
        low: Between this share, below 0 where they may be larger;
        high: and this one it lies, with 95 %.
        needed: How many people would tell such a difference; None where they are too many.
        tried: The how many-th model this is of which these records have judged.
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
        """Write it into the organisation's private folder, which it never leaves."""
        write_whole(private / self.task / _FILE, json.dumps(asdict(self), ensure_ascii=False), mode=PRIVATE)

    @classmethod
    def kept(cls, private: Path, task: str) -> Self | None:
        """Return the organisation's last comparison for a task; None where there is none that can be read."""
        try:
            record = json.loads((private / task / _FILE).read_text(encoding="utf-8"))
            return cls(**record | {name: Scored(**record[name]) for name in ("common", "own", "usual")})
        except (OSError, ValueError, KeyError, TypeError):
            return None


def compare(
    trainer: Trainer,
    task: TrainingTask,
    name: str,
    number: int,
    common: ModelBlob,
    own: ModelBlob | Ridge,
    private: Path | None = None,
) -> Comparison:
    """Compare two models on the records that the trainer holds out.

    Args:
        trainer: The organisation's; it has `holdout_answers`.
        task: What it has to know of the task.
        name: The task's id.
        number: The common model's.
        common: Its weights.
        own: The model that was trained alone.
        private: The private folder, which remembers how many models were tried on these records.

    Raises:
        DataError: There is no holdout, or the trainer does not tell what a model says of it (FL-DATA-HOLDOUT).
    """
    return compared(HoldoutPredictions.of(trainer, task, common, own), task, name, number, private)


def compared(
    judged: HoldoutPredictions, task: TrainingTask, name: str, number: int, private: Path | None = None
) -> Comparison:
    """Return which of two models is nearer to the truth; the arguments are those of `compare`."""
    sums = judged.differences()
    terms = None if task.data is None else DataSpec.from_text(task.data)
    tried = 1 if private is None else _tried(private, judged, terms, name)
    told = sums.sentence("your own model's", judged.who)
    told = f"Your {sums.people:,.0f} held-out {judged.who}: {told}"
    if tried > 1:
        told += f" This is the {_ordinal(tried)} model that was tried on these records."
    scored, nearer = _scored(judged, terms)
    low, high = sums.interval
    return Comparison(
        task=name,
        model=number,
        records=len(judged),
        common=scored[0],
        own=scored[1],
        usual=scored[2],
        answer=_usual(judged, terms),
        only_common=int(np.count_nonzero(nearer[0] & ~nearer[1])),
        only_own=int(np.count_nonzero(nearer[1] & ~nearer[0])),
        chance=sums.p,
        verdict=sums.verdict,
        sentence=told,
        share=_share(sums.nearer, sums),
        low=_share(low, sums),
        high=_share(high, sums),
        needed=sums.needed,
        tried=tried,
    )


def _share(part: float, sums: Differences) -> float | None:
    return part / sums.own if sums.own and math.isfinite(part) else None


def _scored(judged: HoldoutPredictions, terms: DataSpec | None) -> tuple[list[Scored], tuple[Mask, Mask]]:
    """Return what each model is worth by itself, and in which records each of the first two is right, or nearer."""
    said = (judged.common, judged.own, judged.guess)
    if judged.classes:
        right = [judged.right(part) for part in said]
        ranked = [_ranked(judged, part) for part in said[:2]] + [None]
        made = [Scored(int(np.count_nonzero(flags)), ranked=share) for flags, share in zip(right, ranked, strict=True)]
        return made, (right[0], right[1])
    off = [np.sqrt(((part - judged.truth) ** 2).mean(axis=1)) for part in said]
    scale = 1.0 if terms is None else float(terms.scaling[terms.schema.target][1])
    nearer = off[0] < off[1], off[1] < off[0]
    counts = (*(int(np.count_nonzero(flags)) for flags in nearer), 0)
    return [
        Scored(count, float(np.sqrt((part**2).mean())) * scale) for count, part in zip(counts, off, strict=True)
    ], nearer


def _ranked(judged: HoldoutPredictions, said: Float64) -> float | None:
    """Return in which share of all pairs of one yes and one no the yes is found likelier; None where there are none."""
    if judged.truth.shape[1] > 2 or (judged.truth.shape[1] == 2 and not judged.one_class):
        return None
    yes = judged.truth[:, -1] > HALF
    return None if yes.all() or not yes.any() else measure("binary_crossentropy", said[:, -1:], yes, ("auc",))["auc"]


def _usual(judged: HoldoutPredictions, terms: DataSpec | None) -> str:
    """Return the answer of the simplest guess as people write it."""
    if not judged.classes:
        return "the average"
    guess = judged.guess[0]
    chosen = [int(guess[0] > HALF)] if len(guess) == 1 else [int(guess.argmax())]
    if not judged.one_class and len(guess) > 1:
        chosen = [int(share > HALF) for share in guess]
    if terms is None or len(chosen) > 1:
        return f"“{', '.join(map(str, chosen))}”"
    return f"“{terms.schema.column(terms.schema.target).answers[chosen[0]]}”"


def _tried(private: Path, judged: HoldoutPredictions, terms: DataSpec | None, task: str) -> int:
    """Return the how many-th model these records judge, and remember it."""
    truth = judged.truth
    if terms is not None and not judged.classes:  # each task has a scale of its own
        center, scale = map(float, terms.scaling[terms.schema.target])
        truth = np.round(truth * scale + center, 6)
    records = hashlib.sha256(np.ascontiguousarray(truth).tobytes()).hexdigest()
    file = private / _TRIED
    try:
        known = json.loads(file.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        known = {}
    tasks = known.setdefault(records, [])
    if task not in tasks:
        tasks.append(task)
        try:
            write_whole(file, json.dumps(known), mode=PRIVATE)
        except OSError as error:
            logger.warning("cannot record that %s was tried: %s", task, error)
    return int(tasks.index(task)) + 1


def _ordinal(number: int) -> str:
    """Return 2nd, 3rd, 4th."""
    ending = "th" if number % 100 in (11, 12, 13) else {1: "st", 2: "nd", 3: "rd"}.get(number % 10, "th")
    return f"{number}{ending}"
