"""Decide on which day a time in UTC counts.

A database stores a day as its local midnight, and many programs export that in UTC. East of Greenwich, this is the
evening before. Only the table's owner knows the zone, so such a column raises a question.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from datetime import UTC, date, datetime, time
from itertools import islice
from zoneinfo import ZoneInfo

from fabric_fl.data.clarifications import ZONE, Clarification, meanings_of

_IN_UTC = r"(?:[.,](?P<fraction>[0-9]+))? ?(?P<half>[ap]m)?(?:z| ?utc| ?[+-]00(?::?00)?)"
_CLOCKS = (
    re.compile(
        r".*?(?<![0-9])(?P<hour>[01]?[0-9]|2[0-3]):(?P<minute>[0-5][0-9])(?::(?P<second>[0-5][0-9]))?" + _IN_UTC
    ),
    re.compile(r"[0-9]{8}t?(?P<hour>[01][0-9]|2[0-3])(?P<minute>[0-5][0-9])?(?P<second>[0-5][0-9])?" + _IN_UTC),
)
"""The time of day in a date's text that ends in UTC: with colons, or as HL7 writes it."""
_UTC_ENDINGS = ("z", "utc", "+00", "-00", "+0000", "-0000", "+00:00", "-00:00")
_MIDNIGHT = time()
_MAX_CLOCKS = 3  # A zone's midnights have one time in winter, one in summer, and a third in some earlier years.
_SAMPLED_MOMENTS = 50
_MIN_FITTING_SHARE = 0.9  # Programs disagree about the zones' rules in some earlier years.
_OFFERED_FIRST = (
    *("Europe/Berlin", "Europe/Paris", "Europe/London", "Europe/Athens", "Europe/Moscow", "Africa/Lagos"),
    *("Africa/Johannesburg", "Asia/Dubai", "Asia/Kolkata", "Asia/Bangkok", "Asia/Shanghai", "Asia/Tokyo"),
    *("Australia/Sydney", "Pacific/Auckland"),
)
"""Zones with the same midnights give the same days, so the question offers a well-known one."""


def utc_clock(word: str) -> time | None:
    """Return the time of day in a date's normalised text, if that is in UTC; else None."""
    if not word.endswith(_UTC_ENDINGS) or not (match := _CLOCKS[0].fullmatch(word) or _CLOCKS[1].fullmatch(word)):
        return None
    hour = int(match["hour"])
    if match["half"]:
        hour = hour % 12 + (12 if match["half"] == "pm" else 0)
    microsecond = int((match["fraction"] or "")[:6].ljust(6, "0"))
    return time(hour, int(match["minute"] or 0), int(match["second"] or 0), microsecond, UTC)


class UtcDays:
    """Gives the times in UTC of one column their day, and notices if they are all another zone's midnights.

    Args:
        header: The column's header.
        answers: The owner's answers, which may name the column's zone.
    """

    def __init__(self, header: str, answers: Mapping[str, str]) -> None:
        self._header, self._key = header, f"{header}:{ZONE}"
        self._zone = ZoneInfo(answers[self._key]) if self._key in answers else None
        self._clocks: set[time] = set()
        self._moments: dict[datetime, None] = {}

    def day_of(self, moment: datetime) -> date:
        """Return the day of a time in UTC: in the zone that the owner has named, or else in UTC."""
        if moment.year in (date.min.year, date.max.year):  # These are placeholders for "unknown" and "still valid".
            return moment.date()
        if self._zone is not None:
            return moment.astimezone(self._zone).date()
        if len(self._clocks) <= _MAX_CLOCKS:
            self._clocks.add(moment.time())
            self._moments[moment] = None
        return moment.date()

    def question(self) -> Clarification | None:
        """Return the question about the zone, if the times so far are midnights of a zone in which days are later."""
        if not self._clocks - {_MIDNIGHT} or len(self._clocks) > _MAX_CLOCKS:
            return None
        if any(clock.minute % 15 or clock.second or clock.microsecond for clock in self._clocks):
            return None
        zone = self._fitting_zone()
        if zone is None or all(moment.astimezone(zone).date() == moment.date() for moment in self._moments):
            return None
        text = (
            f"The times in {self._header} are in UTC, and look like midnights in a zone such as {zone.key}. In UTC, "
            "they are on the day before. In which time zone were these days recorded?"
        )
        return Clarification.of(self._key, text, zone.key, "UTC", assumed="UTC")

    def _fitting_zone(self) -> ZoneInfo | None:
        """Return a zone in which all times are midnights, or else one in which nearly all of the first ones are."""
        sample, nearest = list(islice(self._moments, _SAMPLED_MOMENTS)), None
        for zone in map(ZoneInfo, (*_OFFERED_FIRST, *meanings_of(self._key))):
            if sum(_are_midnights(sample, zone)) >= _MIN_FITTING_SHARE * len(sample):
                if all(_are_midnights(self._moments, zone)):
                    return zone
                nearest = nearest or zone
        return nearest


def _are_midnights(moments: Iterable[datetime], zone: ZoneInfo) -> Iterable[bool]:
    return (moment.astimezone(zone).time() == _MIDNIGHT for moment in moments)
