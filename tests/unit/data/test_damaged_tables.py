"""Stray quotation marks and separators: the values are right, or the reader names the row."""

import random
import re

import pytest
from owntables import column_of, number, open_questions, schema_with
from soaking import times

from fabric_fl.data import ReadingOptions, TableError, examine, read_table

# Every number fits every column, so that a value that has moved is not noticed by its range.
SCHEMA = schema_with(*(number(name, "if_missing: flag", 10**6) for name in ("visits", "drugs")))


def saved(tmp_path, lines):
    (tmp_path / "table.csv").write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    return tmp_path / "table.csv"


def clean_file(draw):
    """Return a separator, the lines of a table as one of several programs writes it, and its records."""
    separator, ending = draw.choice(",;\t|"), draw.random() < 0.2
    names = ["id", "visits", "drugs", "sick", *draw.sample(["weight", "remark", "ward"], draw.randrange(4))]
    draw.shuffle(names)
    quote = draw.choice(["{}", "{}", '"{}"']).format
    lines, records = [separator.join(map(quote, names))], []
    for index in range(draw.choice((30, 30, 450))):
        cells = {name: str(draw.randrange(100)) for name in ("visits", "drugs", "weight")}
        cells |= {"id": str(index), "sick": draw.choice("01"), "ward": "A", "remark": draw.choice(["", "", "seen"])}
        lines.append(separator.join(quote(cells[name]) for name in names) + separator * ending)
        records.append({"visits": cells["visits"], "drugs": cells["drugs"], "sick": cells["sick"] == "1"})
    return separator, lines, records


def damage(draw, lines, separator):
    """Add or remove a separator or a quotation mark in up to three rows, and return the numbers of these."""
    rows, kind = draw.sample(range(1, len(lines)), draw.randint(1, 3)), draw.choice(["more", "fewer", "any", "pair"])
    for order, row in enumerate(sorted(rows)):
        line = lines[row]
        edges = [at for at, char in enumerate(line) if char == separator]
        if kind == "fewer":
            at = draw.choice(edges)
            lines[row] = line[:at] + line[at + 1 :]
            continue
        at = draw.randrange(len(line) + 1)
        if kind == "pair":  # One cell begins with a quotation mark, and a later one ends with one.
            at = draw.choice([*edges, len(line)] if order % 2 else [0, *(edge + 1 for edge in edges)])
        elif kind == "more" and separator == "," and line[:at].count('"') % 2:
            at = draw.choice(edges)  # Within quotation marks, "2,5" is a correct cell with another number.
        lines[row] = line[:at] + (separator if kind == "more" else '"') + line[at:]
    return {row + 1 for row in rows}


def test_damaged_files_give_the_right_values_or_a_message_with_a_damaged_row(tmp_path):
    named, seeds = 0, range(times(300, 5000))
    for seed in seeds:
        draw = random.Random(seed)
        separator, lines, records = clean_file(draw)
        if seed % 10 == 0:
            table = read_table(saved(tmp_path, lines), SCHEMA)
            assert ([*table.records()], table.notes) == (records, ()), seed
        rows = damage(draw, lines, separator)
        try:
            examined = examine(saved(tmp_path, lines), SCHEMA)
        except TableError as error:
            said, rows = [error.message], {*range(min(rows), max(rows) + 1)}  # Joined lines count as one row.
        else:
            if not examined.problems and [*examined.table.records()] == records:
                continue
            said = [*(each.text for each in (*examined.problems, *examined.questions)), *examined.notes]
        places = {
            int(row) for some in re.findall(r"rows? ([\d, ]+)", " ".join(said)) for row in re.findall(r"\d+", some)
        }
        assert places & rows, (seed, said)
        named += 1
    assert named > len(seeds) / 2


def remarks(**texts):
    return ["id,visits,drugs,sick,remark", *(f"{at},{at},3,{at % 2},{texts.get(f'r{at}', '')}" for at in range(30))]


def test_rows_between_stray_quotation_marks_are_rejected_until_the_owner_answers(tmp_path):
    path = saved(tmp_path, remarks(r3='"dizzy', r20='scar of 2"', r25='"one, quoted"'))

    with pytest.raises(TableError, match="In row 5, quotation marks join 18 lines"):
        read_table(path, SCHEMA)
    assert column_of(path, SCHEMA, "visits", answers={"quoted-rows": "rows"}) == [*map(str, range(30))]
    assert len(column_of(path, SCHEMA, "visits", answers={"quoted-rows": "cell"})) == 13


def test_the_remedy_for_a_quotation_mark_that_is_never_closed_works(tmp_path):
    path = saved(tmp_path, remarks(r3='"dizzy'))
    with pytest.raises(TableError, match="--answer quoted-rows=rows"):
        read_table(path, SCHEMA)
    assert len(column_of(path, SCHEMA, "visits", answers={"quoted-rows": "rows"})) == 30


def test_a_remark_of_several_lines_with_commas_is_one_cell(tmp_path):
    table = read_table(saved(tmp_path, remarks(r3='"seen\npale, tired, thin, weak, dizzy\n2 visits"')), SCHEMA)
    assert (len(table), table.notes) == (30, ())


def test_a_few_rows_with_an_empty_cell_too_many_are_asked_about(tmp_path):
    lines = remarks()
    lines[8] += ","
    path = saved(tmp_path, lines)

    assert open_questions(path, SCHEMA) == {"uneven-rows": "correct"}
    assert "Most rows have 5 cells, but there are 6 in row 9." in read_table(path, SCHEMA).doubts[0]
    assert read_table(path, SCHEMA, ReadingOptions(answers={"uneven-rows": "correct"})).notes == ()


def test_omitted_empty_cells_at_the_end_of_rows_cause_no_warning(tmp_path):
    lines = [line.removesuffix(",") for line in remarks(r3="seen", r9="seen")]
    assert read_table(saved(tmp_path, [*lines, "Total,435,,,,,"]), SCHEMA).doubts == ()


def measured(count):
    draw = random.Random(1)
    return [
        [at % 2, draw.randint(0, 9), draw.randint(5, 30), draw.choice("AB"), draw.randint(20, 60)]
        for at in range(count)
    ]


def as_lines(rows):
    return [",".join(map(str, row)) for row in rows]


@pytest.mark.parametrize("ending", [[], [""]])
@pytest.mark.parametrize("count", [100, 3000])
def test_an_appended_export_that_lacks_a_column_is_asked_about(tmp_path, ending, count):
    header, rows = ["sick", "visits", "drugs", "age"], [[*row[:3], row[4]] for row in measured(count)]
    first = count * 6 // 10
    path = saved(tmp_path, as_lines([header, *rows[:first], *([*row[:2], row[3], *ending] for row in rows[first:])]))

    (question,) = read_table(path, SCHEMA).questions

    assert question.text.startswith(f"Row {first + 2} and others end early")
    assert read_table(path, SCHEMA, ReadingOptions(answers={"uneven-rows": "correct"})).doubts == ()


def test_rows_whose_last_value_is_missing_for_a_reason_are_not_asked_about(tmp_path):
    rows = [row if row[3] == "A" else row[:4] for row in measured(100)]
    assert (
        read_table(saved(tmp_path, as_lines([["sick", "visits", "drugs", "ward", "age"], *rows])), SCHEMA).doubts == ()
    )


@pytest.mark.parametrize(("answers", "no", "yes"), [((0, 1), 0, 1), ((0, 1, 2), 0, 1), (("no", "yes"), "no", "yes")])
def test_a_last_question_that_only_some_are_asked_is_no_shifted_column(tmp_path, answers, no, yes):
    rows = []
    for at, row in enumerate(measured(200)):
        smoker = answers[at % len(answers)]
        rows.append([*row[:3], smoker, "" if smoker != answers[-1] else yes if at % 5 == 0 else no])
    path = saved(tmp_path, as_lines([["sick", "visits", "drugs", "smoker", "quit"], *rows]))

    assert read_table(path, SCHEMA).doubts == ()


@pytest.mark.parametrize("missing", [(), ("sick", "visits", "drugs")])
@pytest.mark.parametrize(
    ("second", "changed"),
    [("sick,drugs,visits", "visits and drugs"), ("Sick,Drugs,", "visits and drugs"), ("sick,visits,pills", "drugs")],
)
def test_a_second_header_with_other_columns_is_rejected(tmp_path, missing, second, changed):
    lines = as_lines(row[:3] for row in measured(20))
    path = saved(tmp_path, ["sick,visits,drugs", *lines[:10], second, *lines[10:]])

    (problem,) = examine(path, SCHEMA, ReadingOptions(missing=missing)).problems

    assert problem.text.startswith(f"row 12 is another header, in which the place or unit of {changed} differs")


@pytest.mark.parametrize("is_in_schema", [True, False])
def test_ticked_boxes_that_repeat_their_columns_names_are_no_header(tmp_path, is_in_schema):
    boxes = ("fever", "cough")
    kind = "kind: category, levels: [{}, none]" if is_in_schema else "kind: yes-no"
    schema = schema_with(*(f"name: {box}, {kind.format(box)}" for box in boxes))
    options = ReadingOptions(yes={} if is_in_schema else {box: [box] for box in boxes})
    path = saved(tmp_path, ["id,sick,fever,cough", "P1,yes,fever,cough", "P2,no,,cough", "P3,no,fever,"])

    assert read_table(path, schema, options).rows.tolist() == [2, 3, 4]


def test_a_second_header_may_differ_in_columns_that_are_not_read_but_not_in_a_unit(tmp_path):
    schema = schema_with(number("load", "unit: kg, units: {lb: '0.45'}"), number("visits"))
    first = ["sick,visits,load (kg),note", "1,2,70,a"]

    assert column_of(saved(tmp_path, [*first, "sick,visits,load (kg),remark", "0,3,80,b"]), schema, "load") == [
        "70",
        "80",
    ]
    with pytest.raises(TableError, match="the place or unit of load differs"):
        read_table(saved(tmp_path, [*first, "sick,visits,load (lb),note", "0,3,180,b"]), schema)


def test_rows_above_the_header_are_counted_and_records_among_them_are_named(tmp_path):
    header, *rows = remarks()
    table = read_table(saved(tmp_path, ["Export of May", "", header, *rows]), SCHEMA)
    assert (table.notes, table.doubts) == (("1 row above the header passed over (row 1)",), ())
    (doubt,) = read_table(saved(tmp_path, [*rows[:2], header, *rows[2:]]), SCHEMA).doubts
    assert doubt.startswith("the header is below rows 1, 2")
