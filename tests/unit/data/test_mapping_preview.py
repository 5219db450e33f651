"""The preview of a table mapped to a schema, and how its owner's replies change the mapping."""

from __future__ import annotations

import zipfile

import pytest

from fabric_fl.data import ReadingOptions, TableError
from fabric_fl.data.mapping.build_preview import EarlierMapping, build_preview
from fabric_fl.data.mapping.replies import apply_preview_replies, apply_replies
from fabric_fl.data.schema import Category, Level, Number, Schema, YesNo
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.isolated import run_in_subprocess
from fabric_fl.workspace.saved_mappings import ChoiceStore

SCHEMA = Schema(
    (
        Number("time", low="0", high="6000", unit="days"),
        Number("age", low="0", high="120", unit="years", since=("born",), until=("surgery",)),
        Number("weight", low="20", high="300", unit="kg", units={"lb": "0.4536"}),
        Category("sex", levels=(Level("female"), Level("male"))),
        YesNo("death"),
    ),
    "death",
)


def written(folder, *rows, header="time;born;surgery;weight;sex;status"):
    file = folder / "table"
    file.write_text("\n".join([header, *rows]))
    return file


def rows(count=30):
    for number in range(count):
        yield f"{100 + number};{1 + number % 9}.2.1950;{20 + number % 8}.5.2010;70;{'female'};{1 + number % 3 // 2}"


def reply(need, text):
    """Return the form in which the option with this text is chosen."""
    return {need.field: next(option.value for option in need.options if option.text == text)}


def test_question_about_codes_1_and_2_shows_counts_and_follow_up_times(tmp_path):
    seen = build_preview(written(tmp_path, *rows()), SCHEMA, ReadingOptions(columns={"status": "death"}))

    (need,) = seen.needs
    assert (need.field, need.text) == ("yes.death", "“status” has 1 and 2. Which one means death?")
    # 1, 1, 2 and so on: the tenth 2 of 100 to 129 is 129, and the middle of 102, 105, … is 115.5
    assert [(option.value, option.hint) for option in need.options] == [
        ("1", "20 people, half of them followed for less than 114 days."),
        ("2", "10 people, half of them followed for less than 116 days."),
    ]
    assert not seen.is_ready


def test_three_codes_of_a_yes_or_no_are_asked_about_one_by_one(tmp_path):
    file = written(tmp_path, *(f"{40 + each};{(1, 2, 9)[each % 3]}" for each in range(60)), header="age;death")
    form = {}
    for need, meaning in zip(
        build_preview(file, AGE, ReadingOptions()).needs, ("no", "yes", "Treat as missing"), strict=True
    ):
        form |= reply(need, meaning)

    seen = build_preview(file, AGE, apply_replies(ReadingOptions(), form))

    assert (seen.is_ready, seen.lines[1].summary) == (True, "yes: 20, no: 20, missing: 20")


def test_a_header_that_explains_its_codes_needs_no_answer_and_the_owner_can_overrule_it(tmp_path):
    schema = Schema((SCHEMA.column("sex"), YesNo("death")), "death")
    cells = (f"{1 + each % 2};{1 + each % 3 // 2};a;b" for each in range(30))
    file = written(tmp_path, *cells, header="sex (1 = male, 2 = female);death (1 = nein, 2 = ja);ward;room")

    seen = build_preview(file, schema, ReadingOptions())
    assert [line.summary for line in seen.lines] == ["female: 15, male: 15", "yes: 10, no: 20"]
    assert seen.replies["words.death"] == "In “death (1 = nein, 2 = ja)”, “2” means yes, “1” means no"

    undone = apply_preview_replies(seen, ReadingOptions(), {"undo": "words.death"})
    assert [need.field for need in build_preview(file, schema, undone).needs] == ["yes.death"]


def test_a_span_between_two_dates_is_shown_as_counted(tmp_path):
    seen = build_preview(written(tmp_path, *rows()), SCHEMA, ReadingOptions(columns={"status": "death"}))

    age = next(line for line in seen.lines if line.name == "age")
    assert (age.dates, age.state) == (("born", "surgery"), "fits")
    assert age.first == ["60 years", "60 years", "60 years"]


AGE = Schema((Number("age", low="0", high="120", unit="years"), YesNo("death")), "death")


def test_one_reply_computes_an_age_from_two_dates(tmp_path):
    file = written(tmp_path, *rows())
    status = ReadingOptions(columns={"status": "death"}, yes={"death": ["2"]})
    seen = build_preview(file, AGE, ReadingOptions(columns={**status.columns, "born": "age"}, yes=status.yes))

    (need,) = seen.needs
    assert need.text == "Should “age” be counted from “born” to “surgery”?"
    assert need.sentence.endswith("Count it: --column born=age.since --column surgery=age.until")
    counted = build_preview(file, AGE, apply_replies(seen.reading, reply(need, "Yes, count the years")))
    assert (counted.is_ready, counted.lines[0].first[0]) == (True, "60 years")


def test_two_dates_can_be_chosen_for_a_time_that_the_creator_has_as_a_number(tmp_path):
    schema = Schema((SCHEMA.column("time"), YesNo("death")), "death")
    file = written(tmp_path, *["20.5.2010;30.5.2010;7;ja"] * 30, header="first;last;time;death")
    seen = build_preview(file, schema, ReadingOptions())
    (dates,) = (option for option in seen.sources(seen.lines[0]) if option.text == "from first to last")

    said = apply_preview_replies(seen, ReadingOptions(), {"column.time": dates.value, "column.death": "death"})

    assert build_preview(file, schema, said).lines[0].summary == "10 to 10 days, median 10"


def test_a_form_of_an_earlier_version_is_still_read():
    form = {"column.age": "born", "column.sex": "Geschlecht", "span.age": '["born", "surgery"]'}
    both = apply_replies(ReadingOptions(), form | {"since.time": "surgery", "until.time": "seen", "column.time": ""})
    assert both.columns == {
        "Geschlecht": "sex",
        "born": "age.since",
        "surgery": "time.since,age.until",
        "seen": "time.until",
    }

    before = ReadingOptions(missing=("n/k", "?"), answers={"hidden-rows": "exclude", "repeated-rows": "include"})
    form = {
        "answer.size:99.9": "missing",
        "change.hidden-rows": "1",
        "value.1": "?",
        "means.1": '["sex", "w", "female"]',
    }
    said = apply_replies(before, form)
    assert said.answers == {"repeated-rows": "include", "size:99.9": "missing"}
    assert (said.missing, said.levels) == (("n/k",), {"sex": {"w": "female"}})


def test_the_replies_about_a_column_do_not_follow_it_to_another_header():
    before = ReadingOptions({"status": "death", "days": "time"}, {"time": "weeks"}, yes={"death": ["2"]})

    moved = apply_replies(before, {"column.death": "outcome", "column.time": "days"})

    assert (moved.columns, moved.yes, moved.units) == ({"days": "time", "outcome": "death"}, {}, {"time": "weeks"})


def test_one_date_column_can_end_an_age_and_begin_a_follow_up_time(tmp_path):
    time = Number("time", low="0", high="9000", unit="days", since=("operation",), until=("last visit",))
    file = written(
        tmp_path, *(f"1.2.1950;{1 + each}.5.2010;{1 + each}.5.2011;yes" for each in range(20)), header="b;s;e;death"
    )
    said = {"b": "age.since", "s": "age.until,time.since", "e": "time.until"}
    seen = build_preview(file, Schema((time, *AGE.columns), "death"), ReadingOptions(columns=said))

    assert [line.first[0] for line in seen.lines] == ["365 days", "60 years", "yes"]
    assert seen.is_ready


def test_the_hint_of_1_and_2_holds_for_a_time_between_two_dates(tmp_path):
    time = Number("time", low="0", high="9000", unit="days", since=("surgery",), until=("seen",))
    days = [
        f"{1 + number % 28}.5.2010;{1 + number % 28}.{(5, 11)[number % 2]}.2012;{1 + number % 2}"
        for number in range(40)
    ]
    file = written(tmp_path, *days, header="surgery;seen;status")
    seen = build_preview(file, Schema((time, YesNo("death")), "death"), ReadingOptions(columns={"status": "death"}))

    (need,) = seen.needs
    assert [option.hint for option in need.options] == [
        "20 people, half of them followed for less than 731 days. Probably this one.",
        "20 people, half of them followed for less than 915 days.",
    ]


def test_column_without_a_stated_unit_is_marked_for_review(tmp_path):
    lines = {line.name: line for line in build_preview(written(tmp_path, *rows()), SCHEMA, ReadingOptions()).lines}

    assert (lines["weight"].state, lines["weight"].why) == ("look here", "in kg?")
    assert lines["death"].state == "which one?"


def test_unknown_word_is_one_question_and_can_be_mapped_to_a_level(tmp_path):
    file = written(tmp_path, *(row.replace("female", "w") for row in rows()))
    said = ReadingOptions(columns={"status": "death"}, yes={"death": ["2"]})

    (need,) = build_preview(file, SCHEMA, said).needs
    assert (need.text, need.why) == ("What does “w” in “sex” mean?", "It is in 30 rows, first in row 2.")
    assert need.sentence == "sex, 30 cells, first in row 2: expected female or male"

    seen = build_preview(file, SCHEMA, apply_replies(said, reply(need, "female")))
    assert seen.is_ready
    assert seen.complete == 30


def test_cells_with_the_same_word_for_no_value_are_counted(tmp_path):
    file = written(tmp_path, *(row.replace(";70;", ";n.a.;") if "1.2." in row else row for row in rows()))
    seen = build_preview(
        file, SCHEMA, ReadingOptions(columns={"status": "death"}, yes={"death": ["2"]}, units={"weight": "kg"})
    )

    (need,) = seen.needs
    assert need.text == "“n.a.” in “weight” is not a number."
    assert need.why.startswith("It is in 4 rows, first in row 2.")
    assert "death: 2 means yes, and 1 means no" in seen.notes


def test_saved_replies_apply_to_the_next_export(tmp_path):
    choices = ChoiceStore(Workspace(tmp_path))
    choices.remember(ReadingOptions(columns={"status": "death"}, yes={"death": ["2"]}, units={"death": ""}))

    seen = build_preview(written(tmp_path, *rows()), SCHEMA, ReadingOptions(), choices.earlier_mappings)

    assert seen.is_ready
    assert seen.reading.yes == {"death": ["2"]}


def test_a_workbook_that_unpacks_to_a_gigabyte_is_refused_with_a_sentence(tmp_path):
    file = tmp_path / "table"
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("[Content_Types].xml", "<Types/>")
        archive.writestr("xl/worksheets/sheet1.xml", bytes(1000))
        archive.getinfo("xl/worksheets/sheet1.xml").file_size = (1 << 30) + 1  # as its list of contents says

    with pytest.raises(TableError) as refused:
        run_in_subprocess(build_preview, file, SCHEMA, ReadingOptions(), None)

    assert refused.value.code == "FL-DATA-SIZE"
    assert "cells" in refused.value.message


def test_saved_replies_of_another_schema_do_not_block_this_one(tmp_path):
    choices = ChoiceStore(Workspace(tmp_path))
    columns = {"sex": "sex", "weight": "weight"}
    choices.remember(ReadingOptions(columns, {"weight": "stone"}, yes={"sex": "w"}, levels={"sex": {"w": "f"}}))

    seen = build_preview(
        written(tmp_path, *rows()), SCHEMA, ReadingOptions(yes={"unused": "1"}), choices.earlier_mappings
    )

    assert (seen.reading.levels, seen.reading.units, seen.reading.yes) == ({}, {}, {})


def test_the_dates_between_which_a_time_was_counted_are_remembered(tmp_path):
    choices = ChoiceStore(Workspace(tmp_path))
    choices.remember(ReadingOptions({"days": "time"}))
    choices.remember(ReadingOptions({"OP": "time.since,age.until", "Kontakt": "time.until", "geb.": "age.since"}))
    file = written(
        tmp_path, *["13.2.1950;20.5.2010;30.5.2010;70;female;ja"] * 30, header="geb.;OP;Kontakt;weight;sex;death"
    )

    time, age, *_ = build_preview(file, SCHEMA, ReadingOptions(), choices.earlier_mappings).lines

    assert (time.dates, time.first[0]) == (("OP", "Kontakt"), "10 days")
    assert age.dates == ("geb.", "OP")


def follow_up(folder, header):
    return written(folder, *(f"{10 + number};{number % 2}" for number in range(30)), header=f"{header};death")


TIMED = Schema((Number("time", low="0", high="6000", unit="days", usual=("400", "1500")), YesNo("death")), "death")


def test_months_are_converted_if_the_header_names_them_and_asked_about_if_it_does_not(tmp_path):
    named = build_preview(follow_up(tmp_path, "Suivi (mois)"), TIMED, ReadingOptions(columns={"Suivi (mois)": "time"}))
    assert named.is_ready
    assert named.lines[0].first[0] == "304 days"  # 10 months of 30.4 days

    unnamed = build_preview(follow_up(tmp_path, "time"), TIMED, ReadingOptions())
    (need,) = unnamed.needs
    assert (need.field, need.options[0].value) == ("unit.time", "months")
    assert "--" not in need.text
    assert not unnamed.is_ready

    answered = build_preview(follow_up(tmp_path, "time"), TIMED, ReadingOptions(units={"time": "months"}))
    assert answered.is_ready
    assert answered.lines[0].units == ["days", "weeks", "months", "years"]


def test_the_unit_of_an_earlier_table_hides_no_atypical_values(tmp_path):
    table = follow_up(tmp_path, "time")
    assert build_preview(table, TIMED, ReadingOptions(), {"time": EarlierMapping("time", unit="days")}).needs
    (note,) = build_preview(table, TIMED, ReadingOptions(), {"time": EarlierMapping("time", unit="weeks")}).notes
    assert note.endswith("far below the usual 400 to 1500 days. Check that they are really in weeks")
