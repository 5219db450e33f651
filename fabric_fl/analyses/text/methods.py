"""Write the methods paragraph that says how an analysis was computed, for authors to quote."""

from __future__ import annotations

from fabric_fl import __version__
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.text.headline import analysis_in
from fabric_fl.ledger.display_names import in_words
from fl_chaincode.records import Head, Task


def methods(task: Task, head: Head, report: Report) -> str:
    """Return a methods paragraph that says how an analysis was computed, for authors to quote.

    The result is "" if there are no results, or the kind of analysis has no methods sentences.

    Args:
        task: The task's record on the ledger.
        head: The task's current state.
        report: The task's results.
    """
    analysis = analysis_in(task)
    sentences = [] if analysis is None or not report.records else list(analysis.methods(report))
    if not sentences:
        return ""
    source = "masked totals; no records were exchanged" if task.crossing is None else "encrypted columns"
    return (
        f"{' '.join(sentences)} The results of {in_words(len(task.trainers))} organisations were computed by "
        f"fabric-fl {__version__} from {source}. At least {in_words(task.q)} of {in_words(len(task.validators))} "
        f"organisations recomputed each round (model SHA-256 {head.model}). "
        "This does not prove that each organisation's totals match its records."
    )
