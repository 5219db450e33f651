"""A table as a doctor has it becomes a question that others can answer."""

import datetime

import numpy as np
import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.data import Terms
from fabric_fl.data.errors import TableError
from fabric_fl.questions.questions import ALONG, NEXT, SOON, WHO, Said, task_file, understand
from fabric_fl.questions.taskfile import read_task_file

DAY = datetime.date(2020, 3, 1)


def records(count=120, **changed):
    """Return people of a ward: each third had a relapse, each second the therapy."""
    for number in range(count):
        days = 100 + 37 * number % 900
        yield {
            "Patient no": 7000 + 13 * number,
            "Surgery": f"{DAY + datetime.timedelta(number):%d.%m.%Y}",
            "Last seen": f"{DAY + datetime.timedelta(number + days):%d.%m.%Y}",
            "Relapse": "ja" if number % 3 == 0 else "nein",
            "Therapy": "yes" if number % 2 else "no",
            "Age": 30 + 7 * number % 50,
            "Tumour size (mm)": 5 + 11 * number % 60,
        } | {name: value(number) for name, value in changed.items()}


@pytest.fixture
def table(tmp_path):
    """Write a table with a title above its header, as exports have it; return its path."""

    def written(rows):
        rows = list(rows)
        lines = ["Ward 3, export of Monday", "", ";".join(rows[0]), *(";".join(map(str, row.values())) for row in rows)]
        (tmp_path / "table").write_text("\n".join(lines))
        return tmp_path / "table"

    return written


def test_two_dates_and_a_yes_or_no_make_a_question_about_time(table):
    seen = understand(table(records()), Said(trial="no"))

    assert seen.question == "Does therapy change how soon relapse comes?"
    assert (seen.records, seen.width, seen.read) == (120, 7, 6)  # two of them for the time
    assert seen.called["Relapse"] == "relapse"
    assert seen.fits == (SOON, ALONG, NEXT, WHO)
    assert {column.name: column.what for column in seen.columns if not column.left_out} == {
        "Relapse": "40 yes, 80 no",
        "Therapy": "60 yes, 60 no",
        "Age": "",
        "Tumour size": "",
        "time until then": "days, from Surgery to Last seen",
    }
    assert {column.name: column.left_out for column in seen.columns}["Patient no"] == "it may tell who somebody is"
    size = next(column for column in seen.columns if column.name == "Tumour size")
    assert (size.first, size.low, size.high, size.is_asked) == (("5", "16", "27"), "0", "100", True)


def test_its_task_file_is_one_that_the_command_line_takes(table, tmp_path):
    seen = understand(table(records()), Said(trial="yes", ranges={"Tumour size": ("1", "200")}))
    (tmp_path / "schema.yaml").write_text(seen.schema)
    text = task_file(seen, ["A", "B", "C"], {"therapy-relapse"}.__contains__, until="2026-01-31", message="Please!")
    (tmp_path / "task.yaml").write_text(text)
    spec = read_task_file(tmp_path / "task.yaml").spec

    assert (spec["id"], spec["model"]["kind"], spec["start"]) == ("therapy-relapse-2", "cox", "joined")
    assert '"trial":true' in spec["data"]
    assert '"high":"200"' in spec["data"]
    assert Terms.from_text(spec["data"]).plan.curves == {"time": "time until then", "by": "Therapy"}
    assert "Patient" not in spec["data"]


def test_what_it_can_show_says_between_whom(table):
    rows = list(records(Grade=lambda number: ("I", "II", "III")[number % 3]))

    assert understand(table(rows), Said(trial="no")).between == "by therapy"
    assert understand(table(rows), Said(trial="no", about="Age")).between == "for each 10 years more of age"
    assert (
        understand(table(rows), Said(trial="no", about="Grade")).shows == ()
    )  # each grade has a difference of its own


def test_no_curves_are_planned_where_there_are_no_groups(table):
    assert understand(table(records()), Said(trial="no", about="Age")).curves == {}


def test_dates_are_taken_in_the_order_of_time(table):
    turned = ({"Last seen": row.pop("Last seen"), **row} for row in records())
    seen = understand(table(turned), Said(trial="no"))

    assert (seen.said.since, seen.said.until) == ("Surgery", "Last seen")


def test_codes_are_asked_about_and_never_guessed(table):
    path = table(records(Relapse=lambda number: 2 if number % 3 == 0 else 1))
    asked = understand(path, Said(trial="no"))
    assert (asked.codes.name, asked.codes.words, asked.schema) == ("Relapse", (("1", 80), ("2", 40)), "")

    told = understand(path, Said(trial="no", yes={"Relapse": "2"}))
    assert told.codes is None
    assert "40 yes, 80 no" in [column.what for column in told.columns]
    assert told.schema


def column(seen, name):
    """Return one column as it was understood."""
    return next(each for each in seen.columns if each.name == name)


def test_a_hint_says_which_code_is_probably_the_event(table):
    def last(number):  # 2 has happened to each third, after 10 days and not after 100
        return f"{DAY + datetime.timedelta(number + (10 if number % 3 == 0 else 100)):%d.%m.%Y}"

    rows = records(Relapse=lambda number: 2 if number % 3 == 0 else 1, **{"Last seen": last})

    assert [code.told for code in understand(table(rows), Said()).codes.codes] == [
        "80 people, half of them followed for less than 100 days.",
        "40 people, half of them followed for less than 10 days. Probably this one.",
    ]


def test_a_column_that_was_read_as_the_wrong_kind_gets_its_right_one(table):
    path = table(records(Ward=lambda number: number % 4 + 1, Score=lambda number: number % 5))

    guessed = understand(path, Said(trial="no"))
    assert (column(guessed, "Ward").kind, column(guessed, "Score").kind) == ("category", "category")
    changed = understand(path, Said(trial="no", kinds={"Score": "number", "Tumour size (mm)": "category"}))
    assert (column(changed, "Score").kind, column(changed, "Score").first) == ("number", ("0", "1", "2"))
    assert "name: Score, kind: number" in changed.schema
    assert column(changed, "Tumour size (mm)").left_out == "free text, or too many different words"


def test_two_words_that_are_called_yes_and_no_are_asked_about(table):
    path = table(records(Ward=lambda number: ("east", "west")[number % 3 > 0]))

    asked = understand(path, Said(trial="no", kinds={"Ward": "yes-no"}))
    assert (asked.codes.name, asked.codes.words, asked.schema) == ("Ward", (("east", 40), ("west", 80)), "")
    told = understand(path, Said(trial="no", kinds={"Ward": "yes-no"}, yes={"Ward": "west"}))
    assert column(told, "Ward").what == "80 yes, 40 no"
    back = understand(path, Said(trial="no", kinds={"Ward": "category"}, yes={"Ward": "west"}))
    assert column(back, "Ward").what == "one of east and west"


def test_cells_that_do_not_fit_are_named_and_can_mean_not_known(table):
    path = table(records(Age=lambda number: "n/k" if number in (4, 9) else 30 + number % 50))

    seen = understand(path, Said(trial="no"))
    (odd,) = column(seen, "Age").odd
    assert (odd.says, odd.why) == ("n/k", "is not a number: row 8 and 1 more")  # below a title, a blank and the header
    assert "Age" not in seen.schema
    known = understand(path, Said(trial="no", missing=("n/k",)))
    assert column(known, "Age").first == ("30", "31", "32")
    assert "Age" in known.schema
    assert "n/k" not in known.schema  # words of this table stay here


def test_the_age_is_counted_from_a_date_of_birth(table):
    rows = list(records(Born=lambda number: f"01.03.{1940 + number % 30}"))
    for row in rows:
        del row["Age"]
    seen = understand(table(rows), Said(trial="no"))

    assert column(seen, "age").first == ("80", "79", "78")  # on 1, 2 and 3 March 2020
    assert (seen.said.born, seen.said.aged, seen.said.since) == ("Born", "Surgery", "Surgery")
    later = understand(table(rows), Said(trial="no", born="Surgery"))
    assert column(later, "age").what == "years, from Surgery to Last seen"


def test_a_range_that_is_none_is_said_and_harms_nothing(table):
    seen = understand(table(records()), Said(trial="no", ranges={"Age": ("90", "18"), "Tumour size": ("a", "5")}))

    assert seen.problems == (
        "Age: 90 to 18 is no range. Write the lowest plausible value first.",
        "Tumour size: 'a' is no number. Write one such as 0.5.",
    )
    assert column(seen, "Age").high == "120"


def test_a_day_that_may_be_a_month_is_asked_about(table):
    def day(number):
        return f"{1 + number % 12:02}/{1 + number % 11:02}/{2010 + number // 100}"

    path = table(records(**{"Surgery": day, "Last seen": lambda number: day(number).replace("201", "202")}))
    assert understand(path, Said(trial="no")).asks_order
    assert understand(path, Said(trial="no", dates="day-first")).schema


@pytest.mark.parametrize(
    ("said", "kind"),
    [
        (Said(kind=ALONG), "logistic"),
        (Said(kind=ALONG, target="Age"), "linear"),
        (Said(kind=NEXT, trees=True), "trees"),
        (Said(kind=WHO), "summary"),
    ],
)
def test_each_sentence_has_its_model(table, said, kind):
    assert understand(table(records()), said).model["kind"] == kind


def test_whoever_exported_the_cases_only_is_told(table):
    path = table(records(Relapse=lambda number: "no" if number == 5 else "yes"))

    (problem,) = understand(path, Said(kind=ALONG, target="Relapse")).problems
    assert problem.startswith("119 of 120 records say yes to Relapse, and a question needs 10 of each.")


def test_what_is_no_table_is_refused(tmp_path):
    (tmp_path / "table").write_bytes(np.random.default_rng(0).bytes(4000))

    with pytest.raises(TableError):
        understand(tmp_path / "table", Said())


def test_the_command_line_drafts_the_same_question(table):
    path = table(records())
    options = ("--ask", "soon", "--about", "Therapy", "--trial", "--trainer", "A", "--trainer", "B", "--trainer", "C")
    ended = CliRunner().invoke(main, ["task", "draft", str(path), *options])
    seen = understand(path, Said(kind=SOON, about="Therapy", trial="yes"))

    assert ended.output.startswith("Does therapy change how soon relapse comes?\nThe smallest difference by therapy")
    assert path.with_name("schema.yaml").read_text() == seen.schema
    assert path.with_name("task.yaml").read_text() == task_file(seen, ["A", "B", "C"], lambda _: False)


def test_the_command_line_says_what_only_people_know(table):
    path = table(records(Relapse=lambda number: 2 if number % 3 == 0 else 1))
    refused = CliRunner().invoke(main, ["task", "draft", str(path), "--ask", "soon"])

    assert "Which one means yes in Relapse? Say it: --yes Relapse=1 or 2" in refused.output
    assert not path.with_name("task.yaml").exists()


def test_two_columns_that_sound_the_same_keep_their_names(table):
    called = understand(table(records(relapsed=lambda number: number % 5)), Said(trial="no")).called

    assert (called["Relapse"], called["relapsed"], called["Therapy"]) == ("Relapse", "relapsed", "therapy")
