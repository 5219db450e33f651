"""A task's answer in one sentence, which never says more than the data.

A difference is told only where its interval shows one, and a cause only after a trial. Pages, reports and tables for
papers have the same sentence from here.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from fabric_fl.analyses.distributions import chi_squared_p
from fabric_fl.analyses.reach import SEEN
from fabric_fl.analyses.report import Report, equals_p, measured
from fabric_fl.data.schema import Category, Column, Number, YesNo
from fabric_fl.data.spoken import had_none, spoken
from fabric_fl.data.terms import Terms
from fabric_fl.explain.outcome import Outcome, usual_answer
from fabric_fl.ledger.names import capitalised, in_words, listed

_SURE = 0.05
_WATCHED = 20
"""Fewer people of a group say little of its share."""
_YEARS = {"days": 365.25, "weeks": 52.18, "months": 12.0, "years": 1.0}
_EFFECTS = {"cox": "hazard ratio", "logistic": "odds ratio", "poisson": "rate ratio", "linear": "difference"}


@dataclass(frozen=True)
class Headline:
    """An answer, as people read it from the top of a page.

    Attributes:
        sentence: The answer.
        people: The same of 100 people; "" where the sums do not tell it.
        numbers: Whose records, and the numbers behind the sentence.
        limits: What it does not prove; "" where nothing has to be said.
        p: How often chance alone brings about such a difference; None where that is not known.
    """

    sentence: str
    people: str = ""
    numbers: str = ""
    limits: str = ""
    p: float | None = None


def headline(
    kind: str,
    terms: Terms,
    report: Report | None = None,
    outcome: Outcome | None = None,
    *,
    about: str = "",
    trial: bool = False,
    worth: Report | None = None,
    curves: Report | None = None,
) -> Headline | None:
    """Return the answer of a task; None while there is none.

    Args:
        kind: Of its model.
        terms: What it says of everybody's tables.
        report: What a study has found.
        outcome: What was measured on records that nobody trained on.
        about: The column that was asked about; "" where it was asked about all.
        trial: Whether that column was given by lot.
        worth: What all together have added up over their held-out records after the last model; see `learning.worth`.
        curves: Those that were drawn beside the answer: they tell it of 100 people.
    """
    if curves is not None and curves.records:
        answer = headline(kind, terms, report, outcome, about=about, trial=trial, worth=worth)
        return answer and replace(answer, people=_curves(terms, curves, trial=trial).people)
    if outcome is not None and worth is not None and worth.records:
        return _judged(terms, outcome, worth)
    if outcome is not None:
        return _predicted(terms, outcome)
    if report is None or not report.records:
        return None
    target = terms.schema.column(terms.schema.target)
    if report.picture == "curves":
        return _curves(terms, report, trial=trial)
    if report.picture == "importance":
        first = report.records[0]
        return Headline(
            f"Of all columns, {spoken(first['column'])} tells most about {spoken(target.name)}.",
            numbers=f"{report.title}.",
        )
    family = kind.removeprefix("crossed-")
    if family == "summary" and "group" in report.records[0]:
        return Headline(f"{report.title}.")
    if family == "summary":
        return _described(terms, report)
    if family not in _EFFECTS:
        return Headline(f"{report.title.rstrip('.')}.")
    if not report.picture:
        told = "differences to 0" if family == "linear" else "ratios to 1"
        sentence = f"This model predicts {spoken(target.name)}. It draws all {told}, so that it tells no single one."
        return Headline(sentence, numbers=_records(target, report))
    effects = _effects(terms, report)
    if about in effects:
        return _Asked(family, target, terms.schema.column(about), report, effects, trial).headline()
    return _alongside(target, report, effects)


@dataclass(frozen=True)
class _Row:
    """What a regression says of one column, or of one of its levels.

    Attributes:
        record: As the report has it.
        place: Of its coefficient in the covariance.
    """

    record: Mapping[str, Any]
    place: int

    @property
    def is_told(self) -> bool:
        """Return whether there is an interval."""
        return self.record["low"] is not None

    @property
    def p(self) -> float:
        return 1.0 if self.record["p"] is None else float(self.record["p"])


_Effects = Mapping[str, Sequence[_Row]]


def _effects(terms: Terms, report: Report) -> _Effects:
    """Return the rows of each column; products, and whose value is not known, are none of them."""
    columns = {
        name: column.name
        for column in terms.schema.features
        for name in ([column.name] if isinstance(column, Number) else [f"{column.name}: {a}" for a in column.answers])
    }
    told = [record for record in report.records if record["why"] is None and record["term"] != "intercept"]
    places = {id(record): place for place, record in enumerate(told)}
    rows: dict[str, list[_Row]] = {}
    for record in report.records:
        if (column := columns.get(record["term"])) is not None:
            rows.setdefault(column, []).append(_Row(record, places.get(id(record), -1)))
    return rows


def _p(rows: Sequence[_Row], report: Report) -> float:
    """Return the p-value of all rows of a column together (Wald); without a covariance Bonferroni's."""
    told = [row for row in rows if row.is_told]
    if len(told) > 1 and len(report.covariance):
        places = [row.place for row in told]
        values = np.array([row.record["coefficient"] for row in told])
        covariance = np.array(report.covariance)[np.ix_(places, places)]
        return chi_squared_p(float(values @ np.linalg.solve(covariance, values)), len(told))
    return min([1.0, *(row.p * len(told) for row in told)])


def _alongside(target: Column, report: Report, effects: _Effects) -> Headline:
    """Return which columns go along with the target."""
    known = {name: _p(rows, report) for name, rows in effects.items() if any(row.is_told for row in rows)}
    certain = sorted((name for name, p in known.items() if p < _SURE), key=lambda name: known[name])
    name = spoken(target.name)
    count, limits = len(known), f"What goes along with {name} need not be its cause."
    numbers = _records(target, report)
    if not known:
        return Headline(f"Of no column can be told whether it goes along with {name}.", numbers=numbers)
    if not certain:
        whose = "the column goes" if count == 1 else f"any of the {in_words(count)} columns goes"
        return Headline(f"It cannot be told that {whose} along with {name}.", numbers=numbers)
    if count == 1:
        return Headline(f"{capitalised(spoken(certain[0]))} goes along with {name}.", numbers=numbers, limits=limits)
    which = f"{capitalised(in_words(len(certain)))} of {in_words(count)} columns"
    if len(certain) == 1:
        sentence = f"{which} goes along with {name}: {spoken(certain[0])}."
    else:
        sentence = f"{which} go along with {name}, {spoken(certain[0])} most clearly."
    return Headline(sentence, numbers=numbers, limits=limits)


@dataclass(frozen=True)
class _Asked:
    """The answer about one column.

    Attributes:
        family: Of regressions.
        about: The column that was asked about.
        trial: Whether it was given by lot.
    """

    family: str
    target: Column
    about: Column
    report: Report
    effects: _Effects
    trial: bool

    def headline(self) -> Headline:
        rows = self.effects[self.about.name]
        told = [row for row in rows if row.is_told]
        if not told:
            return Headline(self._untold(rows[0].record), numbers=_records(self.target, self.report))
        row = min(told, key=lambda each: each.p)
        p = _p(rows, self.report) if len(told) > 1 else row.p
        low, high = (float(row.record[end]) for end in ("low", "high"))
        nothing = 0.0 if self.family == "linear" else 1.0
        is_apart = p < _SURE and not low <= nothing <= high
        sentence = self._found(row.record) if is_apart else self._open(row.record, low, high)
        cause = (
            f"{capitalised(spoken(self.about.name))} was not given by lot: this does not prove that it is the cause."
        )
        limits = "" if self.trial or not is_apart else cause
        return Headline(sentence, numbers=self._numbers(row.record), limits=limits, p=p)

    def _found(self, record: Mapping[str, Any]) -> str:
        value = float(record["coefficient"] if self.family == "linear" else record["ratio"])
        error, (when, against) = record["standard_error"], self._compared(record)
        size, name = self._size(value, error), spoken(self.target.name)
        what = f"the odds of {name}" if self.family == "logistic" else name
        if self.trial:
            cause = capitalised(when.removeprefix("with ").removeprefix("for "))
            instead = f" instead of {against}" if against else ""
            return f"{cause}{instead} makes {what} {size}."
        than = f" {'as' if size.endswith(('frequent', 'as high')) else 'than'} with {against}" if against else ""
        if self.family == "cox":
            return f"At any time, {name} was {size} {when}{than}."
        were = "were" if self.family == "logistic" else "was"
        return f"{capitalised(what)} {were} {size} {when}{than}."

    def _open(self, record: Mapping[str, Any], low: float, high: float) -> str:
        """Return that no difference can be told, and which one twice as many people would show."""
        error, (when, against) = float(record["standard_error"]), self._compared(record)
        beside = f" instead of {against}" if against else ""
        name = spoken(self.target.name)
        what = f"the odds of {name}" if self.family == "logistic" else name
        reach = SEEN * error / math.sqrt(2)
        shown = self._size(-reach if self.family == "linear" else math.exp(-reach), error).rpartition(" ")[0]
        sizes = f"{self._size(low, error)} and {self._size(high, error)}"
        if not (low <= 0 <= high if self.family == "linear" else low <= 1 <= high):  # other levels spoil it
            return f"No difference in {what} can be told by {spoken(self.about.name)}."
        return (
            f"No difference in {what} can be told {when}{beside}: between {sizes}. With twice as many people, one of "
            f"{shown} would show in 4 of 5 cases."
        )

    def _untold(self, record: Mapping[str, Any]) -> str:
        if record.get("answers"):
            alike = f"they, or all others, answer alike ({record['answers']})"
            return f"How much {spoken(self.target.name)} differs by {spoken(self.about.name)} cannot be told: {alike}."
        why = f": {record['why']}" if record["why"] else ""
        return f"Nothing can be told of {spoken(self.about.name)}{why}."

    def _numbers(self, record: Mapping[str, Any]) -> str:
        digits = [record["coefficient"] if self.family == "linear" else record["ratio"], record["low"], record["high"]]
        if self.family == "linear":
            value, low, high = (measured(number, record["standard_error"]) for number in digits)
        else:
            value, low, high = (f"{number:.2f}" for number in digits)
        others = [name for name in self.effects if name != self.about.name]
        equal = f", among those alike in {listed([spoken(name) for name in others])}" if others else ""
        effect = f"{capitalised(_EFFECTS[self.family])} {value}, 95 % interval {low} to {high}, {equals_p(record['p'])}"
        return f"{_records(self.target, self.report)} {effect}{equal}."

    def _compared(self, record: Mapping[str, Any]) -> tuple[str, str]:
        """Return whom a row tells of, and with whom they are compared where that is not everybody else."""
        name, rest = spoken(self.about.name), str(record["label"]).removeprefix(record["term"])
        rest = re.split(r", (?:at the mean of|where) ", rest)[0]
        if isinstance(self.about, Number):
            return f"for each {rest.removeprefix(', per ') or 1} more of {name}", ""
        level = str(record["term"]).removeprefix(f"{self.about.name}: ")
        if isinstance(self.about, YesNo):
            return (f"with {name}" if level == "yes" else f"without {name}"), ""
        return f"with {name} {level}", rest.removeprefix(", against ")

    def _size(self, value: float, error: float) -> str:
        """Return how large a difference or a ratio is: "29 % rarer"."""
        if self.family == "linear":
            unit = f" {self.target.unit}" if isinstance(self.target, Number) and self.target.unit else ""
            return f"{measured(abs(value), error)}{unit} {'lower' if value < 0 else 'higher'}"
        less, more, times = ("lower", "higher", "high") if self.family == "logistic" else _OFTEN
        if value >= 2:
            return f"{value:.1f} times as {times}" if value < 100 else f"more than 100 times as {times}"
        share = 100 * abs(1 - value)
        digits = 0 if share >= 1 or not share else min(6, -math.floor(math.log10(share)))
        return f"{share:.{digits}f} % {less if value < 1 else more}"


_OFTEN = ("rarer", "more frequent", "frequent")


def _curves(terms: Terms, report: Report, *, trial: bool) -> Headline:
    """Return how many had no event after a time that enough people of each group were watched."""
    target, unit = terms.schema.target, report.header[-1].partition(", ")[2]
    groups: dict[str, list[Mapping[str, Any]]] = {}
    for record in report.records:
        groups.setdefault(record["group"], []).append(record)
    time, said = _time(list(groups.values()), unit)
    shares = {group: _share(records, time) for group, records in groups.items()}
    order = sorted(shares.items(), key=lambda item: not item[0].endswith(": yes"))  # with it, then without
    told = [f"{100 * share:.0f} of 100{_whose(group)}" for group, share in order]
    people = f"{said}, {listed(told)} {had_none(target)}." if time else ""
    numbers = f"{report.title.removeprefix(f'{target}: ')}."
    if len(groups) < 2:
        return Headline(people or f"{report.title}.", numbers=numbers)
    numbers += f" {report.notes[0]}"
    by, name = spoken(next(iter(groups)).partition(": ")[0]), spoken(target)
    p = report.facts["log_rank_p"]
    if p >= _SURE:
        return Headline(f"No difference in how soon {name} came can be told by {by}.", people, numbers, p=p)
    if trial:
        return Headline(f"{capitalised(by)} changes how soon {name} comes.", people, numbers, p=p)
    limits = f"{capitalised(by)} was not given by lot: this does not prove that it is the cause."
    return Headline(f"How soon {name} came differed by {by}.", people, numbers, limits, p)


def _whose(group: str) -> str:
    """Return who is in a group of curves, which is called as "therapy: yes"."""
    column, _, level = group.partition(": ")
    name = spoken(column)
    return {"": "", "yes": f" with {name}", "no": f" without {name}"}.get(level, f" with {name} {level}")


def _time(groups: Sequence[Sequence[Mapping[str, Any]]], unit: str) -> tuple[float, str]:
    """Return the latest round time until which enough people of each group were watched, and how a sentence begins."""
    last = min(
        max((r["time"] for r in records if r.get("watched", r["at_risk"]) >= _WATCHED), default=0.0)
        for records in groups
    )
    for name, length in (("year", _YEARS.get(unit, 0.0)), ("month", _YEARS.get(unit, 0.0) / 12)):
        if length and last >= length:
            whole = int(last / length)
            return whole * length, f"After {in_words(whole)} {name}{'' if whole == 1 else 's'}"
    if last <= 0:
        return 0.0, ""
    power = 10.0 ** math.floor(math.log10(last))
    time = max(step * power for step in (1, 2, 5) if step * power <= last)
    return time, f"After {time:g} {unit}" if unit else f"At time {time:g}"


def _share(records: Sequence[Mapping[str, Any]], time: float) -> float:
    """Return the share without an event at a time; within a step of a life table, as if events were even in it."""
    if "watched" in records[0]:
        times, shares = zip((0.0, 1.0), *((r["time"], r["survival"]) for r in records), strict=True)
        return float(np.interp(time, times, shares))
    return next((float(record["survival"]) for record in reversed(records) if record["time"] <= time), 1.0)


def _described(terms: Terms, report: Report) -> Headline:
    """Return who the people are: first the target, then what comes first in the table."""
    target = terms.schema.column(terms.schema.target)
    others = [column for column in terms.schema.columns if column is not target]
    parts = [part for column in (target, *others) if (part := _typical(column, report))]
    records = f"{round(report.facts['records']):,} records"
    if not parts:
        return Headline(f"These are {records}.", numbers=report.title)
    return Headline(f"Of {records}, {listed(parts[:3])}.", numbers=report.title)


def _typical(column: Column, report: Report) -> str:
    """Return the mean of a number, the share of yes, or the most frequent level; "" where nothing is told."""
    known = {record["term"]: record for record in report.records if record["mean"] is not None}
    if isinstance(column, Number):
        record = known.get(column.name)
        if record is None or record["deviation"] is None:
            return ""
        unit = f" {column.unit}" if column.unit else ""
        return f"the mean {spoken(column.name)} is {measured(record['mean'], record['deviation'] / 10)}{unit}"
    if isinstance(column, Category):
        names = {f"{column.name}: {level}": level for level in column.answers}
        shares = {name: record["mean"] for name, record in known.items() if name in names}
        most = max(shares, key=lambda name: shares[name], default="")
        return f"{100 * shares[most]:.0f} of 100 have {spoken(column.name)} {names[most]}" if most else ""
    record = known.get(f"{column.name}: yes")
    return "" if record is None else f"{100 * record['mean']:.0f} of 100 have {spoken(column.name)}"


def _predicted(terms: Terms, outcome: Outcome) -> Headline:
    """Return how often a model is right, beside always giving the same answer."""
    usual = usual_answer(terms)
    measured_on = (
        "Measured on records that nobody trained on."
        if outcome.examples is None
        else f"Measured on about {outcome.examples:,} records of each organisation that nobody trained on."
    )
    if outcome.metric == "auc":
        pairs = f"Of 100 pairs, one with {spoken(terms.schema.target)} and one without"
        sentence = f"{pairs}, the model ranks {100 * outcome.value:.0f} rightly; by chance it would be 50."
        return Headline(sentence, numbers=measured_on)
    if outcome.metric != "accuracy" or outcome.guess is None or usual is None:
        return Headline(outcome.sentence, numbers=measured_on)
    right, always = (100 * share for share in (outcome.value, outcome.guess))
    sentence = f"Of 100 records the model is right about {right:.0f}, and always saying “{usual}” about {always:.0f}."
    if not _differ(outcome):
        sentence += " No difference can be told."
    return Headline(sentence, numbers=measured_on)


def _judged(terms: Terms, outcome: Outcome, worth: Report) -> Headline:
    """Return how often a model is right beside always giving the same answer, both asked about the same records."""
    records, right, always = (worth.facts[name] for name in ("records", "right_common", "right_guess"))
    usual = usual_answer(terms)
    numbers = f"Measured on {records:,.0f} records of which nobody's model has learnt."
    if not right or usual is None:
        return Headline(outcome.sentence, worth.title, numbers)
    judged = replace(outcome, metric="accuracy", value=right / records, guess=always / records, examples=round(records))
    return replace(_predicted(terms, judged), people=worth.title, numbers=numbers)


def _differ(outcome: Outcome) -> bool:
    """Return whether a model is surely not as good as the simplest guess, were both asked about the same records.

    How often exactly one of both is right is not known, and at most as often as either is wrong.
    """
    if outcome.examples is None or outcome.guess is None:
        return False
    apart = outcome.value - outcome.guess
    one_right = min(1.0, (1 - outcome.value) + (1 - outcome.guess))
    return abs(apart) > 1.96 * math.sqrt(max(one_right - apart**2, 0.0) / max(1, outcome.examples))


def _records(target: Column, report: Report) -> str:
    """Return whose records they are."""
    return f"{report.title.removeprefix(f'{target.name}: ').rstrip('.')}."
