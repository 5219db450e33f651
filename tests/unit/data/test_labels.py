"""Names of columns in a sentence."""

import pytest

from fabric_fl.data.labels import event_of, had_none, spoken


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
def test_a_column_is_called_as_people_say(name, said):
    assert spoken(name) == said


def test_what_has_not_happened_is_said_as_people_say_it():
    assert [had_none(name) for name in ("Died", "Relapse", "event")] == [
        "were alive",
        "had no relapse",
        "had not had the event",
    ]


def test_no_stands_before_a_noun_and_never_before_a_participle():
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
