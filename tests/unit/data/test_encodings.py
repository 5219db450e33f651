"""chardet finds a text file's encoding. If a level is garbled all the same, the SDK and a device stop reading."""

# ruff: noqa: RUF001 - letters of other scripts

import sys
from dataclasses import replace
from types import SimpleNamespace
from uuid import UUID

import pandas as pd
import pytest

from fabric_fl.data.errors import TableError
from fabric_fl.data.link_keys import patient_numbers, read_identifiers
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.reader import examine, read_new_records, read_table
from fabric_fl.data.schema import Category, GroupColumn, Level, Schema, YesNo
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.subject_ids import fingerprint, possible_fingerprints
from fabric_fl.devices.columns import columns_of
from fl_device import table as device
from fl_device.errors import DeviceError
from fl_device.textfile import encoding_of

WARDS = ["Köln", "Süd", "Café"]
YES_NO = Schema((YesNo("ward"), YesNo("sick")), "sick")


def schema_of(levels, has_other=True):
    other = [Level("other", ("*",))] * has_other
    return Schema((Category("ward", levels=(*map(Level, levels), *other)), YesNo("sick")), "sick")


def text_of(words):
    return "ward,sick\n" + "".join(f"{word},{number % 2}\n" for number, word in enumerate(words))


@pytest.fixture
def written(tmp_path):
    def write(content):
        (tmp_path / "table.csv").write_bytes(content)
        return tmp_path / "table.csv"

    return write


@pytest.fixture(params=["SDK", "device"])
def wards(request, written):
    """Return a function that reads a file's bytes, and returns each record's level."""

    def read(content, schema, options=None):
        options = options or ReadingOptions()
        if request.param == "SDK":
            return [record["ward"] for record in read_table(written(content), schema, options).records()]
        table = device.Table(written(content), columns_of(DataSpec(schema).to_text(), options), None, options.encoding)
        return [schema.column("ward").answers[index] for index in table.examples()[0].argmax(axis=1)]

    return read


def guessing(monkeypatch, encoding):
    monkeypatch.setattr("chardet.detect", lambda *_, **__: {"encoding": encoding})


@pytest.mark.parametrize(
    ("words", "encoding", "name"),
    [
        *((WARDS, encoding, None) for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32")),
        (["Bonn", "Ulm"], "ascii", None),
        (["Köln", "Süd", "Gießen"], "cp1252", "Windows-1252"),
        (WARDS, "mac_roman", "Mac Roman"),
        (WARDS, "cp850", "code page 850 of MS-DOS"),
        (["Łódź", "Wrocław"], "cp1250", "Central European (Windows-1250)"),
        (["Москва", "Казань"], "cp1251", "Cyrillic (Windows-1251)"),
        (["Muğla", "Eskişehir", "Aydın"], "cp1254", "Turkish (Windows-1254)"),
    ],
)
def test_an_encoding_is_found_and_a_guess_is_reported(written, words, encoding, name):
    table = read_table(written(text_of(words).encode(encoding)), schema_of(words))

    assert [record["ward"] for record in table.records()] == words
    assert [note.partition("is read as ")[2].partition(".")[0] for note in table.notes] == ([name] if name else [])


@pytest.mark.parametrize("encoding", ["utf-8", "cp1251"])
def test_the_first_letters_beyond_ascii_may_come_late(written, encoding):
    text = text_of(["Bonn"] * 200_000 + ["Москва", "Казань", "Новосибирск"] * 10)

    assert encoding_of(written(text.encode(encoding))) == encoding


@pytest.mark.parametrize(
    ("words", "encoding"),
    [(["男", "女"], "gb18030"), (["2024年1月30日"], "gb18030"), (["léger", "sévère"], "cp1252"), (WARDS, "utf-16-le")],
)
def test_a_few_words_that_a_table_repeats_suffice(written, words, encoding):
    assert encoding_of(written(text_of(words * 300).encode(encoding))) == encoding


def test_a_letter_that_a_power_cut_has_torn_does_not_change_the_encoding(wards):
    content = text_of(WARDS).encode() + b"K\xc3" + bytes(5000) + "Süd,1\n".encode()

    assert wards(content, schema_of(WARDS)) == [*WARDS, "Süd"]


@pytest.mark.parametrize("has_other", [True, False])
@pytest.mark.parametrize(
    ("level", "garbled"),
    [
        *(("sévère", word) for word in ("sévčre", "SÃ©vÃ¨re", "s?v?re")),
        ("mäßig", "m‰ﬂig"),
        ("5 µg", "5 Âµg"),
        ("β-blocker", "Î²-blocker"),
        ("18–39", "18â€“39"),
    ],
)
def test_one_garbled_level_stops_the_reading(wards, level, garbled, has_other):
    content = text_of([level] * 30 + [garbled]).encode()

    with pytest.raises((TableError, DeviceError), match=f"row 32, ward: differs from “{level}”.*--encoding") as error:
        wards(content, schema_of([level, "none"], has_other))
    assert garbled not in str(error.value)  # An error may end up in a log.


def test_the_owner_sees_the_garbled_word_also_in_a_file_with_two_encodings(written):
    content = text_of(["Köln"] * 140_000).encode() + "Köln,1\n".encode("cp1252")

    (problem,) = examine(written(content), schema_of(WARDS)).problems

    assert (problem.row, problem.shown) == (140_002, "K\ufffdln")


@pytest.mark.parametrize(
    ("levels", "word"),
    [
        (WARDS, "Düren"),
        (["男", "女"], "未知"),
        (["男", "女"], "—"),
        (["A型", "B型"], "A组"),
        (["β-blocker"], "α-blocker"),
    ],
)
def test_another_word_still_counts_as_other(wards, levels, word):
    assert wards(text_of([levels[0], word]).encode(), schema_of(levels)) == [levels[0], "other"]


def test_the_owner_can_say_that_a_similar_word_is_another_one(wards):
    options = ReadingOptions(levels={"ward": {"Möller": "other"}})

    assert wards(text_of(["Müller", "Möller"]).encode(), schema_of(["Müller"]), options) == ["Müller", "other"]


@pytest.mark.parametrize(
    ("words", "encoding", "guess", "fault"),
    [
        (["léger", "sévère"], "cp1252", "cp1250", "differs from “sévère”"),
        (["none", "sévère"], "cp1252", "gb18030", "differs from “sévère”"),
        (["none", "男"], "gb18030", "cp950", "differs from “男”"),
        (["мужской", "женский"], "koi8-r", "cp1251", "no cell has a listed word"),
    ],
)
def test_a_wrong_guess_stops_the_reading_until_the_encoding_is_named(wards, monkeypatch, words, encoding, guess, fault):
    guessing(monkeypatch, guess)
    content = text_of(words).encode(encoding)

    with pytest.raises((TableError, DeviceError), match=f"{fault}.*--encoding"):
        wards(content, schema_of(words))
    assert wards(content, schema_of(words), ReadingOptions(encoding=encoding)) == words


@pytest.mark.parametrize(
    ("levels", "words", "encoding", "expected"),
    [(WARDS, ["Düren", "Ulm"], "cp1252", ["other"] * 2), (["男", "女"], ["男", "未知"], "gb18030", ["男", "other"])],
)
def test_other_words_are_no_sign_of_a_wrong_guess(wards, monkeypatch, levels, words, encoding, expected):
    guessing(monkeypatch, encoding)

    assert wards(text_of(words).encode(encoding), schema_of(levels)) == expected


def test_an_error_about_a_header_comes_with_the_guess(written, monkeypatch):
    guessing(monkeypatch, "cp1250")
    file = written("name,fièvre,smokes,sick\nMuñoz,1,1,1\nPeña,0,1,0\n".encode("cp1252"))

    with pytest.raises(TableError, match=r"no column for fièvre; .*Windows-1250.*--encoding cp1252"):
        read_table(file, Schema((YesNo("fièvre"), YesNo("sick")), "sick"))


def test_a_device_with_python_3_9_reads_utf_8_or_a_named_encoding(written, monkeypatch):
    monkeypatch.setattr(device, "sys", SimpleNamespace(version_info=(3, 9, 2)))
    monkeypatch.setitem(sys.modules, "chardet", None)
    columns, text = columns_of(DataSpec(schema_of(WARDS)).to_text()), text_of(WARDS)

    for encoding in ("utf-8", "utf-8-sig"):
        assert len(device.Table(written(text.encode(encoding) + b"K\xc3"), columns)) == 3
    assert len(device.Table(written(text.encode("cp1252")), columns, encoding="cp1252")) == 3
    with pytest.raises(DeviceError, match=r"not in UTF-8, and Python 3\.9 cannot find its encoding"):
        device.Table(written(text.encode("cp1252")), columns)


@pytest.mark.parametrize("version", [(3, 9, 2), sys.version_info])
@pytest.mark.parametrize(("encoding", "stray"), [("utf-8", b"\xf6"), ("utf-16-le", b"\x00\xdc")])
def test_a_byte_order_mark_holds_despite_a_stray_byte(wards, monkeypatch, version, encoding, stray):
    monkeypatch.setattr(device, "sys", SimpleNamespace(version_info=version))
    content = "\ufeffward,sick,note\nSüd,1,K".encode(encoding) + stray + "ln\nKöln,0,\n".encode(encoding)

    assert wards(content, schema_of(WARDS)) == ["Süd", "Köln"]


@pytest.mark.parametrize(
    ("schema", "named", "option"),
    [
        (schema_of(["fever"]), {"levels": {"ward": {"fièvre": "fever"}}}, "--level ward=WORD=other"),
        (schema_of(["fever", "toux"], False), {"levels": {"ward": {"fièvre": "fever"}}}, "--level ward=WORD=LEVEL"),
        (YES_NO, {"yes": {"ward": ("fièvre", "toux")}}, "--yes ward=WORD or --no ward=WORD"),
        (YES_NO, {"yes": {"ward": "toux"}, "no": {"ward": "fièvre"}}, "--yes ward=WORD or --no ward=WORD"),
    ],
)
def test_a_garbled_word_of_the_owner_stops_the_reading(wards, monkeypatch, schema, named, option):
    guessing(monkeypatch, "cp1250")
    content = text_of(["fièvre"] + ["toux"] * 30).encode("cp1252")

    with pytest.raises((TableError, DeviceError), match=f"row 2, ward: differs from “fièvre”.*pass {option}"):
        wards(content, schema, ReadingOptions(**named))


def test_a_yes_that_is_garbled_beyond_recognition_does_not_count_as_no(written, monkeypatch):
    guessing(monkeypatch, "cp1251")

    with pytest.raises(TableError, match="ward: no cell has a listed word"):
        read_table(written(text_of(["болен"] * 4).encode("koi8-r")), YES_NO, ReadingOptions(yes={"ward": "болен"}))


def test_no_prediction_is_made_from_a_garbled_yes(written):
    file = written(text_of(["fièvre"] * 5 + ["fičvre", "fičvre", "toux"]).encode())

    _, is_invalid = read_new_records(file, YES_NO, ReadingOptions(yes={"ward": "fièvre"}))

    assert is_invalid.tolist() == [False] * 5 + [True] * 3


@pytest.mark.parametrize(("level", "encoding"), [("sévère", "cp1252"), ("男", "gb18030"), ("男", "cp932")])
def test_a_cell_that_a_named_encoding_cannot_decode_is_not_other(wards, level, encoding):
    content = text_of(["none", level]).encode(encoding)

    with pytest.raises((TableError, DeviceError), match=r"row 3, ward: has a character that could not be.*--encoding"):
        wards(content, schema_of(["none", level]), ReadingOptions(encoding="utf-8"))


def test_a_similar_word_in_a_data_frame_gets_the_whole_option_and_no_advice_on_encodings():
    schema = Schema((Category("age group", levels=(Level("≥65"), Level("rest", ("*",)))), YesNo("sick")), "sick")

    first, more = examine(pd.DataFrame({"age group": ["≥65", "≤65"] * 3, "sick": [0, 1] * 3}), schema).problems

    assert more.text == "age group: 2 more such cells"
    assert first.text == (
        "row 2, age group: differs from “≥65” only in characters beyond ASCII. "
        "If it is garbled, correct it. If it is another word, pass --level 'age group=WORD=rest'"
    )


def patients_of(ids):
    return "patient id,ward,sick\n" + "".join(f"{each},1,{number % 2}\n" for number, each in enumerate(ids))


@pytest.fixture(params=["group", "undeclared", "linking"])
def people(request):
    """Return a function that reads a table's IDs for one of their uses, and returns the set of their fingerprints."""

    def read(data, options=None):
        if request.param == "group":
            return {*read_table(data, replace(YES_NO, group=GroupColumn("patient id")), options).groups.tolist()}
        table = read_table(data, YES_NO, options)
        if request.param == "undeclared":
            return {*patient_numbers(data, table, options)[1].tolist()}
        return {*map(fingerprint, read_identifiers(data, table, {"id": "patient id"}, [], options)[0]["id"])}

    return read


@pytest.mark.parametrize("name", ["Tromsø-1", "Weiß"])
def test_an_id_beyond_ascii_needs_a_named_encoding(people, written, monkeypatch, name):
    guessing(monkeypatch, "cp1257")
    file = written(patients_of(["Oslo-1", name]).encode("cp1252"))

    with pytest.raises(TableError, match=r"row 3, patient id: .* encoding is a guess: .*--encoding"):
        people(file)
    assert people(file, ReadingOptions(encoding="cp1252")) == {fingerprint("Oslo-1"), fingerprint(name)}


def test_ids_in_ascii_need_no_named_encoding_whatever_stands_below_them(people, written, monkeypatch):
    guessing(monkeypatch, "cp1252")
    file = written((patients_of(["a", "b", "c"]) + "Geprüft von Müller,,\n").encode("cp1252"))

    assert people(file) == {*map(fingerprint, "abc")}


@pytest.mark.parametrize(("own", "named"), [("utf-8-sig", None), ("utf-8", "utf-8")])
def test_ids_that_cannot_be_decoded_do_not_become_one_person(people, written, own, named):
    file = written(patients_of(["Süß"]).encode(own) + "Müller,1,1\nMöller,1,0\n".encode("cp1252"))

    with pytest.raises(TableError, match=r"row 3, patient id: .* could not be decoded: .*--encoding"):
        people(file, ReadingOptions(encoding=named))


def test_a_data_frame_may_have_a_uuid_as_bytes_but_no_id_that_has_lost_a_character(people):
    uuid = UUID(bytes=b"\x81" * 16)

    assert people(pd.DataFrame({"patient id": [uuid.bytes], "ward": 1, "sick": 1})) <= possible_fingerprints(str(uuid))
    with pytest.raises(TableError, match="could not be decoded: correct it in the table"):
        people(pd.DataFrame({"patient id": ["M\ufffdller"], "ward": 1, "sick": 1}))
