"""Turn column names into words that fit in a sentence, such as "hormone_therapy" into "hormone therapy".

The name of an event becomes a noun: "Died" becomes "death".

An uncommon single word keeps its spelling: it may be a name, such as Parkinson, or a noun of another language. A phrase
with only one capital, such as "Sore throat", is put in lower case, unless it is named after a person, as "Apgar score"
is.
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
"""The noun for an event, by the participle that tables use as its header."""
_EVENTS = "event status outcome cens censor censored censoring stat fstat endpoint"
"""Generic names of event columns, which do not say what the event is."""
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
"""Common words, which begin with a capital letter only because they are in a header."""
_NAMED_AFTER = """
carcinoma category class classification criteria disease grade grading group index level lymphoma procedure sarcoma
scale score sign stage status syndrome test tumor tumour type
"""
"""Words that often follow a person's name."""


def as_words(name: str) -> str:
    """Return a column's name as it is written in the middle of a sentence."""
    text = " ".join(name.replace("_", " ").split())
    if not text:
        return name
    first, *others = text.split()
    word = first.lower()
    if not others and word in _NOUNS:
        return _NOUNS[word]
    if not others and word in _EVENTS.split():
        return "the event" if word == "event" else f"the event “{text}”"
    if word not in _common_words() and not _is_sentence_case(first, others):
        return text
    return text.lower() if text.isupper() else " ".join((word, *others))


def had_none(name: str) -> str:
    """Return the phrase for people without the event in column `name`, such as "had no relapse" or "were alive"."""
    event = event_of(name)
    if event == "death":
        return "were alive"
    return f"had not had {event}" if event.startswith("the event") else f"had no {event}"


def event_of(name: str) -> str:
    """Return the noun phrase for the event that a yes-no column records, such as "death" for "Died"."""
    phrase = as_words(name)
    is_participle = " " not in phrase and phrase.endswith("ed") and not phrase.endswith("eed")
    return f"the event “{phrase}”" if is_participle else phrase


def _is_sentence_case(first: str, others: list[str]) -> bool:
    """Return whether a phrase begins with a capital only because it is a heading."""
    is_word = first.isascii() and first.isalpha() and first.istitle() and len(first) > 2
    is_plain = bool(others) and all(other.isascii() and other.isalpha() and other.islower() for other in others)
    return is_word and is_plain and {*others}.isdisjoint(_NAMED_AFTER.split())


@cache
def _common_words() -> frozenset[str]:
    """Return the set of common words that are put in lower case when a column's name is used in a sentence."""
    return frozenset(_COMMON.split())
