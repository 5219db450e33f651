"""A whole question: the initial counts, a Cox regression, and then its survival curves."""

import random

import numpy as np

STAGES = ("t-data", "t-data-2", "t", "t-curves")
MODEL = {"kind": "cox", "time": "days"}
PLAN = {"question": "Does therapy help", "population": "Heart", "about": "therapy"}
PLAN["curves"] = {"time": "days", "by": "therapy"}
SCHEMA = {
    "columns": [
        {"name": "age", "kind": "number", "unit": "years", "low": 18, "high": 100},
        {"name": "therapy", "kind": "yes-no"},
        {"name": "days", "kind": "number", "unit": "days", "low": 0, "high": 2000},
        {"name": "died", "kind": "yes-no"},
    ],
    "target": "died",
}
_PEOPLE = 120


def people(number):
    """Return one member's rows of age, therapy, days and death. No two people have the same days."""
    draw, rows = random.Random(number), []
    for _ in range(_PEOPLE):
        age, therapy = draw.randint(40, 85), draw.random() < 0.5
        death, end = draw.expovariate(0.002 * (0.6 if therapy else 1) * 1.03 ** (age - 60)), draw.uniform(300, 1500)
        rows.append((age, therapy, round(1 + min(death, end), 4), death < end))
    return rows


def write_table(path, number):
    word = ("no", "yes")
    lines = (f"{age},{word[therapy]},{days},{word[died]}\n" for age, therapy, days, died in people(number))
    path.write_text("age,therapy,days,died\n" + "".join(lines))
    return path


def pooled_hazard_ratio(members):
    """Return the hazard ratio of the therapy by Newton's method, with a baseline hazard for each member."""
    tables = [np.array(people(number), float) for number in range(members)]
    beta = np.zeros(2)
    for _ in range(20):
        slope, curvature = np.zeros(2), np.zeros((2, 2))
        for table in tables:
            x, days = table[:, :2] - [60, 0], table[:, 2]
            for person in np.flatnonzero(table[:, 3]):
                at_risk = x[days >= days[person]]
                weights = np.exp(at_risk @ beta)
                slope += x[person] - np.average(at_risk, 0, weights)
                curvature += np.cov(at_risk.T, aweights=weights, bias=True) if len(at_risk) > 1 else 0
        beta += np.linalg.solve(curvature, slope)
    return float(np.exp(beta[1]))
