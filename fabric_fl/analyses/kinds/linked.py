"""Regressions over columns of the same people that different organisations hold."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fabric_fl._words import in_words
from fabric_fl.analyses.kinds.regressions import Linear, Logistic, Regression
from fabric_fl.analyses.kinds.sentences import COUNTED_TWICE
from fabric_fl.analyses.report import Report
from fabric_fl.data.spoken import spoken


class _Linked(Regression):
    """What linking changes. `analyses.linked` computes it, and no `Study`."""

    has_calculator = reveals_categories = False

    def methods(self, report: Report) -> Iterator[str]:
        crossing = self.terms.crossing
        if crossing is not None:
            yield (
                f"Columns came from {in_words(len(crossing.parts))} organisations. {self.findings(report).records:,} "
                "people have all values in all of their tables, and each is counted once; all others were excluded."
            )
            for name, cuts in crossing.cuts.items():
                yield f"The categories of {spoken(name)} have the boundaries {', '.join(map(str, cuts))}."
        yield from super().methods(report)

    def limits(self, report: Report) -> Iterator[str]:
        yield from (limit for limit in super().limits(report) if limit != COUNTED_TWICE)
        yield (
            "Only people who are in all tables were analysed, and the number of the others is not published. If they "
            "differ from those who were analysed, this result may be wrong."
        )

    def reveals(self) -> Sequence[str]:
        return ()  # No totals of single organisations are added.


class LinkedLinear(_Linked, Linear):
    """Compares the means of a number."""


class LinkedLogistic(_Linked, Logistic):
    """Compares the risks of a yes-or-no outcome."""
