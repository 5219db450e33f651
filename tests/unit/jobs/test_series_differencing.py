"""No sum or difference of a series' analyses reveals fewer than `least` people or three organisations.

Hospitals live through random quarters with the program's own rules: at home who takes part and which number a table
has, on the ledger whether a study opens. Then a slow search looks at all ways to add and subtract what was opened.
"""

from contextlib import suppress

import numpy as np
import pytest
from living import fewest
from ownstudies import Organisation
from soaking import times
from specifications import specification

from fabric_fl.learning import DataError
from fabric_fl.ledger.memory import MemoryLedger
from fl_chaincode.canonical import H
from fl_chaincode.records import Masking

LEAST = 4
FOUNDERS, HOSPITALS = ("A", "B", "C"), ("A", "B", "C", "D")
SCHEMA = f"""
columns:
- {{name: age, kind: number, low: 0, high: 200}}
- {{name: weight, kind: number, low: 0, high: 200}}
target: age
group: {{name: patient}}
least: {LEAST}
"""


def test_the_search_finds_a_single_new_patient_and_a_single_hospital():
    first = {(organisation, number): 1 for organisation in "ABC" for number in range(5)}
    assert fewest([first]) == (15, 3)
    assert fewest([first, first | {("A", 9): 1}]) == (1, 1)
    assert fewest([first, first | {("A", 2): 7, ("B", 2): 7}]) == (2, 2)
    one, other = first | {("A", 8): 1}, first | {("A", 9): 1}
    assert fewest([first, one, other, one | other | {("B", 7): 1}]) == (1, 1)  # only all four show B's patient


class Series:
    """Hospitals that repeat a study whenever they may."""

    def __init__(self, folder, seed, *, guarded=True):
        self.rng, self.guarded, self.done = np.random.default_rng(seed), guarded, []
        chain = MemoryLedger(HOSPITALS)
        self.ledgers = {name: chain.client(name) for name in HOSPITALS}
        self.ledgers["A"].init_consortium()
        self.homes = {name: Organisation(folder / name, SCHEMA) for name in HOSPITALS}
        self.files = {name: {} for name in HOSPITALS}
        for name in HOSPITALS:
            self.ledgers[name].register(name)
            self.admit(name, int(self.rng.integers(3 * LEAST, 6 * LEAST)))

    def admit(self, name, count):
        file = self.files[name]
        for number in range(len(file), len(file) + count):
            file[number] = [*map(int, self.rng.integers(1, 99, 2))]

    def a_quarter_goes_by(self):
        for name, file in self.files.items():
            self.admit(name, int(self.rng.choice([0, 1, LEAST, LEAST, 2 * LEAST])))
            changed = self.rng.choice([0, 0, 0.05, 0.6])
            for values in file.values():
                if self.rng.random() < changed:
                    values[int(self.rng.integers(2))] += 1

    def study(self, name, trainers):
        """Repeat the study with these hospitals; return whether it opened."""
        count, first = len(trainers), "quarter-0"
        changes = {"trainers": [*trainers], "k": count, "min_updates": count, "scoring": {"rule": "none"}}
        changes |= {"masking": {"groups": 1}, "max_examples": 1, "validators": [*FOUNDERS]}
        changes |= {"series": first} if name != first and self.guarded else {}
        self.ledgers["A"].create_task(specification(id=name, **changes))
        tables = {who: self.homes[who].frame(self.of(who)) for who in trainers}
        task = self.homes["A"].task(name, columns=["age", "weight"])
        for who in trainers:
            joined = {record.task: record.number for record in self.ledgers[who].records(Masking, {"participant": who})}
            number = self.homes[who].trainer(tables[who]).table_number(task, joined)
            self.ledgers[who].join_masked(name, H(who, name)[:62] + "00", 1, number)
        if self.ledgers["A"].status(name).round.status == "waiting":
            return False
        part = {}
        for who in trainers:
            rows, file = self.homes[who].send(tables[who], task), [*self.files[who].items()]
            part |= {(who, file[row][0]): tuple(file[row][1]) for row in rows}
        self.done.append(part)
        return True

    def of(self, who):
        return {number: {"age": age, "weight": weight} for number, (age, weight) in self.files[who].items()}

    def told(self):
        """Return the least that sums of one column tell."""
        columns = ([{who: values[place] for who, values in part.items()} for part in self.done] for place in range(2))
        return tuple(map(min, zip(*map(fewest, columns), strict=True)))


def lived(folder, seed, *, guarded=True):
    series = Series(folder / f"{seed}-{guarded}", seed, guarded=guarded)
    series.study("quarter-0", FOUNDERS)
    for quarter in range(1, 8):
        series.a_quarter_goes_by()
        trainers = HOSPITALS if series.rng.random() < 0.6 else FOUNDERS
        if len(series.done) < 4:
            with suppress(DataError):  # too many would be left out of a table
                series.study(f"quarter-{quarter}", trainers)
    return series


@pytest.mark.soak
def test_no_difference_of_analyses_reveals_few_people_or_two_hospitals(tmp_path, record_property):
    histories = times(6, 300)
    record_property("count", histories)
    series = [lived(tmp_path, seed) for seed in range(histories)]
    assert sum(len(each.done) for each in series) > 2 * histories  # most are repeated more than once
    people, organisations = map(min, zip(*(each.told() for each in series if len(each.done) > 1), strict=True))
    assert people >= 3 * LEAST
    assert organisations >= 3
    free = [lived(tmp_path, seed, guarded=False).told() for seed in range(times(3, 30))]
    assert min(organisations for _, organisations in free) < 3  # the histories would show a single hospital
