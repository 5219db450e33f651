"""`python -m bench.guard`: measure the guard, and write the tables into bench/guard/README.md."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import Executor
from pathlib import Path

from bench.guard import liar, tables
from bench.report_page import run_parts

SEED, PRETRAINED_SEED = 5000, 7
MASKED_SEED = 6000
"""The seed of the tables with masked rows. It had no part in choosing any rule."""


def _pretrained(_processes: Executor, _heart: Path | None) -> Iterable[str]:
    from bench.guard import pretrained  # It needs PyTorch.

    return pretrained.table(PRETRAINED_SEED)


if __name__ == "__main__":
    run_parts(
        __doc__,
        Path(__file__).with_name("README.md"),
        {
            "mistakes": lambda processes, heart: tables.faulty_table(processes, MASKED_SEED, heart),
            "honest": lambda processes, heart: tables.honest_table(processes, MASKED_SEED, heart),
            "returns": lambda processes, heart: tables.return_table(processes, SEED, heart),
            "liar": lambda processes, heart: liar.section(processes, SEED, heart),
            "pretrained": _pretrained,
        },
        on_request=["pretrained"],
    )
