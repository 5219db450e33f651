"""`python -m bench.problems`: count missed mistakes and false alarms, and write their tables."""

from __future__ import annotations

from pathlib import Path

from bench.problems import tables
from bench.report_page import run_parts

if __name__ == "__main__":
    parts = {
        "problems": tables.section,
        "short": tables.short_tasks,
        "hospitals": tables.hospitals,
        "last": tables.last_models,
    }
    run_parts(__doc__, Path(__file__).parents[1] / "results.md", parts)
