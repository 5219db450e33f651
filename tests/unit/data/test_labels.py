"""Names of columns in a sentence."""

import pytest

from fabric_fl.data.labels import as_words, event_of, had_none


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("Died", "death"),
        ("Relapse or death", "relapse or death"),
        ("hormone_therapy", "hormone therapy"),
        ("THERAPY", "therapy"),
        ("Sore throat", "sore throat"),
        ("Gargle", "gargle"),
        ("Apgar score", "Apgar score"),
        ("Glasgow coma scale", "Glasgow coma scale"),
        ("Alter bei Diagnose", "Alter bei Diagnose"),
        ("BMI", "BMI"),
        ("Parkinson", "Parkinson"),
        ("Rezidiv", "Rezidiv"),
        ("horTh", "horTh"),
        ("status", "the event “status”"),
        ("", ""),
    ],
)
def test_as_words_gives_a_column_name_as_it_reads_in_a_sentence(name, said):
    assert as_words(name) == said


def test_had_none_negates_an_outcome_in_plain_english():
    assert [had_none(name) for name in ("Died", "Relapse", "event")] == [
        "were alive",
        "had no relapse",
        "had not had the event",
    ]


def test_had_none_puts_no_only_before_nouns():
    assert [had_none(name) for name in ("returned", "Worsened", "treated")] == [
        "had no return",
        "had not had the event “Worsened”",
        "had not had the event “treated”",
    ]
    assert [event_of(name) for name in ("Died", "status", "Relapse or death", "need")] == [
        "death",
        "the event “status”",
        "relapse or death",
        "need",
    ]
