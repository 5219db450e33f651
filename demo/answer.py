"""Plot the demo's result: the birth weights that the federated model predicts, over a scatter plot of the births."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import isnan
from pathlib import Path
from statistics import median

import pandas as pd

from fabric_fl import CommittedModel, Participant
from fabric_fl.examples.datasets import Site

_WEEKS = range(30, 43)


@dataclass(frozen=True)
class Answer:
    """The data for the demo's plot: the observed births and the common model's predictions.

    Attributes:
        sites: The clinics with their births. A picture can have them together, because these data are public.
        expected: The predicted weight in kg by completed weeks of pregnancy, for a healthy non-smoker of median age and
            BMI.
    """

    sites: Sequence[Site]
    expected: dict[int, float]


def answer(me: Participant, model: CommittedModel, sites: Sequence[Site]) -> Answer:
    """Return a committed model's predicted birth weight in kg for each week of pregnancy, for the demo's plot.

    The predictions are for a healthy non-smoking mother of median age and BMI.
    """
    records = [record for site in sites for record in site.records]
    usual = {
        name: median(value for record in records if not isnan(value := float(record[name]))) for name in ("age", "bmi")
    }
    well = dict.fromkeys(("hypertension", "diabetes", "tobacco"), "no")
    births = pd.DataFrame([{**usual, **well, "gestation": 7 * weeks} for weeks in _WEEKS])
    return Answer(sites, dict(zip(_WEEKS, me.predict(model, births)["birth_weight"] / 1000, strict=True)))


def draw(given: Answer, file: Path) -> None:
    """Draw each birth from week 30 on as a dot in its clinic's colour, and the common model as a line."""
    import matplotlib as mpl

    mpl.use("Agg")
    from matplotlib import pyplot as plt

    figure, axes = plt.subplots(figsize=(8, 4.2), layout="constrained")
    for site in given.sites:
        births = [
            (float(record["gestation"]) / 7, float(record["birth_weight"]) / 1000)
            for record in site.records
            if float(record["gestation"]) >= 7 * _WEEKS[0]
        ]
        axes.scatter(*zip(*births, strict=True), s=9, alpha=0.45, linewidths=0, label=f"born at {site.name}")
    axes.plot(
        list(given.expected), list(given.expected.values()), "k-", linewidth=2.5, label="the common model expects"
    )
    axes.set_xlabel("weeks of pregnancy")
    axes.set_ylabel("kg")
    axes.set_title("How much will a newborn weigh?", loc="left")
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(loc="upper left", frameon=False, fontsize=9, markerscale=2)
    figure.savefig(file, dpi=120)
    plt.close(figure)
