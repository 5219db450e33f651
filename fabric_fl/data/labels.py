"""What a column is called in a sentence: tables say "Died" and "hormone_therapy", people "death" and "hormone therapy".

A single word that is not common stays as it is written: it may be a name, such as Parkinson, or a noun of another
language. A phrase with only one capital, such as "Sore throat", has it because it stands above a column, unless it is
named after a person, as "Apgar score" is.
"""

from __future__ import annotations

from functools import cache

_NOUNS = {
    "died": "death",
    "dead": "death",
    "deceased": "death",
    "relapsed": "relapse",
    "recurred": "recurrence",
    "progressed": "progression",
    "readmitted": "readmission",
    "infected": "infection",
    "failed": "failure",
    "arrested": "arrest",
    "churned": "churn",
    "defaulted": "default",
    "returned": "return",
    "recovered": "recovery",
    "healed": "healing",
    "admitted": "admission",
    "discharged": "discharge",
    "hospitalised": "hospital admission",
    "hospitalized": "hospital admission",
    "transplanted": "transplant",
    "vaccinated": "vaccination",
    "intubated": "intubation",
    "ventilated": "ventilation",
    "amputated": "amputation",
    "converted": "conversion",
    "retired": "retirement",
}
"""What has happened, by what tables say of those to whom it has."""
_EVENTS = "event status outcome cens censor censored censoring stat fstat endpoint"
"""Names of columns that say whether something has happened, and not what."""
_COMMON = """
adjuvant admission age alcohol anaesthesia analgesia antibiotic antibiotics any arm arrest aspirin asthma biopsy birth
bleeding blood body bone breakdown cancer cell cells chemotherapy children cholesterol churn clinic complication
complications cough count cure days death default delirium depression diabetes diagnosis diet disease dose dressing drug
duration education exercise exposure failure fatigue female fever first fracture gargle gender glucose grade group
haemoglobin headache healing heart height hemoglobin hormonal hormone hospital hypertension income infection insulin
intervention intubation jaundice kidney length liver lung lymph major male marital married medication menopausal
menopause minor months mortality nausea new node nodes number obesity old operation overall pain physiotherapy placebo
positive pregnancy pressure previous prior progression pulse radiotherapy rash readmission recovery recurrence regimen
relapse response second sepsis severe sex size smoker smoking stage standard statin steroids stroke surgery surgical
survival swelling symptom symptoms systolic temperature therapy time total transplant treated treatment tumor tumour
type vaccination vaccine ventilation visit visits vomiting weeks weight work wound years
"""
"""Words that begin with a capital letter only because they stand above a column."""
_NAMED_AFTER = """
carcinoma category class classification criteria disease grade grading group index level lymphoma procedure sarcoma
scale score sign stage status syndrome test tumor tumour type
"""
"""Words that often follow a person's name."""


def spoken(name: str) -> str:
    """Return what a column is called in the middle of a sentence."""
    text = " ".join(name.replace("_", " ").split())
    if not text:
        return name
    first, *others = text.split()
    word = first.lower()
    if not others and word in _NOUNS:
        return _NOUNS[word]
    if not others and word in _EVENTS.split():
        return "the event" if word == "event" else f"the event “{text}”"
    if word not in _common() and not _is_sentence_case(first, others):
        return text
    return text.lower() if text.isupper() else " ".join((word, *others))


def had_none(name: str) -> str:
    """Return what is said of people to whom something has not happened."""
    event = event_of(name)
    if event == "death":
        return "were alive"
    return f"had not had {event}" if event.startswith("the event") else f"had no {event}"


def event_of(name: str) -> str:
    """Return what a yes in a column is called that says what has happened: "no" and "without" can stand before it."""
    said = spoken(name)
    is_participle = " " not in said and said.endswith("ed") and not said.endswith("eed")
    return f"the event “{said}”" if is_participle else said


def _is_sentence_case(first: str, others: list[str]) -> bool:
    """Return whether a phrase begins with a capital only because it is a heading."""
    is_word = first.isascii() and first.isalpha() and first.istitle() and len(first) > 2
    is_plain = bool(others) and all(other.isascii() and other.isalpha() and other.islower() for other in others)
    return is_word and is_plain and {*others}.isdisjoint(_NAMED_AFTER.split())


@cache
def _common() -> frozenset[str]:
    return frozenset(_COMMON.split())
