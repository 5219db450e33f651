"""Save the Fashion-MNIST benchmark's results, and write their tables and plots into the manual."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bench.fashion import summary
from bench.fashion.summary import Saved
from bench.results import ROOT, replace_block

FILE = Path(__file__).with_name("results.json")
_COMPARISON, _CONVERGENCE = "fashion.png", "convergence.png"
_ALTERNATIVE = "Accuracy by round, time and memory of fabric-fl and of the simulations"

_JOB = """\
## A whole job

Ten organisations have uneven shares of Fashion-MNIST's 60,000 images, and train a small convolutional network for
20 rounds, as in [`examples/fashion.py`](../examples/fashion.py). Only fabric-fl verifies the rounds. It runs on
devnet, unless a row says otherwise."""
_JOB_METHOD = """\
All get the same cores, split, first weights and settings. Each organisation holds out 5% of its images. The simulations
measure each model on those of all ten; in fabric-fl, the seven validators measure it on theirs. Accuracy is that on
the 10,000 test images. A run is timed from the start of its program to its last model, with the peak memory of all
its processes. Rows with a range ran three times, and show medians. The others ran once."""
_ALGORITHMS = """\
## Algorithms for uneven organisations

Ten organisations train a small convolutional network on Fashion-MNIST with plain SGD, for one epoch in each round, in
one run for each [algorithm](models.md#uneven-organisations). The figures are the mean accuracy on the test images in
the last five rounds. With all images in one place, the best five epochs in a row reach {:.1%}."""


def read(file: Path) -> Saved:
    """Return the benchmark results saved in a JSON file, by the key of each run; empty if there is no file."""
    return json.loads(file.read_text()) if file.exists() else {}


def save(file: Path, key: str, record: Mapping[str, Any]) -> None:
    """Add a benchmark run's results to the JSON file, on one line, replacing any results with the same key."""
    lines = (f"{json.dumps(key)}: {json.dumps(each)}" for key, each in {**read(file), key: record}.items())
    file.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def blocks(saved: Saved) -> dict[str, str]:
    """Return the Markdown about the saved benchmark results for each page of the manual, by the page's path."""
    readme, measured, models = [], [], []
    if summary.has_comparison(saved):
        readme = [summary.headline(saved), f"![{_ALTERNATIVE}](docs/pictures/{_COMPARISON})"]
        measured = [_JOB, f"![{_ALTERNATIVE}](pictures/{_COMPARISON})", summary.comparison(saved, for_users=True)]
        measured += [f"{_JOB_METHOD} {summary.arguments(saved)}".rstrip(), summary.over_seeds(saved)]
    if summary.has_convergence(saved):
        picture = f"![Accuracy by round of each algorithm](pictures/{_CONVERGENCE})"
        measured += [_ALGORITHMS.format(summary.pooled_accuracy(saved)), picture, summary.convergence(saved)]
        models = [summary.best_settings(saved)]
    pages = {
        "README.md": readme,
        "docs/measured.md": measured,
        "docs/models.md": models,
        "bench/README.md": [summary.comparison(saved, for_users=False), summary.targets(saved)],
    }
    return {path: "\n\n".join(filter(None, parts)) for path, parts in pages.items()}


def write(file: Path) -> str:
    """Draw the pictures of the benchmark results in `file`, and return the results as Markdown tables.

    The manual's pages are updated only if `file` is the repository's own results.json.
    """
    from bench.fashion import pictures  # Not before the runs, whose memory would seem smaller if it were shared.

    saved, folder = read(file), ROOT / "docs" / "pictures" if file == FILE else file.parent
    if summary.has_comparison(saved):
        pictures.draw_comparison(saved, folder / _COMPARISON)
    if summary.has_convergence(saved):
        pictures.draw_convergence(saved, folder / _CONVERGENCE)
    texts = blocks(saved)
    if file == FILE:
        for path, text in texts.items():
            replace_block(ROOT / path, "fashion", text)
    pooled = summary.pooled_accuracy(saved)
    others = (summary.over_seeds(saved), summary.convergence(saved), pooled and f"In one place: {pooled:.1%}")
    return "\n\n".join(filter(None, (texts["bench/README.md"], *others)))
