"""Save the Fashion-MNIST benchmark's results, and write their tables and plots into the manual."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bench.fashion import summary
from bench.fashion.runs import CONVERGENCE, DEPLOYED, PYTORCH_ROUNDS
from bench.fashion.summary import Saved
from bench.results import ROOT, WHOLE_JOBS, markdown_table, replace_block, slow_lines_rows, write_costs

FILE = WHOLE_JOBS
_CONVERGENCE = "convergence.png"

_HEADLINE = """\
Only fabric-fl verifies each round, and we tuned it on these benchmarks. The jobs have ten organisations, and their
plain tasks are scored, too. On slow lines, the model has 10 MB, the times leave out training, and plain tasks have no
scores. [Measured](docs/measurements/measured.md) has the methods.
[The deployed job](bench/results.md#deployments) has five organisations, and was measured with an earlier version."""
_DEPLOYMENTS = """\
## Deployments

Five organisations train a small convolutional network on Fashion-MNIST with Keras, for ten rounds. Each has its own
process, and all connections use TLS. fabric-fl has five peers, five served stores and three orderers, and its tasks
are plain."""
_DEPLOYMENT_METHOD = """\
The clock starts when the job is submitted, with the servers running, so each framework pays for importing TensorFlow.
"Idle" is what those servers take between jobs. Rows with a range ran three times, in turns, and show medians.
Compare the frameworks by the row with your own `fit`, which the others run, too.

- **Against fabric-fl:** only it recomputes, scores, pays and keeps a ledger, and all its peers share the two cores.
- **For fabric-fl:** there is no network delay, and a round needs three transactions in a row. The epochs are short,
  which magnifies the cost of the process that Flower's current runtime starts for each message.

Measured with version {version}, by `python -m bench.fashion deployed`."""
_JOB = """\
## Simulations

Ten organisations have uneven shares of Fashion-MNIST's 60,000 images. Only fabric-fl verifies and scores the rounds.
Its tasks have the default masks and run on devnet, unless a row says otherwise. The row for Hyperledger Fabric
has ten peers, but only one orderer, and no served stores."""
_JOBS = {
    "Keras": """\
- **With Keras,** they train a small convolutional network for 20 rounds, as in
  [`examples/fashion.py`](../../examples/fashion.py).""",
    "PyTorch": f"""\
- **With PyTorch,** they train a larger one for {PYTORCH_ROUNDS} rounds, with loaders, batch normalisation, dropout and
  Adam. The script itself is not tuned.""",
}
_JOB_METHOD = """\
We tuned fabric-fl on these jobs: its worker processes have
[settings](../../bench/README.md#whole-jobs-on-fashion-mnist) that speed up training, which Flower's lack.

All runs of a job get the same cores, split, first weights and settings. Each organisation holds out 5% of its images.
The simulations measure each model on those of all ten; in fabric-fl, the seven validators measure it on theirs.
Accuracy is that on the 10,000 test images. A run is timed from the start of its program to its last model, with the
peak memory of all its processes. A row with a range shows the median of several runs, and any other row one run."""
_SOURCE = "Measured with version {version}, by `python -m bench.fashion targets`."
_ALGORITHMS = """\
With version {}, ten organisations trained a small convolutional network on Fashion-MNIST with plain SGD, for one epoch
in each round, in [one run for each algorithm](../../bench/README.md#algorithms-for-uneven-organisations). The figures
are the mean accuracy on the test images in the last five rounds. With all images in one place, the best five epochs in
a row reach {:.1%}. Small differences may be chance; [Results](../../bench/results.md#algorithms-on-non-iid-data) says
more, and has comparisons with Flower and FLamby."""


def read(file: Path) -> Saved:
    """Return the benchmark results saved in a JSON file, by the key of each run; empty if there is no file."""
    return json.loads(file.read_text()) if file.exists() else {}


def save(file: Path, key: str, record: Mapping[str, Any]) -> None:
    """Add a benchmark run's results to the JSON file, on one line, replacing any results with the same key."""
    lines = (f"{json.dumps(key)}: {json.dumps(each)}" for key, each in {**read(file), key: record}.items())
    file.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def _speed_table(saved: Saved) -> str:
    rows = summary.headline(saved)
    return (
        markdown_table(("time ÷ theirs", "beside", "masked and scored", "plain"), [*rows, *slow_lines_rows()])
        if rows
        else ""
    )


def blocks(saved: Saved) -> dict[str, str]:
    """Return the Markdown about the saved benchmark results for each page, by the page's path."""
    readme, measured, deployed = [], [], []
    if speed := _speed_table(saved):
        readme = [speed, _HEADLINE]
    if deployments := summary.deployments(saved):
        deployed = [_DEPLOYMENTS, deployments, _DEPLOYMENT_METHOD.format(**saved[DEPLOYED[0].key])]
    if runs := summary.compared(saved):
        _, conditions = next(iter(runs.values()))
        jobs = "\n".join(dict.fromkeys(_JOBS[run.library] for run, _ in runs.values()))
        measured += [_JOB, jobs, summary.comparison(saved), f"{_JOB_METHOD} {summary.arguments(saved)}".rstrip()]
        measured += [summary.fabric_beside_devnet(saved), summary.over_seeds(saved), _SOURCE.format(**conditions)]
    if summary.has_convergence(saved):
        picture = f"![Accuracy by round of each algorithm](../pictures/{_CONVERGENCE})"
        versions = sorted({saved[run.key]["version"] for run in CONVERGENCE if run.key in saved})
        method = _ALGORITHMS.format(" or ".join(versions), summary.pooled_accuracy(saved))
        measured += [
            "## Algorithms on non-IID data",
            summary.best_settings(saved),
            method,
            picture,
            summary.convergence(saved),
        ]
    pages = {"README.md": readme, "docs/measurements/measured.md": measured, "bench/results.md": deployed}
    return {path: "\n\n".join(filter(None, parts)) for path, parts in pages.items()}


def write_pages() -> None:
    """Regenerate the README's table and the manual's tables on whole jobs, from the saved results."""
    for path, text in blocks(read(FILE)).items():
        replace_block(ROOT / path, "fashion", text)


def write(file: Path) -> str:
    """Draw the picture of the benchmark results in `file`, and return the results as Markdown tables.

    The manual's pages are updated only if `file` is the repository's own results.json.
    """
    from bench.fashion import pictures  # Not before the runs, whose memory would seem smaller if it were shared.

    saved, folder = read(file), ROOT / "docs" / "pictures" if file == FILE else file.parent
    if summary.has_convergence(saved):
        pictures.draw_convergence(saved, folder / _CONVERGENCE)
    if file == FILE:
        write_pages()
        write_costs()  # The commit whose figures the manual shows may have changed.
    pooled = summary.pooled_accuracy(saved)
    tables = (
        summary.deployments,
        summary.comparison,
        _speed_table,
        summary.beside_secagg,
        summary.targets,
        summary.fabric_beside_devnet,
        summary.over_seeds,
    )
    others = (summary.convergence(saved), pooled and f"In one place: {pooled:.1%}")
    return "\n\n".join(filter(None, (*(table(saved) for table in tables), *others)))
