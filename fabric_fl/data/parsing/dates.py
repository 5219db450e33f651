"""Parse dates in many formats and languages, and compute the duration between two of them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import date, datetime, timedelta

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import DAY_NUMBERS, ORDER, PARTIAL_DATES, Clarification
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.parsing.time_zones import UtcDays, utc_clock
from fabric_fl.data.schema import Number
from fabric_fl.data.values import Block, smallest_type
from fabric_fl.data.words import folded, with_ascii_digits, without_zeros, word_of

DAY_FIRST, MONTH_FIRST = "day-first", "month-first"
ORDERS = (DAY_FIRST, MONTH_FIRST)
"""The two ways to read 03/04/2020. A file uses one. In 03.04.2020 the day is first, unless the owner says otherwise."""
YEAR_FIRST = "year-first"
"""How 24-01-30 is read if neither of the other orders fits as well."""

_POINTS_TOO = "month-first, also with points"  # An internal order, in which 03.04.2020 is also 4 March.
_CACHE_SIZE = 200_000
_MISSING, _MISFIT = 0, -1  # The codes of a missing and of an invalid date. Both give a missing duration.
_YEAR_ONE = 1_000_101
"""The code of a date in the year 1, which programs write for "unknown". Its own digits would mean 1901 or 2001."""
_MONTHS = {
    name: number
    for names in (
        "jan feb mar apr may jun jul aug sep oct nov dec",
        "january february march april may june july august september october november december",
        "jan feb mär apr mai jun jul aug sep okt nov dez",
        "januar februar märz april mai juni juli august september oktober november dezember",
        "janv févr mars avr mai juin juil août sept oct nov déc",
        "janvier février mars avril mai juin juillet août septembre octobre novembre décembre",
        "ene feb mar abr may jun jul ago sep oct nov dic",
        "enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre",
        "gen feb mar apr mag giu lug ago set ott nov dic",
        "gennaio febbraio marzo aprile maggio giugno luglio agosto settembre ottobre novembre dicembre",
        "jan fev mar abr mai jun jul ago set out nov dez",
        "janeiro fevereiro março abril maio junho julho agosto setembro outubro novembro dezembro",
        "jan feb mrt apr mei jun jul aug sep okt nov dec",
        "januari februari maart april mei juni juli augustus september oktober november december",
    )
    for number, name in enumerate(names.split(), 1)
} | {"mrz": 3, "jän": 1, "jänner": 1, "feber": 2, "sept": 9}
_ZONE = r"(?:z| ?utc| ?[+-][0-9]{2}(?::?[0-9]{2})?)?"
_TIME = r"(?:(?:[t:]|,? )[0-9]{1,2}:[0-9]{2}(?::[0-9]{2}(?:[.,][0-9]+)?)? ?(?:[ap]m)?" + _ZONE + ")?"
_YEAR_FIRST = re.compile(r"([0-9]{4})([-/.]) ?([0-9]{1,2})\2 ?([0-9]{1,2})\.?" + _TIME)
_YEAR_LAST = re.compile(r"([0-9]{1,2})([-/.]) ?([0-9]{1,2})\2 ?([0-9]{4}|[0-9]{2})\.?" + _TIME)
_COMPACT = re.compile(
    r"((?:19|20)[0-9]{2})([0-9]{2})([0-9]{2})(?:t?(?:[0-9]{2}){1,3}(?:\.[0-9]{1,6})?)?(?:z|[+-][0-9]{4})?"
)
"""Dates as HL7 writes them: 20240130, optionally with a time and a zone."""
_EAST_ASIAN = re.compile(r"([0-9]{4}) ?[年년] ?([0-9]{1,2}) ?[月월] ?([0-9]{1,2}) ?(?:[日号일].{0,20})?")
_DAY_NAMED = re.compile(
    r"([0-9]{1,2})(?:st|nd|rd|th|er|º|o|\.)??[ /-]?(?:de )?([^\W\d_]{3,10})\.?[ ,/-]{0,2}(?:de )?([0-9]{4}|[0-9]{2})"
    + _TIME
)
"""30JAN2024, as SAS writes it, among others."""
_MONTH_NAMED = re.compile(r"([^\W\d_]{3,10})\.? ([0-9]{1,2})(?:st|nd|rd|th)?,? ([0-9]{4})" + _TIME)
_YEAR_NAMED = re.compile(r"([0-9]{4})[ /-]([^\W\d_]{3,10})[ /-]([0-9]{1,2})" + _TIME)
_WEEKDAY = re.compile(r"[^\W\d_]{2,12}(?:-feira)?\.?(?:, | (?=[0-9]{1,2}(?:er|\.)? [^\W\d_]{3}))")
_UNKNOWN = r"(?:00|99|unk?|uk|xx|\?\?|--)"
_PARTIAL = (
    re.compile(rf"(?P<year>(?:18|19|20)[0-9]{{2}})(?:年|(?:[-/.]{_UNKNOWN}){{1,2}})?"),
    re.compile(
        rf"(?P<year>(?:18|19|20)[0-9]{{2}})[-/.年]?(?P<month>0[1-9]|1[0-2]|(?<![0-9])[1-9])(?:月|[-/.]{_UNKNOWN})?"
    ),
    re.compile(
        rf"(?:{_UNKNOWN}[-/. ]?)?(?P<month>[0-9]{{1,2}}[-/.]|[^\W\d_]{{3,10}}[-/. ]?)(?P<year>(?:18|19|20)[0-9]{{2}})"
    ),
)
"""Dates without a day: 1950, 1950-05, 05/1950, May 1950, UN-UNK-1950."""
_DAY_NUMBER = re.compile(r"(-?[0-9]{1,5})(?:[.,][0-9]+)?")
_EPOCHS = {"excel": date(1899, 12, 30), "sas": date(1960, 1, 1), "r": date(1970, 1, 1)}
_OTHER_CALENDARS = range(1300, 1500)  # years of the Persian and Islamic calendars, whose months have other lengths
_MIN_SWAPPED_DATES = 5  # By chance, this many dates have no day above 12 in fewer than 1 of 100 columns.

Codes = npt.NDArray[np.int64]


class DateCells:
    """Parses start and end dates, and computes from them the values of a duration column, such as age.

    A date is stored as the number yyyymmdd, or as yymmdd if its year has two digits: the century can be decided only
    together with the other date.

    Args:
        column: The column's definition in the schema.
        missing: Normalised texts that mean a missing value.
        headers: The headers of the start and end dates; None for a date that the schema fixes.
        options: The table's reading options.
    """

    def __init__(
        self, column: Number, missing: frozenset[str], headers: Sequence[str | None], options: ReadingOptions
    ) -> None:
        self._column = column
        self._low, self._high = column.bounds
        self._step = 10**column.decimals
        self._type = smallest_type(self._low, self._high)
        self._headers, self._answers = headers, options.answers
        # If the owner said month-first, the first block of rows decides whether that holds for dates with points.
        self._has_open_points = options.dates == MONTH_FIRST
        swapped = [options.answers.get(f"{header}:{ORDER}") == "swapped" for header in headers]
        self._known = {
            order: [
                _DateCache(order, missing, options.answers, header or "", is_swapped=each)
                for header, each in zip(headers, swapped, strict=True)
            ]
            for order in (*ORDERS, YEAR_FIRST)
        }

    def read(
        self, since: Sequence[object] | None, until: Sequence[object] | None, orders: Sequence[str]
    ) -> dict[str, Block]:
        """Compute durations from start and end date cells, once for each day-month order in `orders`.

        `since` or `until` is None if the schema fixes that date.
        """
        if self._has_open_points:
            self._has_open_points = False
            for known, cells in zip(self._known[MONTH_FIRST], (since, until), strict=True):
                known.order = _order_with_points(cells or ())
        first = self._parse_durations(since, until, orders[0])
        if not any(known.has_order for known in self._known[orders[0]]):
            return dict.fromkeys(orders, first)
        return {orders[0]: first} | {order: self._parse_durations(since, until, order) for order in orders[1:]}

    def is_misfit(self, since: object, order: str) -> bool:
        """Return whether a duration's start-date cell is not a valid date in the day-month order `order`."""
        return self._known[order][0][since] == _MISFIT

    def fault(self, cell: str, order: str) -> str:
        """Return a message that says why a cell is not a valid date in the day-month order `order`."""
        word = with_ascii_digits(folded(cell))
        if (match := _YEAR_FIRST.fullmatch(word)) and int(match[1]) in _OTHER_CALENDARS:
            return "is a date of the Persian or Islamic calendar: convert the column to the Gregorian calendar"
        if _parse_date(word, MONTH_FIRST) == _MISFIT != _parse_date(word, _POINTS_TOO):
            return "has points and the month first: if all dates have the month first, pass --dates month-first"
        order = _POINTS_TOO if any(known.order == _POINTS_TOO for known in self._known[order]) else order
        if order != YEAR_FIRST and _parse_date(word, order) == _MISFIT and is_date(word):
            own, other = ("month", "day") if order == DAY_FIRST else ("day", "month")
            return f"has the {own} first, and the other dates are read with the {other} first: write all in one order"
        return "is not a date, or its century is unclear"

    def question(self, cell: str) -> Clarification | None:
        """Return a question whose answer would make an invalid date cell readable, such as a bare year; else None."""
        word, name = without_zeros(with_ascii_digits(folded(cell))), self._column.name
        if _partial_date_code(word) != _MISFIT:
            text = f"Some dates for {name} have only a year, or a year and a month. How should they count?"
            return Clarification.of(PARTIAL_DATES, text)
        if _DAY_NUMBER.fullmatch(word) and len(word) > 3 and DAY_NUMBERS not in self._answers:
            text = f"Some dates for {name} are numbers of days, such as 20089. Which program wrote them?"
            return Clarification.of(DAY_NUMBERS, text)
        return None

    def zone_questions(self, order: str) -> Iterator[Clarification | None]:
        """Yield a question for each column whose times in UTC seem to be local midnights, and None for any other."""
        return (known.utc_days.question() for known in self._known[order])

    def order_questions(self) -> Iterator[Clarification]:
        """Yield a question for each column in which a spreadsheet seems to have swapped day and month.

        Excel with US settings reads 03/04 as 4 March, and leaves 25/04 as text. The sign of this is that every date
        stored as text has a day above 12, and no cell stored as a date has.
        """
        for end, header in enumerate(self._headers):
            cells = {cell for known in self._known.values() for cell in known[end]}
            stored = [cell for cell in cells if isinstance(cell, date)]
            texts = [match for cell in cells if stored and (match := _YEAR_LAST.fullmatch(word_of(cell)))]
            is_split = all(max(int(text[1]), int(text[3])) > 12 for text in texts) and all(
                day.day <= 12 for day in stored
            )
            if texts and is_split and f"{header}:{ORDER}" not in self._answers:
                text = (
                    f"In {header}, the dates with a day above 12 are text, and all others are stored as dates. This "
                    "happens when a spreadsheet swaps day and month. Were they swapped?"
                )
                yield Clarification.of(
                    f"{header}:{ORDER}", text, assumed="" if len(stored) >= _MIN_SWAPPED_DATES else "correct"
                )

    def _parse_durations(self, since: Sequence[object] | None, until: Sequence[object] | None, order: str) -> Block:
        """Parse start and end dates in one day-month order, and return a `Block` of the durations between them."""
        length = len(since if since is not None else until or ())
        first = self._date_codes(since, self._column.since, self._known[order][0], length)
        last = self._date_codes(until, self._column.until, self._known[order][1], length)
        misfits = (first == _MISFIT) | (last == _MISFIT)
        given = (first > 0) & (last > 0)
        value, plausible, unclear = self._durations_between(first, last)
        misfits |= given & unclear
        outside = given & ~plausible & ~misfits
        kept = given & plausible & ~misfits
        values = np.where(kept, value, np.iinfo(self._type).min).astype(self._type)
        return Block(values, misfits if misfits.any() else None, outside if outside.any() else None)

    def _date_codes(self, cells: Sequence[object] | None, fixed: object, known: _DateCache, length: int) -> Codes:
        """Return each cell's date as an integer yyyymmdd; if `cells` is None, repeat the schema's fixed date."""
        if cells is None:
            return np.full(length, _date_to_yyyymmdd(date.fromisoformat(str(fixed))))
        return np.fromiter(map(known.__getitem__, cells), np.int64, length)

    def _durations_between(
        self, first: Codes, last: Codes
    ) -> tuple[Codes, npt.NDArray[np.bool_], npt.NDArray[np.bool_]]:
        """Return the durations between dates, with masks for plausible ones and for those with an ambiguous century.

        A two-digit year is tried as 19yy and as 20yy. The century is ambiguous if two different results are plausible.
        """
        elapsed = np.zeros(len(first), np.int64)
        plausible, unclear = np.zeros(len(first), np.bool_), np.zeros(len(first), np.bool_)
        short = bool(((first < 1_000_000) | (last < 1_000_000)).any())
        centuries = (19_000_000, 20_000_000) if short else (0,)
        for earlier in centuries:
            for later in centuries:
                value = (
                    self._elapsed_whole_units(
                        _expand_two_digit_years(first, earlier), _expand_two_digit_years(last, later)
                    )
                    * self._step
                )
                fits = (value >= self._low) & (value <= self._high)
                unclear |= fits & plausible & (value != elapsed)
                elapsed = np.where(fits, value, elapsed)
                plausible |= fits
        return elapsed, plausible, unclear

    def _elapsed_whole_units(self, first: Codes, last: Codes) -> Codes:
        """Return the whole years, months, weeks or days, by the column's unit, between dates coded as yyyymmdd."""
        if self._column.unit == "years":
            return np.asarray((last - first) // 10_000)  # Dropping the digits mmdd leaves the completed years.
        if self._column.unit == "months":
            months = (last // 10_000 - first // 10_000) * 12 + last // 100 % 100 - first // 100 % 100
            return np.asarray(months - (last % 100 < first % 100))
        days = _day_numbers(last) - _day_numbers(first)
        return days // 7 if self._column.unit == "weeks" else days


class _DateCache(dict[object, int]):
    """A cache that maps date cells to integers such as yyyymmdd, parsed in one order of day and month.

    Attributes:
        order: That order, such as day first.
        utc_days: Decides the day of a time in UTC.
        has_order: Whether any cell so far had a form such as 03/04/2020, whose meaning can depend on the order.
    """

    def __init__(
        self, order: str, missing: frozenset[str], answers: Mapping[str, str], header: str, *, is_swapped: bool
    ) -> None:
        self.order = order
        self.utc_days = UtcDays(header, answers)
        self._missing = missing
        self._epoch = _EPOCHS.get(answers.get(DAY_NUMBERS, ""))
        self._partial = answers.get(PARTIAL_DATES)
        self._is_swapped = is_swapped
        self.has_order = False

    def __missing__(self, cell: object) -> int:
        code = self._code_of_cell(cell)
        if len(self) < _CACHE_SIZE:
            self[cell] = code
        return code

    def _code_of_cell(self, cell: object) -> int:
        """Parse a cell into an integer yyyymmdd, or the sentinel for a missing or invalid date."""
        if isinstance(cell, datetime) and cell.tzname() == "UTC":
            cell = self.utc_days.day_of(cell)
        if isinstance(cell, date):  # This includes datetime.
            return _date_to_yyyymmdd(
                date(cell.year, cell.day, cell.month) if self._is_swapped and cell.day <= 12 else cell
            )
        word = word_of(cell)
        if not word or word in self._missing:
            return _MISSING
        if len(word) > 60:
            return _MISFIT
        word = without_zeros(with_ascii_digits(word))
        if self._epoch is not None and (number := _DAY_NUMBER.fullmatch(word)):
            return _date_to_yyyymmdd(self._epoch + timedelta(int(number[1])))
        self.has_order = self.has_order or _YEAR_LAST.fullmatch(_strip_leading_weekday(word)) is not None
        code = _parse_date(word, self.order)
        if code == _MISFIT and self._partial is not None and (middle := _partial_date_code(word)) != _MISFIT:
            return middle if self._partial == "middle" else _MISSING
        if code not in (_MISFIT, _YEAR_ONE) and (clock := utc_clock(word)) is not None:
            century = 20_000_000 if code < 1_000_000 else 0  # Either century has the same next day.
            day = date((code + century) // 10_000, code // 100 % 100, code % 100)
            code = _date_to_yyyymmdd(self.utc_days.day_of(datetime.combine(day, clock)))
            return code % 1_000_000 if century else code
        return code


def _order_with_points(cells: Sequence[object]) -> str:
    """Decide whether dates with points, such as 03.04.2024, have the day first in a table that has the month first.

    The result is an order for `_parse_date`. It is `MONTH_FIRST`, which reads such dates with the day first, if more
    cells look like 30.01.2024 than like 01.30.2024. Otherwise it is `_POINTS_TOO`.
    """
    dotted = [match for cell in cells if (match := _YEAR_LAST.fullmatch(word_of(cell))) and match[2] == "."]
    days_first, days_second = (sum(int(match[part]) > 12 for match in dotted) for part in (1, 3))
    return MONTH_FIRST if days_first > days_second else _POINTS_TOO


def _strip_leading_weekday(word: str) -> str:
    return word[match.end() :] if (match := _WEEKDAY.match(word)) else word


def _partial_date_code(word: str) -> int:
    """Complete a date without a day to the 15th of its month, or a bare year to 1 July, as an integer yyyymmdd.

    Any other text gives `_MISFIT`, the marker of an invalid date.
    """
    match = next(filter(None, (form.fullmatch(word) for form in _PARTIAL)), None)
    if match is None:
        return _MISFIT
    month = (match.groupdict().get("month") or "").rstrip("-/. ")
    if not month or re.fullmatch(_UNKNOWN, month):
        return _valid_date_code(match["year"], "7", "1")
    return _valid_date_code(match["year"], month if month.isdigit() else str(_MONTHS.get(month, 0)), "15")


def _parse_date(word: str, order: str) -> int:
    """Parse a date's text in the day-month order `order` into an integer yyyymmdd; `_MISFIT` if it is invalid."""
    word = _strip_leading_weekday(word)
    if match := _YEAR_FIRST.fullmatch(word):
        return _MISFIT if int(match[1]) in _OTHER_CALENDARS else _valid_date_code(match[1], match[3], match[4])
    if match := _YEAR_LAST.fullmatch(word):
        if order == YEAR_FIRST:
            return _valid_date_code(match[1], match[3], match[4]) if len(match[1]) == len(match[4]) else _MISFIT
        is_day_first = order == DAY_FIRST or (match[2] == "." and order != _POINTS_TOO)
        first, second = (match[3], match[1]) if is_day_first else (match[1], match[3])
        return _valid_date_code(match[4], first, second)
    if match := _COMPACT.fullmatch(word) or _EAST_ASIAN.fullmatch(word):
        return _valid_date_code(*match.groups())
    if match := _YEAR_NAMED.fullmatch(word):
        return _valid_date_code(match[1], str(_MONTHS.get(match[2], 0)), match[3])
    if match := _DAY_NAMED.fullmatch(word):
        return _valid_date_code(match[3], str(_MONTHS.get(match[2], 0)), match[1])
    if match := _MONTH_NAMED.fullmatch(word):
        return _valid_date_code(match[3], str(_MONTHS.get(match[1], 0)), match[2])
    return _MISFIT


def is_date(word: str) -> bool:
    """Return whether a cell's normalised text is a valid date with the day, the month or the year first.

    A number of eight digits can pass without being meant as a date.
    """
    return any(_parse_date(with_ascii_digits(word), order) != _MISFIT for order in (DAY_FIRST, _POINTS_TOO, YEAR_FIRST))


def _valid_date_code(year: str, month: str, day: str) -> int:
    """Return a date as an integer yyyymmdd, or yymmdd for a two-digit year; `_MISFIT` if no such date exists."""
    years = [int(year)] if len(year) == 4 else [1900 + int(year), 2000 + int(year)]
    for full in years:
        try:
            date(full, int(month), int(day))
        except ValueError:
            continue
        return _YEAR_ONE if full == 1 else int(year) * 10_000 + int(month) * 100 + int(day)
    return _MISFIT


def _date_to_yyyymmdd(day: date) -> int:
    plain = day.date() if isinstance(day, datetime) else day
    return _YEAR_ONE if plain.year == 1 else plain.year * 10_000 + plain.month * 100 + plain.day


def _expand_two_digit_years(codes: Codes, century: int) -> Codes:
    """Turn dates coded as yymmdd into yyyymmdd by adding `century`, such as 19000000."""
    return np.where(codes < 1_000_000, codes + century, codes) if century else codes


def _day_numbers(codes: Codes) -> Codes:
    """Convert dates coded as yyyymmdd into consecutive day numbers, so that they can be subtracted."""
    months = (codes // 10_000 - 1970) * 12 + codes // 100 % 100 - 1
    days: Codes = months.astype("datetime64[M]").astype("datetime64[D]").astype(np.int64) + codes % 100
    return days


def days_of(
    header: str, cells: Sequence[object], order: str, answers: Mapping[str, str], *, is_order_given: bool
) -> tuple[list[str], Clarification | None]:
    """Return a column's dates as ISO text such as 1980-12-31, and any question about their time zone.

    The text is "" if a date is missing, invalid or has a two-digit year. If the table's owner has named the order
    (`is_order_given`), that order also applies to dates with points, such as 03.04.2020.
    """
    order = _order_with_points(cells) if is_order_given and order == MONTH_FIRST else order
    known = _DateCache(order, frozenset(), answers, header, is_swapped=answers.get(f"{header}:{ORDER}") == "swapped")
    codes = (known[cell] for cell in cells)
    days = [f"{code // 10_000}-{code // 100 % 100:02d}-{code % 100:02d}" if code > _YEAR_ONE else "" for code in codes]
    return days, known.utc_days.question()
