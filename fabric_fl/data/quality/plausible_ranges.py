"""Plausible ranges and unit conversions of common measurements, such as age, weight and laboratory values.

A value outside its range is a mistake, or so rare that it may count as missing. These are not normal ranges, and they
never come from an organisation's file.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache

from fabric_fl.data.words import heading

# Each line: header names | unit | lowest | highest | other units, each with its factor to the unit and any offset.
_KNOWN = """
age, alter, âge, edad, età, idade, leeftijd, 年龄, 年齢 | years | 0 | 120 |
body weight, weight, gewicht, körpergewicht, poids, peso, 体重 | kg | 0.2 | 400 | lb 0.45359237, g 1/1000
height, body height, grösse, größe, körpergröße, taille, altura, 身高 | cm | 15 | 250 | m 100, in 2.54
bmi, body mass index | kg/m2 | 5 | 120 |
waist, waist circumference, bauchumfang | cm | 20 | 250 | in 2.54
birth weight, birthweight, geburtsgewicht | g | 200 | 7000 | kg 1000, lb 453.59237
gestational age, gestation, ssw | weeks | 10 | 46 | days 1/7
systolic, systolic blood pressure, sbp, sysbp, trestbps, resting blood pressure | mmHg | 30 | 300 | kPa 7.50062
diastolic, diastolic blood pressure, diastolic bp, dbp, diabp | mmHg | 10 | 200 | kPa 7.50062
blood pressure, blutdruck, bp | mmHg | 10 | 300 | kPa 7.50062
heart rate, hrtrate, hr, pulse, puls, herzfrequenz, thalach, max heart rate, maximum heart rate | /min | 10 | 300 |
respiratory rate, atemfrequenz | /min | 0 | 100 |
temperature, body temperature, temperatur, körpertemperatur, fever | °C | 25 | 45 | °F 5/9 32
oxygen saturation, spo2, sao2, sauerstoffsättigung | % | 20 | 100 |
ejection fraction, lvef | % | 3 | 95 |
glucose, blood glucose, blood sugar, blutzucker, glukose, glu, 血糖 | mg/dl | 20 | 1000 | mmol/l 18.016
hba1c, a1c, glycated haemoglobin, glycated hemoglobin | % | 2 | 25 |
creatinine, creat, serum creatinine, kreatinin, créatinine, creatinina | mg/dl | 0.1 | 25 | µmol/l 1/88.42
egfr, gfr | ml/min | 1 | 250 |
urea, bun, blood urea nitrogen, harnstoff | mg/dl | 1 | 300 |
cholesterol, total cholesterol, cholesterin, chol | mg/dl | 20 | 800 | mmol/l 38.67
hdl, hdl cholesterol | mg/dl | 5 | 200 | mmol/l 38.67
ldl, ldl cholesterol | mg/dl | 10 | 600 | mmol/l 38.67
triglycerides, triglyceride, triglyzeride, trig | mg/dl | 20 | 3000 | mmol/l 88.57
sodium, serum sodium, natrium | mmol/l | 90 | 200 |
potassium, serum potassium, kalium | mmol/l | 1 | 12 |
calcium, kalzium | mmol/l | 1 | 6 | mg/dl 1/4.008
chloride, chlorid | mmol/l | 50 | 170 |
albumin, serum albumin | g/dl | 0.8 | 8 | g/l 1/10
bilirubin, total bilirubin, bili | mg/dl | 0 | 60 | µmol/l 1/17.1
ast, sgot, got | U/l | 0 | 3000 |
alt, sgpt, gpt | U/l | 0 | 3000 |
alk phos, alkaline phosphatase, alkphos | U/l | 1 | 3000 |
creatine phosphokinase, creatinine phosphokinase, creatine kinase, cpk | U/l | 1 | 10000 |
crp, c reactive protein | mg/l | 0 | 600 | mg/dl 10
haemoglobin, hemoglobin, hämoglobin, hb, hgb | g/dl | 1 | 28 | g/l 1/10, mmol/l 1.6114
haematocrit, hematocrit, hämatokrit | % | 3 | 80 |
platelets, platelet, platelet count, thrombozyten | 10^9/l | 1 | 2000 | /µl 1/1000
leukocytes, white blood cells, wbc, leukozyten | 10^9/l | 0.05 | 300 | /µl 1/1000
inr | | 0.3 | 20 |
prothrombin time, protime | s | 3 | 150 |
copper | µg/day | 0 | 1000 |
oldpeak, st depression | mm | -5 | 15 |
pregnancies, npreg, gravida, parity, para, children, kinder | | 0 | 30 |
skin thickness, triceps, skinfold | mm | 0 | 120 |
insulin | µU/ml | 0 | 1000 |
lymph nodes, positive nodes, nodes | | 0 | 150 |
length of stay, liegedauer | days | 0 | 500 |
year, jahr | | 1900 | 2100 |
hour, stunde | | 0 | 24 |
month, monat | | 1 | 12 |
"""


@dataclass(frozen=True)
class Plausible:
    """The plausible range of a common measurement.

    Attributes:
        unit: The unit of the range; None for a number without one.
        low: The lowest plausible value, as decimal text.
        high: The highest plausible value, as decimal text.
        units: Factors that convert other units to `unit`.
        zeros: For a unit with an offset, its value at 0 of `unit`.
    """

    unit: str | None
    low: str
    high: str
    units: Mapping[str, str] = field(default_factory=dict)
    zeros: Mapping[str, str] = field(default_factory=dict)


def plausible(header: str) -> Plausible | None:
    """Return the plausible range of the measurement that a header names, such as "Age"; None if it is unknown."""
    words = f" {heading(header)} "
    names = [name for name in _ranges_by_measurement() if f" {name} " in words]
    return _ranges_by_measurement()[max(names, key=len)] if names else None


def same_measure(one: str, other: str) -> bool:
    """Return whether two headers name the same common measurement, such as "Alter" and "age"."""
    first = _ranges_by_measurement().get(heading(one))
    return first is not None and first is _ranges_by_measurement().get(heading(other))


@cache
def _ranges_by_measurement() -> dict[str, Plausible]:
    """Parse the built-in table of plausible ranges into a mapping from each measurement's names to its range."""
    known: dict[str, Plausible] = {}
    for line in _KNOWN.strip().splitlines():
        names, unit, low, high, others = (part.strip() for part in line.split("|"))
        conversions = [other.split() for other in others.split(",") if other.strip()]
        range_ = Plausible(
            unit or None,
            low,
            high,
            {other: factor for other, factor, *_ in conversions},
            {other: zero[0] for other, _, *zero in conversions if zero},
        )
        known |= {heading(name): range_ for name in names.split(",")}
    return known
