"""Build a question, with its schema and task file, from a clinician's table."""

import datetime
import json
from dataclasses import asdict, replace

import numpy as np
import pytest
from click.testing import CliRunner

from fabric_fl.analyses.questions.builder import task_file, understand
from fabric_fl.analyses.questions.columns import parse_schema
from fabric_fl.analyses.questions.form import ALONG, NEXT, OFTEN, SOON, WHO, QuestionForm
from fabric_fl.cli import main
from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.data.errors import TableError
from fabric_fl.data.mapping.build_preview import build_preview
from fabric_fl.tasks.taskfile import read_task_file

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


def answered(path, said, **form):
    """Return a question after a form, and with harmless answers about the study's design."""
    seen = understand(path, said)
    said = said.with_form(form, seen.form)
    seen = understand(path, said)
    design = {need.field: "no" if "else end" in need.text else "yes" for need in seen.open if need.stays}
    return (
        understand(path, said.with_form(design | {"trees": "1"} if said.trees else design, seen.form))
        if design
        else seen
    )


def column(seen, name):
    """Return one column as it was read."""
    return next(each.line for each in seen.columns if each.line.name == name)


def test_two_dates_and_a_yes_no_column_suggest_a_time_to_event_question(table):
    seen = understand(table(records()), QuestionForm())

    assert seen.question == "Does therapy affect the time to relapse?"
    assert seen.fits == (SOON, OFTEN, ALONG, NEXT, WHO)
    assert [need.text for need in seen.open] == ["Was therapy randomised?"]
    assert (seen.look.records, column(seen, "Relapse").summary) == (120, "yes: 40, no: 80")
    assert column(seen, "time until then").dates == ("Surgery", "Last seen")
    assert {each.header: each.why for each in seen.left_out} == {
        "Patient no": "it may identify a person",
        "Surgery": "dates, used only for the follow-up time",
        "Last seen": "dates, used only for the follow-up time",
    }
    size = column(seen, "Tumour size")
    assert (size.first, size.column.low, size.column.high) == (["5 mm", "16 mm", "27 mm"], "0", "100")


def test_generated_task_file_is_accepted_by_read_task_file(table, tmp_path):
    seen = answered(table(records()), QuestionForm(trial="yes", ranges={"Tumour size": ("1", "200")}))
    (tmp_path / "schema.yaml").write_text(seen.schema)
    text = task_file(seen, ["A", "B", "C"], {"therapy-relapse"}.__contains__, until="2026-01-31", message="Please!")
    (tmp_path / "task.yaml").write_text(text)
    spec = read_task_file(tmp_path / "task.yaml").spec
    plan = DataSpec.from_text(spec["data"]).plan

    assert (spec["id"], spec["model"]["kind"], spec["start"]) == ("therapy-relapse-2", "cox", "joined")
    assert (plan.trial, plan.curves["time"], plan.curves["by"]) == (True, "Follow-up time", "Therapy")
    assert plan.design == {"first-day": True, "before-randomisation": True, "competing-events": False}
    assert '"high":"200"' in spec["data"]
    assert "Patient" not in spec["data"]


def test_the_analyst_can_fix_the_time_at_which_the_groups_are_compared(table):
    path = table(records())

    assert answered(path, QuestionForm(trial="no")).plan.at is None
    assert answered(path, QuestionForm(trial="no"), at="365.25").plan.at == 365.25


def without_dates(rows):
    return [{name: value for name, value in row.items() if name not in ("Surgery", "Last seen")} for row in rows]


def test_a_trial_with_a_yes_or_no_outcome_is_asked_as_a_trial(table):
    rows = without_dates(records(Therapy=lambda number: "AB"[number % 2]))
    seen = answered(table(rows), QuestionForm(used=()), trial="yes", control="B")

    assert seen.question == "Does therapy affect how often relapse occurs?"
    assert (seen.model, seen.plan.about, seen.plan.trial) == (
        {"kind": "logistic", "columns": ["Therapy"], "reference": {"Therapy": "B"}},
        "Therapy",
        True,
    )
    # 2.80 / sqrt(120 · 1/3 · 2/3 · 1/4) = 1.085 in log odds, around odds of 1/2: 22.5 and 46.2 in 100
    assert seen.detectable.endswith("14 in 100 or more by therapy. With yours only: 24 in 100.")


def test_people_in_whom_the_analyst_calls_the_outcome_impossible_are_excluded_by_the_plan(table):
    path = table(without_dates(records(Sex=lambda number: "male" if number % 3 == 1 else "female")))
    asked = answered(path, QuestionForm(trial="no"))
    (need,) = asked.open

    assert need.text == "Relapse occurred in none of your 40 records with sex male. Is it possible in them?"
    assert answered(path, QuestionForm(trial="no"), **{need.field: "no"}).plan.impossible == {"Sex": ("male",)}
    assert answered(path, QuestionForm(trial="no"), **{need.field: "yes"}).plan.impossible == {}


@pytest.mark.parametrize(("groups", "control"), [(("aspirin", "placebo"), "placebo"), (("liquorice", "sugar"), "")])
def test_control_group_is_suggested_only_for_a_word_such_as_placebo(table, groups, control):
    seen = understand(table(records(Therapy=lambda number: groups[number % 2])), QuestionForm())
    (need,) = (need for need in seen.open if need.field == "control")
    assert "".join(option.value for option in need.options if option.hint) == control


def test_a_column_stays_in_use_when_another_one_is_asked_about(table):
    path = table(records())
    shown = understand(path, QuestionForm()).form
    said = QuestionForm().with_form({"columns": "1", "about": "Age", "use:Age": "1"}, shown)
    assert shown.about == "Therapy"
    assert "Therapy" in understand(path, said).form.used


def test_an_answer_about_randomisation_does_not_count_for_another_column(table):
    said = QuestionForm(trial="yes")
    shown = understand(table(records()), said).form

    assert said.with_form({"about": "Therapy", "trial": "yes"}, shown).trial == "yes"
    assert said.with_form({"about": "Age", "trial": "yes"}, shown).trial == ""


def test_a_column_that_was_not_known_on_the_first_day_stops_the_question(table):
    path, said = table(records()), QuestionForm(trial="no", used=())
    seen = understand(path, said)
    form = {need.field: "no" for need in seen.open}

    stopped = understand(path, said.with_form(form, seen.form))

    assert stopped.schema == ""
    assert stopped.open[0].text.startswith("People who got therapy later had to survive until then")


def test_detectable_difference_names_the_compared_groups(table):
    path = table(records(Grade=lambda number: ("I", "II", "III")[number % 3]))

    assert "or more by therapy." in understand(path, QuestionForm()).detectable
    assert "for each 10 years more of age." in understand(path, QuestionForm(about="Age")).detectable
    assert understand(path, QuestionForm(about="Grade")).detectable == ""  # each grade has its own difference


def test_wide_table_uses_only_the_questions_columns_and_warns_of_too_many(table):
    path = table(records(**{f"Sign {each}": lambda number, each=each: number // each % 2 for each in range(2, 16)}))

    assert understand(path, QuestionForm()).form.used == ("Relapse", "Therapy", "time until then")
    assert understand(path, QuestionForm(kind=ALONG)).advice.startswith(
        "Use at most twelve columns."
    )  # 3 · 40 relapses


def test_remarks_are_not_used_and_age_is_not_taken_for_a_follow_up_time(table):
    seen = understand(
        table(without_dates(records(Remarks=lambda number: ("ok", "call")[number % 5 > 0]))), QuestionForm()
    )

    assert "Remarks" not in seen.form.used
    assert (seen.times, SOON in seen.fits) == ((), False)


def test_a_time_without_a_unit_is_asked_about(table):
    path = table(without_dates(records(time=lambda number: 1 + number % 40)))

    assert understand(path, QuestionForm(trial="no")).open[0].text == "In which unit is “time”?"
    assert (
        parse_schema(answered(path, QuestionForm(trial="no"), **{"unit.time": "months"}).schema).column("time").unit
        == "months"
    )


def test_no_curves_are_planned_if_there_are_no_groups(table):
    seen = answered(table(records()), QuestionForm(trial="no", about="Age"))

    assert (bool(seen.schema), seen.plan.curves) == (True, {})


def test_date_columns_are_ordered_chronologically(table):
    turned = ({"Last seen": row.pop("Last seen"), **row} for row in records())
    seen = understand(table(turned), QuestionForm(trial="no"))

    assert (seen.form.since, seen.form.until) == ("Surgery", "Last seen")


def test_numeric_outcome_codes_are_asked_about_and_kept_out_of_the_schema(table):
    def last(number):  # 2 has happened to each third, after 10 days and not after 100
        return f"{DAY + datetime.timedelta(number + (10 if number % 3 == 0 else 100)):%d.%m.%Y}"

    path = table(records(Relapse=lambda number: 2 if number % 3 == 0 else 1, **{"Last seen": last}))
    (need,) = understand(path, QuestionForm(trial="no")).open
    assert [(option.value, option.hint) for option in need.options] == [
        ("1", "80 people, half of them followed for less than 100 days."),
        ("2", "40 people, half of them followed for less than 10 days. Probably this one."),
    ]

    told = answered(path, QuestionForm(trial="no"), **{need.field: "2"})
    assert column(told, "Relapse").summary == "yes: 40, no: 80"
    assert parse_schema(told.schema).column("Relapse").means_yes == ()  # elsewhere, 1 may mean yes


def test_labels_and_legends_name_the_columns_and_the_own_table_is_still_read(table):
    header = "Mutation as found (A = none, B = point mutation)"
    path = table(records(**{header: lambda number: "AB"[number % 5 > 1]}))
    assert answered(path, QuestionForm(trial="no")).model["columns"][-1] == "Mutation as found"

    seen = answered(path, QuestionForm(trial="no"), **{f"label:{header}": "FLT3", "label:Relapse": "Recurrence"})
    own = build_preview(path, parse_schema(seen.schema), seen.reading)

    assert seen.question == "Does therapy affect the time to recurrence?"
    assert (own.is_ready, own.lines[-2].name, own.lines[-2].summary) == (True, "FLT3", "none: 48, point mutation: 72")
    clash = understand(path, QuestionForm(trial="no", labels={header: "age"}))
    assert clash.open[0].text == f"“{header}” cannot be called “age”."


def correction_of(first):
    terms = DataSpec(parse_schema(first.schema), plan=replace(first.plan, model=first.model))
    return QuestionForm.from_json(json.loads(json.dumps(asdict(QuestionForm.correcting("earlier", terms)))))


@pytest.mark.parametrize(
    "said",
    [
        QuestionForm(kind=OFTEN, trial="yes", used=("Age",), labels={"Therapy": "Tamoxifen"}),
        QuestionForm(kind=SOON, trial="yes", at="365.25", since="Discharge", until="Last seen", looks=3),
        QuestionForm(kind=SOON, trial="yes", time="Stay", reading=ReadingOptions(units={"Stay": "weeks"})),
        QuestionForm(kind=NEXT, trees=True, kinds={"Score": "number"}, ranges={"Tumour size": ("2", "170")}),
    ],
    ids=["labels", "time of comparison and dates", "column and unit of the time", "trees, kind and range"],
)
def test_correction_form_reproduces_the_earlier_question(table, said):
    more = {"Score": lambda number: number % 5, "Stay": lambda number: 1 + 17 * number % 90}
    path = table(records(Discharge=lambda number: f"{DAY + datetime.timedelta(number + 9):%d.%m.%Y}", **more))
    first = answered(path, said, **({"trees": "1"} if said.trees else {}))

    again = understand(path, correction_of(first))

    assert first.schema
    assert (again.schema, again.model) == (first.schema, first.model)
    assert again.plan == replace(first.plan, replaces="earlier")


def test_a_correction_asks_again_what_the_plan_does_not_record_or_the_table_does_not_allow(table):
    first = answered(table(records()), QuestionForm(trial="unknown", at="365.25"))
    shorter = records(**{"Last seen": lambda number: f"{DAY + datetime.timedelta(2 * number + 50):%d.%m.%Y}"})

    assert [need.field for need in understand(table(shorter), correction_of(first)).open] == ["trial", "at"]


def test_a_draft_that_an_earlier_version_stored_opens():
    stored = {"kind": "soon", "used": ["a"], "yes": {"a": "2"}, "ranges": {}, "dates": "", "missing": ["?"]}

    assert QuestionForm.from_json(stored) == QuestionForm(
        "soon", used=("a",), reading=ReadingOptions(missing=("?",), yes={"a": "2"})
    )


def test_analyst_can_override_the_inferred_kind_of_a_column(table):
    path = table(records(Ward=lambda number: number % 4 + 1, Score=lambda number: number % 5))

    assert column(understand(path, QuestionForm()), "Score").column.kind == "category"
    changed = understand(path, QuestionForm(kinds={"Score": "number", "Tumour size (mm)": "category"}))
    assert (column(changed, "Score").column.kind, column(changed, "Score").first) == ("number", ["0", "1", "2"])
    assert changed.left_out[-1].why == "free text, or too many different words"


def test_column_set_to_yes_no_asks_which_word_means_yes(table):
    path = table(records(Ward=lambda number: ("east", "west")[number % 3 > 0]))
    west = ReadingOptions(yes={"Ward": "west"})

    assert understand(path, QuestionForm(kinds={"Ward": "yes-no"})).open[0].text.startswith("“Ward” has east and west.")
    assert (
        column(understand(path, QuestionForm(kinds={"Ward": "yes-no"}, reading=west)), "Ward").summary
        == "yes: 80, no: 40"
    )
    back = understand(path, QuestionForm(kinds={"Ward": "category"}, reading=west))
    assert column(back, "Ward").summary == "east: 40, west: 80"


def test_cells_that_do_not_fit_are_asked_about_only_if_their_column_is_used(table):
    path = table(records(Age=lambda number: "n/k" if number in (4, 9) else 30 + number % 50))

    (need,) = understand(path, QuestionForm(trial="no")).open
    assert need.text == "“n/k” in “Age” is not a number."
    assert need.why.startswith("It is in 2 rows, first in row 8.")  # below a title, a blank and the header
    assert answered(path, QuestionForm(trial="no", used=())).schema
    assert "Age" not in understand(path, QuestionForm(trial="no"), keeps_reading=False).schema
    known = answered(path, QuestionForm(trial="no"), **{need.field: need.options[0].value})
    assert "Age" in known.schema
    assert "n/k" not in known.schema  # the words of this table stay here


def test_the_age_is_counted_from_a_date_of_birth(table):
    rows = list(records(Born=lambda number: f"01.03.{1940 + number % 30}"))
    for row in rows:
        del row["Age"]
    seen = understand(table(rows), QuestionForm(trial="no"))

    assert column(seen, "age").first == ["80 years", "79 years", "78 years"]  # on 1, 2 and 3 March 2020
    assert (seen.form.born, seen.form.aged, seen.form.since) == ("Born", "Surgery", "Surgery")
    assert column(understand(table(rows), QuestionForm(born="Surgery")), "age").dates == ("Surgery", "Last seen")


def test_invalid_plausible_range_is_reported_and_ignored(table):
    seen = understand(
        table(records()), QuestionForm(trial="no", ranges={"Age": ("90", "18"), "Tumour size": ("a", "inf")})
    )

    assert [need.text for need in seen.open] == [
        "The plausible range of “Age” cannot be 90 to 18.",
        "The plausible range of “Tumour size” cannot be a to inf.",
    ]
    assert column(seen, "Age").column.high == "120"


def test_ambiguous_day_month_order_is_asked_about(table):
    def day(number):
        return f"{1 + number % 12:02}/{1 + number % 11:02}/{2010 + number // 100}"

    path = table(records(**{"Surgery": day, "Last seen": lambda number: day(number).replace("201", "202")}))
    assert understand(path, QuestionForm(trial="no")).open[0].text == "What comes first in the dates of your table?"
    assert answered(path, QuestionForm(trial="no"), dates="day-first").schema


@pytest.mark.parametrize(
    ("said", "kind"),
    [
        (QuestionForm(kind=ALONG), "logistic"),
        (QuestionForm(kind=ALONG, target="Age"), "linear"),
        (QuestionForm(kind=OFTEN, target="Age", trial="no"), "linear"),
        (QuestionForm(kind=NEXT, trees=True), "trees"),
        (QuestionForm(kind=WHO), "summary"),
    ],
)
def test_each_kind_of_question_gets_its_model_kind(table, said, kind):
    assert understand(table(records()), said, keeps_reading=False).model["kind"] == kind


def test_a_table_with_only_the_cases_is_not_sent(table):
    path = table(records(Relapse=lambda number: "no" if number == 5 else "yes"))

    (need,) = understand(path, QuestionForm(kind=ALONG, target="Relapse")).open
    assert need.text == "119 of 120 records have yes in “Relapse”."


def test_understand_rejects_a_file_that_is_not_a_table(tmp_path):
    (tmp_path / "table").write_bytes(np.random.default_rng(0).bytes(4000))

    with pytest.raises(TableError):
        understand(tmp_path / "table", QuestionForm())


def test_the_command_line_drafts_the_same_question(table):
    path = table(records())
    options = ("--ask", "soon", "--about", "Therapy", "--trial", "--trainer", "A", "--trainer", "B", "--trainer", "C")
    ended = CliRunner().invoke(main, ["task", "draft", str(path), *options])
    seen = understand(path, QuestionForm(kind=SOON, about="Therapy", trial="yes"), keeps_reading=False)

    question, title, power = ended.output.splitlines()[:3]
    assert question == "Does therapy affect the time to relapse?"
    assert title == "1 row above the header passed over (row 1)."
    assert power.startswith("Smallest difference that it would detect")
    assert path.with_name("schema.yaml").read_text() == seen.schema
    assert path.with_name("task.yaml").read_text() == task_file(seen, ["A", "B", "C"], lambda _: False)


def test_task_draft_names_the_option_that_answers_an_open_question(table):
    path = table(records(Relapse=lambda number: 2 if number % 3 == 0 else 1))
    refused = CliRunner().invoke(main, ["task", "draft", str(path), "--ask", "soon"])

    assert "which is yes? Say --yes Relapse=1 or --yes Relapse=2" in refused.output
    assert not path.with_name("task.yaml").exists()


def test_columns_with_similar_names_keep_their_original_names(table):
    called = understand(table(records(relapsed=lambda number: number % 5)), QuestionForm(trial="no")).called

    assert (called["Relapse"], called["relapsed"], called["Therapy"]) == ("Relapse", "relapsed", "therapy")


def test_randomisation_answer_is_cleared_when_the_exposure_becomes_the_outcome():
    said, form = QuestionForm(OFTEN, "relapse", "therapy", trial="yes"), {"about": "therapy", "trial": "yes"}
    assert said.with_form(form | {"target": "death"}, said).trial == "yes"
    assert said.with_form(form | {"target": "therapy"}, said).trial == ""


def loans(name):
    """Return loans with a column of this name, which is no follow-up time."""
    for number in range(120):
        default = "yes" if number % 3 == 0 else "no"
        yield {"Debt": 5 + 11 * number % 60, "Rate": 2 + number % 7, name: 1 + 7 * number % 40, "Default": default}


@pytest.mark.parametrize("name", ["tenure", "duration", "months", "years"])
def test_a_column_that_is_guessed_to_be_the_follow_up_time_can_be_used(table, name):
    path, said = table(loans(name)), QuestionForm(kind=ALONG)
    guessed = next(each for each in understand(path, said).columns if each.line.name == name)
    assert (guessed.is_used, guessed.is_fixed) == (False, False)
    assert guessed.why.startswith("It may be the follow-up time.")

    seen = answered(path, said, columns="1", **{"use:Debt": "1", f"use:{name}": "1"})
    assert seen.model == {"kind": "logistic", "columns": ["Debt", name]}


def test_a_guessed_follow_up_time_can_be_the_exposure(table):
    seen = answered(table(loans("tenure")), QuestionForm(kind=OFTEN, about="tenure", trial="no"))

    assert (seen.plan.about, seen.model["columns"]) == ("tenure", ["Debt", "Rate", "tenure"])


def test_each_column_that_cannot_be_deselected_says_why(table):
    seen = understand(table(records()), QuestionForm())

    assert {each.line.name: each.why.partition(".")[0] for each in seen.columns if each.is_fixed} == {
        "Relapse": "Always used: it is the outcome",
        "Therapy": "Always used: the question is about it",
        "time until then": "Always used: it is the follow-up time",
    }
