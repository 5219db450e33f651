"""A time in UTC counts on its day in UTC, unless the table's owner names a zone. Local midnights raise a question."""

from datetime import UTC, date, datetime, timedelta
from zoneinfo import ZoneInfo

import pandas as pd
import pytest

from fabric_fl.data.errors import TableError
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.reader import read_table
from fabric_fl.data.schema import Number, Schema, YesNo
from fabric_fl.learning.tabular.local_table import OwnTable

STAY = Number("stay", unit="days", low="0", high="10000", since=("admitted",), until=("discharged",))
SCHEMA = Schema((STAY, YesNo("sick")), "sick")
DAYS = [datetime(2024, 1, 1) + timedelta(16 * number) for number in range(22)]


def midnights(zone, days=DAYS):
    return [day.replace(tzinfo=ZoneInfo(zone)).astimezone(UTC) for day in days]


def read(admitted, zone=None, days=DAYS):
    """Return the lengths of stays that end three days after `days`, and the choices of each question."""
    columns = {"admitted": admitted, "discharged": [day + timedelta(3) for day in days], "sick": [1, 0] * 11}
    options = ReadingOptions(answers={"admitted:zone": zone} if zone else {})
    table = read_table(pd.DataFrame(columns, dtype=object), SCHEMA, options)
    return {record["stay"] for record in table.records()}, [[*question.choices] for question in table.questions]


@pytest.mark.parametrize("zone", ["Europe/Berlin", "Asia/Kolkata", "Australia/Adelaide", "Pacific/Auckland"])
def test_local_midnights_raise_a_question_whose_answer_gives_their_days(zone):
    assert read(midnights(zone)) == ({"4"}, [[zone, "UTC"]])
    assert read(midnights(zone), zone) == ({"3"}, [])
    assert read(midnights(zone), "UTC") == ({"4"}, [])


@pytest.mark.parametrize(
    "form",
    [
        *("%Y-%m-%dT%H:%M:%S.000Z", "%Y-%m-%d %H:%M:%S+00", "%d.%m.%y %H:%M UTC", "%d%b%Y:%H:%M:%S+00:00"),
        *("%b %d, %Y %I:%M %p UTC", "%Y%m%d%H%M%S+0000"),
    ],
)
def test_text_in_utc_is_read_as_a_timestamp_is(form):
    texts = [moment.strftime(form) for moment in midnights("Europe/Berlin")]

    assert ["Europe/Berlin", "UTC"] in read(texts)[1]
    assert read(texts, "Europe/Berlin")[0] == {"3"}


def test_a_zone_whose_winter_time_is_utc_and_years_with_other_rules_are_recognised():
    assert read(midnights("Europe/London")) == ({"3", "4"}, [["Europe/London", "UTC"]])
    days = [datetime(1947, 6, 1), *DAYS[1:]]  # Berlin was then three hours ahead.
    assert read(midnights("Europe/Berlin", days), days=days)[1] == [["Europe/Berlin", "UTC"]]


@pytest.mark.parametrize(
    "admitted",
    [
        midnights("UTC"),
        midnights("America/New_York"),
        [day.replace(tzinfo=ZoneInfo("Asia/Tokyo")) for day in DAYS],
        [f"{day:%Y-%m-%d}T23:00:00+01:00" for day in DAYS],
        [day.replace(hour=23) for day in DAYS],
        [day.replace(hour=23, minute=59, second=59, tzinfo=UTC) for day in DAYS],
        [day.replace(hour=(6, 14, 22)[number % 3], tzinfo=UTC) for number, day in enumerate(DAYS)],
        [day.replace(hour=2 + number, tzinfo=UTC) for number, day in enumerate(DAYS)],
    ],
    ids=["UTC", "the same day", "a named zone", "an offset", "no zone", "the last second", "shifts", "any hour"],
)
def test_other_times_keep_their_day_without_a_question(admitted):
    assert read(admitted) == ({"3"}, [])


@pytest.mark.parametrize(
    "placeholder",
    [datetime(1, 1, 1, tzinfo=UTC), "0001-01-01T00:00:00Z", date(1, 1, 1), "9999-12-31T23:59:59Z"],
    ids=str,
)
def test_a_placeholder_is_implausible_and_says_nothing_about_the_zone(placeholder):
    admitted = [placeholder, *midnights("Europe/Berlin")[1:]]

    assert read(admitted) == ({None, "4"}, [["Europe/Berlin", "UTC"]])
    assert read(admitted, "Europe/Berlin") == ({None, "3"}, [])


def test_an_unknown_zone_is_rejected():
    with pytest.raises(TableError, match="Choose a time zone, such as Europe/Berlin"):
        read(DAYS, "Berlin")


def test_a_date_of_birth_for_linking_gets_the_same_question(caplog):
    frame = pd.DataFrame({"born": ["1980-05-16T22:00:00Z", "1990-01-31T23:00:00Z"], "smokes": 1, "sick": [1, 0]})
    schema = Schema((YesNo("smokes"), YesNo("sick")), "sick")

    def born(**answers):
        table = OwnTable(frame, reading=ReadingOptions(answers=answers))
        return table.with_people(schema, {"birth": "born"}, ["birth"], lambda whole: whole)[1]["birth"]

    assert born(**{"born:zone": "Europe/Berlin"}) == ["1980-05-17", "1990-02-01"]
    assert "zone" not in caplog.text
    assert born() == ["1980-05-16", "1990-01-31"]
    assert "--answer born:zone=Europe/Berlin" in caplog.text
