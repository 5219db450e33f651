"""Plot how the federated algorithms converge on Fashion-MNIST."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator, PercentFormatter

from bench.fashion import summary
from bench.fashion.summary import Saved

_COLOURS = ("#0072B2", "#E69F00", "#009E73", "#CC79A7")  # Okabe and Ito's, which colour-blind readers can distinguish
_LINES = ("-", "--", ":", "-.")


def draw_convergence(saved: Saved, file: Path) -> None:
    """Save a picture of each federated algorithm's accuracy by round, with a panel for each split of the images."""
    figure = Figure((10, 3.8), layout="constrained")
    splits = {split: runs for split in summary.SPLIT_NAMES if (runs := summary.converged(saved, split))}
    for axes, (split, runs) in zip(figure.subplots(1, len(splits), squeeze=False)[0], splits.items(), strict=True):
        _draw_curves(axes, {run.label: shares for run, shares in runs})
        axes.axhline(summary.pooled_accuracy(saved), color="#555555", linewidth=1, label="all images in one place")
        first = max(len(shares) for _, shares in runs) // 10  # The accuracy before it would flatten the rest.
        axes.set_ylim(bottom=min(share for _, shares in runs for share in shares[first:]) - 0.02)
        axes.set_title(f"Accuracy with {summary.SPLIT_NAMES[split]}", loc="left")
    figure.legend(*figure.axes[0].get_legend_handles_labels(), frameon=False, loc="outside lower center", ncols=5)
    figure.savefig(file, dpi=110)


def _draw_curves(axes: Any, accuracies: dict[str, list[float]]) -> None:
    """Plot each labelled list of accuracies as a line over the rounds."""
    for (label, shares), colour, line in zip(accuracies.items(), _COLOURS, _LINES, strict=False):
        axes.plot(range(1, len(shares) + 1), shares, line, color=colour, label=label)
    axes.set_xlabel("round")
    axes.xaxis.set_major_locator(MaxNLocator(integer=True, steps=(1, 2, 5, 10)))
    axes.yaxis.set_major_locator(MaxNLocator(steps=(1, 2, 5, 10)))
    axes.yaxis.set_major_formatter(PercentFormatter(1, decimals=0))
    axes.grid(axis="y", color="#e5e5e5")
    axes.spines[["top", "right"]].set_visible(False)
