"""The differencing guard: two analyses differ in at least ten of an organisation's patients, or in none."""

from collections import Counter
from dataclasses import replace
from itertools import chain, combinations

import numpy as np
import pandas as pd
import pytest
from logged import warning_texts
from ownstudies import Organisation
from soaking import times
from specifications import specification

from fabric_fl.data.subject_ids import fingerprint
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.rules import OwnRules
from fabric_fl.learning import DataError

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 120}
- {name: weight, kind: number, low: 0, high: 200}
- {name: income, kind: number, low: 0, high: 100000}
- {name: smoker, kind: yes-no}
- {name: ill, kind: yes-no}
target: ill
"""
NAMED = SCHEMA + "group: {name: patient}\n"
COLUMNS = ["age", "weight"]


@pytest.fixture(params=[SCHEMA, NAMED], ids=["without names", "with names"])
def hospital(request, tmp_path):
    return Organisation(tmp_path, request.param)


def people(count, seed=1):
    rng = np.random.default_rng(seed)
    return pd.DataFrame(
        {
            "patient": [f"P{number}" for number in range(count)],
            "age": rng.integers(30, 90, count),
            "weight": rng.integers(50, 110, count),
            "income": rng.integers(1000, 9000, count),
            "smoker": rng.integers(0, 2, count),
            "ill": rng.integers(0, 2, count),
        }
    )


def told(caplog):
    messages = [message for message in warning_texts(caplog) if "are analysed" in message or "correct" in message]
    caplog.clear()
    return messages


def test_new_patients_are_excluded_until_there_are_ten(hospital, caplog):
    table = people(160)
    assert len(hospital.send(table[:150], hospital.task("heart"))) == 150
    assert told(caplog) == []
    assert set(hospital.send(table[:152], hospital.task("heart-2"))) == set(range(150))
    assert told(caplog) == [
        "150 of your 152 people are analysed. Excluded: 2 so that two analyses do not reveal single people. 2 new "
        "individuals wait until there are ten, to protect them."
    ]
    assert len(hospital.send(table, hospital.task("heart-3"))) == 160


def test_one_missing_value_in_a_later_analysis_excludes_ten_patients(hospital, caplog):
    table = people(150)
    table["income"] = table["income"].astype(float)
    table.loc[7, "income"] = np.nan
    first = hospital.send(table, hospital.task("risk", "logistic", columns=["age", "smoker"]))
    second = hospital.send(table, hospital.task("risk-income", "logistic", columns=["age", "smoker", "income"]))
    assert len(first) == 150
    assert len(second) == 140
    assert 7 not in second
    assert told(caplog) == [
        "140 of your 150 people are analysed. Excluded: 1 because income was missing; 9 so that two analyses do not "
        "reveal single people. 1 individual of risk is not in this analysis: 9 others are excluded, so that both "
        "analyses differ in ten individuals."
    ]


def test_one_corrected_value_excludes_ten_patients(hospital, caplog):
    table = people(60)
    hospital.send(table, hospital.task("first"))
    table.loc[5, "age"] += 1
    assert len(hospital.send(table, hospital.task("second"))) == 50
    assert told(caplog) == [
        "50 of your 60 people are analysed. Excluded: 10 so that two analyses do not reveal single people. 1 value "
        "was corrected since first: 10 others are excluded, so that both analyses differ in ten individuals. "
        "`--corrections wait` uses the earlier values instead."
    ]


def test_corrected_values_wait_until_ten_patients_have_new_ones(hospital, caplog):
    table = people(60)
    hospital.send(table, hospital.task("first"))
    table.loc[5, "age"] += 1
    assert len(hospital.send(table, hospital.task("second"), corrections="wait")) == 60
    assert told(caplog) == [
        "1 corrected value waits until ten people have new ones in a column. The earlier one counts meanwhile."
    ]
    table.loc[10:20, "age"] += 1
    assert len(hospital.send(table, hospital.task("third"), corrections="wait")) == 60
    assert told(caplog) == []


def test_corrected_value_in_an_unused_column_excludes_nobody(hospital):
    table = people(60)
    hospital.send(table, hospital.task("first", columns=["age"]))
    table.loc[5, "weight"] += 1
    assert len(hospital.send(table, hospital.task("second", columns=["weight"]))) == 60


def test_excluded_patients_are_drawn_again_for_each_analysis(hospital):
    table = people(150)
    hospital.send(table, hospital.task("first"))
    drawn = []
    for number in range(3):
        table.loc[5, "age"] += 1
        drawn.append(frozenset(range(150)) - {*hospital.send(table, hospital.task(f"next-{number}"))})
    assert len(set(drawn)) == 3


def test_table_is_rejected_if_too_many_patients_would_be_excluded(hospital):
    table = people(15)
    hospital.send(table, hospital.task("first"))
    with pytest.raises(DataError, match="differ in fewer than ten people") as refused:
        hospital.send(table[1:], hospital.task("second"))
    assert refused.value.code == "FL-DATA-EARLIER"
    assert len(hospital.send(table, hospital.task("second"))) == 15  # with the earlier table it does


def test_restarted_analysis_continues_with_the_same_patients(hospital, caplog):
    table = people(152)
    hospital.send(table[:150], hospital.task("first"))
    second = hospital.send(table, hospital.task("second"))
    assert list(hospital.send(table, hospital.task("second"))) == list(second)
    mixed = hospital.send(table.sample(frac=1, random_state=1), hospital.task("second"))
    assert len(mixed) == 150
    caplog.clear()
    table.loc[3, "age"] += 1  # the table of then serves
    assert len(hospital.send(table, hospital.task("second"))) == 150
    assert "Your table has changed since this analysis began." in caplog.text


def test_without_copies_a_changed_table_is_refused_while_a_study_runs(tmp_path):
    hospital = Organisation(tmp_path, NAMED, OwnRules(copies=False))
    table = people(50)
    hospital.send(table, hospital.task("first"))
    assert list(tmp_path.rglob("*.table")) == []
    with pytest.raises(DataError, match="not the records with which this organisation began"):
        hospital.send(table[1:], hospital.task("first"))


def test_table_copies_of_ended_analyses_are_deleted_except_the_latest(hospital, tmp_path):
    for name in ("one", "two", "three", "four"):
        hospital.send(people(50), hospital.task(name))
    DifferencingGuard(tmp_path).forget_copies(lambda task: task == "two")
    assert [file.name[:8] for file in sorted(tmp_path.rglob("*.table"))] == ["00000002", "00000004"]
    DifferencingGuard(tmp_path).forget_all_copies()  # as who leaves for good does
    assert list(tmp_path.rglob("*.table")) == []


def test_erased_patient_is_deleted_and_still_counts_in_the_difference(tmp_path):
    hospital = Organisation(tmp_path, NAMED)
    table = people(60)
    hospital.send(table, hospital.task("heart"))
    studies = DifferencingGuard(tmp_path)
    assert studies.forget_patient(fingerprint("P99"), lambda _: False) == ()
    with pytest.raises(DataError, match="heart is running with records of this person"):
        studies.forget_patient(fingerprint("P7"), lambda _: True)
    assert studies.forget_patient(fingerprint("P7"), lambda _: False) == ("heart",)
    assert studies.forget_patient(fingerprint("P7"), lambda _: False) == ()
    assert fingerprint("P7") not in studies.copy().groups
    assert len(studies.copy()) == 59
    # the difference of both studies has him, and nine others with him
    assert len(hospital.send(table.drop(index=7), hospital.task("heart-2"))) == 50


def test_data_forget_deletes_a_copy_that_it_cannot_search_and_says_so(call, tmp_path):
    hospital = Organisation(tmp_path / "org1" / "private", SCHEMA)
    hospital.send(people(60), hospital.task("heart"))
    assert DifferencingGuard(hospital.private).copy().groups is None

    for _ in range(2):
        assert call("data", "forget", "P7").stdout.startswith("The records of heart cannot be searched")
        assert not any(hospital.private.rglob("*.table"))


def test_a_patient_whom_the_analysis_has_excluded_is_erased_from_its_copy(tmp_path):
    hospital = Organisation(tmp_path, NAMED)
    hospital.send(people(60), hospital.task("heart"))
    studies = DifferencingGuard(tmp_path)
    table, earlier = studies.copy(), next(studies.others())
    studies.add(
        "fewer", replace(earlier, task="fewer", read=earlier.read.take(table.groups != fingerprint("P7"))), table
    )

    assert studies.forget_patient(fingerprint("P7"), lambda _: False) == ("fewer", "heart")
    assert fingerprint("P7") not in studies.copy("fewer").groups


def test_data_forget_erases_a_patient_only_when_the_analysis_has_ended(call, clients, tmp_path):
    hospital, ledger = Organisation(tmp_path / "org1" / "private", NAMED), clients["Org1MSP"]
    ledger.create_task(specification(id="heart", start="joined"))
    hospital.send(people(60), hospital.task("heart"))

    assert call("data", "forget", "P7").stderr.startswith("error FL-DATA-RUNNING: heart is running")
    assert len(DifferencingGuard(hospital.private).copy()) == 60

    ledger.cancel_task("heart")
    ledger.abort("heart", 1)
    assert call("data", "forget", "P7").stdout.startswith("The person is deleted from what is kept of heart. Your")
    assert len(DifferencingGuard(hospital.private).copy()) == 59


def test_nothing_is_stored_before_the_first_sum(hospital, tmp_path):
    hospital.trainer(people(50))._records(hospital.task("first"))
    assert list(tmp_path.rglob("*.npz")) == []


def test_guard_considers_an_analysis_that_began_after_the_table_was_read(hospital):
    table = people(151)
    slow, task = hospital.trainer(table), hospital.task("slow")
    assert len(slow._records(task)[1]) == 151
    hospital.send(table[:150], hospital.task("quick"))
    slow._begin(task)
    assert len(slow._records(task)[1]) == 150


def fewest(studies, least):
    """Return the size of the smallest group that two studies reveal, by trying all pairs and all sets of columns."""
    best = least
    for one, other in combinations(studies, 2):
        for used in chain.from_iterable(combinations(range(2), count) for count in range(3)):
            first, second = ({n: tuple(v[k] for k in used) for n, v in study.items()} for study in (one, other))
            apart = [n for n in first.keys() | second.keys() if first.get(n) != second.get(n)]
            if apart and Counter(first.values()) != Counter(second.values()):
                best = min(best, len(apart))
    return best


def history(organisation, seed, studies, least, *, guarded=True):
    """Live through some studies of a file that changes; return what took part in each."""
    rng, done = np.random.default_rng(seed), []
    file = {n: [*map(int, rng.integers(1, 99, 2))] for n in range(int(rng.integers(3 * least, 9 * least)))}
    count = len(file)
    for study in range(studies):
        for _ in range(int(rng.choice([0, 1, 2, least, 2 * least]))):
            file[count], count = [*map(int, rng.integers(1, 99, 2))], count + 1
        share = rng.choice([0, 0, 0.03], 2)
        for number in list(file):
            if rng.random() < share[0]:
                del file[number]
            elif rng.random() < share[1]:
                file[number][int(rng.integers(2))] += 1
        numbers = list(file)
        table = pd.DataFrame([{"patient": f"P{n}", "age": file[n][0], "weight": file[n][1]} for n in numbers])
        taken = range(len(numbers))
        if guarded:
            try:
                taken = organisation.send(table, organisation.task(f"study-{study}", columns=COLUMNS))
            except DataError as refused:
                if refused.code == "FL-DATA-EARLIER":
                    continue
                raise
        done.append({numbers[place]: tuple(file[numbers[place]]) for place in taken})
    return done


HISTORY = """
columns:
- {name: age, kind: number, low: 0, high: 120}
- {name: weight, kind: number, low: 0, high: 120}
target: age
least: 4
"""


@pytest.mark.soak
@pytest.mark.parametrize("names", ["", "group: {name: patient}\n"], ids=["without names", "with names"])
def test_no_two_analyses_of_random_histories_differ_in_fewer_than_least_patients(tmp_path, names, record_property):
    histories = times(8, 400)
    record_property("count", histories)
    told, free = [], []
    for seed in range(histories):
        organisation = Organisation(tmp_path / str(seed), HISTORY + names)
        told.append(fewest(history(organisation, seed, 4, 4), 4))
        free.append(fewest(history(organisation, seed, 4, 4, guarded=False), 4))
    assert min(told) == 4
    assert min(free) == 1  # the histories would show somebody
