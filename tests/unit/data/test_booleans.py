"""Yes-no columns with codes such as 1 and 2: their meaning is never guessed, and the file's owner is asked."""

import pytest

from fabric_fl.data import DataSpec, ReadingOptions, SchemaError, TableError, examine, read_schema, read_table
from fabric_fl.data.formats.packing import pack_table
from fabric_fl.data.reader import read_new_records

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 120}
- {name: status, kind: yes-no%s}
target: status
"""


@pytest.fixture
def asked(tmp_path):
    """Read a file whose column `status` has these words, again and again; return its answers, or what is asked."""

    def read(words, means="", **options):
        (tmp_path / "schema.yaml").write_text(SCHEMA % means, encoding="utf-8")
        lines = [f"{age},{words[age % len(words)]}" for age in range(60)]
        (tmp_path / "table.csv").write_text("\n".join(["age,status", *lines]), encoding="utf-8")
        examined = examine(tmp_path / "table.csv", read_schema(tmp_path / "schema.yaml"), ReadingOptions(**options))
        if examined.problems:
            return [problem.describe(True) for problem in examined.problems]
        return [record["status"] for record in examined.table.records()][: len(words)]

    return read


WHICH = "status: 1 and 2: which is yes? Say --yes status=1 or --yes status=2"


def test_two_codes_are_asked_about_and_the_answer_settles_both(asked):
    assert asked(["1", "2"]) == [WHICH]
    assert asked(["1", "2"], yes={"status": "2"}) == [False, True]
    assert asked(["1", "2.0", ""], no={"status": "2"}) == [True, False, None]
    assert asked(["0", "1"], yes={"status": "0"}) == [True, False]


def test_two_words_are_asked_about_without_quoting_them_in_a_log(asked, tmp_path):
    question = "status: 2 words: which is yes? Say --yes status=WORD"
    assert asked(["alive", "dead"]) == [f"{question}: dead, alive"]
    with pytest.raises(TableError) as refusal:
        read_table(tmp_path / "table.csv", read_schema(tmp_path / "schema.yaml"))
    assert refusal.value.message == question
    assert asked(["alive", "dead"], yes={"status": "DEAD"}) == [False, True]


def test_each_of_three_codes_needs_its_own_answer(asked):
    said = "Say --yes status=WORD, --no status=WORD or --missing WORD"
    assert asked(["1", "2", "3"]) == [f"status: 1, 2 and 3: which is yes? {said}"]
    assert asked(["0", "1", "2"], yes={"status": "2"}) == [f"status: 0 and 1: yes or no? {said}"]
    assert asked(["0", "1", "2"], yes={"status": ["1", "2"]}) == [False, True, True]
    assert asked(["0", "1", "2"], yes={"status": "2"}, no={"status": ["0", "1"]}) == [False, False, True]
    assert asked(["1", "2", "9"], yes={"status": "2"}, missing=("9",)) == [False, True, None]


def test_a_misspelt_answer_settles_nothing(asked):
    said = "Say --yes status=WORD, --no status=WORD or --missing WORD"
    assert asked(["1", "2"], yes={"status": "dead"}) == [f"status: 2: yes or no? {said}"]
    assert asked(["1", "2"], yes={"status": "3"}) == [f"status: 1 and 2: yes or no? {said}"]
    assert asked(["alive"], yes={"status": "dead"}) == [False]  # nobody has died here


def test_a_further_word_for_yes_leaves_all_others_as_they_are(asked):
    words = ["yes", "nein", "reactive", "1"]
    assert asked(words, yes={"status": "reactive"}) == [True, False, True, True]
    assert asked([*words, "perhaps"], yes={"status": "reactive"})[0].startswith("status: one word: yes or no?")


def test_missing_option_on_one_of_two_outcome_codes_asks_which_is_yes(asked):
    which = (
        "status: --missing leaves out one of two answers. 1 and 2: which is yes? Say --yes status=1 or --yes status=2"
    )
    assert asked(["1", "2"], missing=("2",)) == [which]
    assert asked(["1", "2"], missing=("2",), yes={"status": "1"}) == [True, None]  # that is meant
    assert asked(["1", "0", "9"], missing=("9",)) == [True, False, None]
    assert asked(["yes", "unknown"], missing=("unknown",)) == [True, None]


def test_missing_option_on_one_of_two_codes_of_a_feature_causes_a_warning(tmp_path):
    (tmp_path / "schema.yaml").write_text(
        "columns:\n- {name: smoker, kind: yes-no}\n- {name: status, kind: yes-no}\ntarget: status\n"
    )
    (tmp_path / "table.csv").write_text("smoker,status\n1,0\n2,1\n")
    schema = read_schema(tmp_path / "schema.yaml")
    assert read_table(tmp_path / "table.csv", schema, ReadingOptions(missing=("2",))).doubts == (
        "smoker: --missing leaves out one of two answers. 1 and 2: which is yes? Say --yes smoker=1 or --yes smoker=2",
    )


def test_schemas_meaning_of_a_word_overrides_only_that_words_default(asked):
    assert asked(["1", "2"], ', means_yes: ["2"], means_no: ["1"]') == [False, True]
    assert asked(["1", "2", "0", "no"], ', means_yes: ["2"]') == [True, True, False, False]
    assert asked(["1", "2"], ', means_yes: ["2"], means_no: ["1"]', yes={"status": "1"}) == [True, False]
    with pytest.raises(SchemaError, match="the same word means yes and no"):
        asked(["1"], ', means_yes: ["2"], means_no: ["2"]')


def test_invalid_yes_and_no_options_are_rejected(asked):
    for said, message in (
        ({"yes": {"age": "2"}}, "age is not a yes-no column"),
        ({"yes": {"state": "2"}}, "the schema has no column 'state'"),
        ({"yes": {"status": "2"}, "no": {"status": "2.0"}}, "status: 2 cannot mean yes and no"),
    ):
        with pytest.raises(TableError) as refusal:
            asked(["1", "2"], **said)
        assert (refusal.value.message, refusal.value.code) == (message, "FL-DATA-OPTION")


def test_repeated_header_row_is_not_read_as_a_value(tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA % "")
    (tmp_path / "table.csv").write_text("age,status\n1,1\nage,status\n2,2\n")
    schema, reading = read_schema(tmp_path / "schema.yaml"), ReadingOptions(yes={"status": "2"})
    table = read_table(tmp_path / "table.csv", schema, reading)
    assert [record["status"] for record in table.records()] == [False, True]
    packed = pack_table(tmp_path / "table.csv", schema, tmp_path / "packed", reading)
    assert list(packed.records()) == list(table.records())


def test_new_records_are_read_with_the_same_answers(tmp_path):
    (tmp_path / "schema.yaml").write_text(
        "columns:\n- {name: smoker, kind: yes-no}\n- {name: status, kind: yes-no}\ntarget: status\n"
    )
    terms = DataSpec(read_schema(tmp_path / "schema.yaml"))
    reading = ReadingOptions(yes={"smoker": "2", "status": "2"})
    (tmp_path / "new.csv").write_text("smoker\n1\n2\n")
    assert read_table(tmp_path / "new.csv", terms.prediction_schema, reading).values["smoker"].tolist() == [0, 1]
    assert [terms.table_of({"smoker": word}, reading=reading).values["smoker"].tolist() for word in (1, 2)] == [
        [0],
        [1],
    ]


def test_one_typo_among_new_records_is_no_question(tmp_path):
    (tmp_path / "schema.yaml").write_text(
        "columns:\n- {name: smoker, kind: yes-no}\n- {name: status, kind: yes-no}\ntarget: status\n"
    )
    schema = DataSpec(read_schema(tmp_path / "schema.yaml")).prediction_schema
    reading = ReadingOptions(yes={"smoker": "2"}, no={"smoker": "1"})
    for typo, options in (("11", None), ("11", reading)):
        (tmp_path / "new.csv").write_text(f"smoker\n1\n{typo}\n1\n")
        table, unfit = read_new_records(tmp_path / "new.csv", schema, options)
        assert unfit.tolist() == [False, True, False]
        assert [doubt.partition(":")[0] for doubt in table.doubts] == ["row 3, smoker"]
    (tmp_path / "new.csv").write_text("smoker\n1\n2\n1\n2\n")
    with pytest.raises(TableError, match="smoker: 1 and 2: which is yes"):
        read_new_records(tmp_path / "new.csv", schema)


@pytest.mark.parametrize(
    ("column", "word", "question"),
    [
        ("kind: yes-no", "yes", "ill: all 1,200 records say yes. Were only the cases exported?"),
        ("kind: yes-no", "0", "ill: all 1,200 records say no. Were the cases left out?"),
        (
            "kind: category, levels: [mild, bad]",
            "bad",
            "ill: all 1,200 records say bad. Were only these exported?",
        ),
        (
            "kind: number, low: 0, high: 9",
            "5",
            "ill: all 1,200 records have the same value. Were only these exported?",
        ),
    ],
)
def test_constant_outcome_causes_a_warning(tmp_path, column, word, question):
    (tmp_path / "schema.yaml").write_text(
        f"columns:\n- {{name: age, kind: number, low: 0, high: 99}}\n- {{name: ill, {column}}}\ntarget: ill\n"
    )
    schema = read_schema(tmp_path / "schema.yaml")
    (tmp_path / "table.csv").write_text("age,ill\n" + f"50,{word}\n" * 1200)
    assert read_table(tmp_path / "table.csv", schema).doubts == (question,)
    assert read_table(tmp_path / "table.csv", DataSpec(schema).prediction_schema).doubts == ()
    (tmp_path / "table.csv").write_text("age,ill\n" + f"50,{word}\n" * 9)
    assert read_table(tmp_path / "table.csv", schema).doubts == ()
