"""What sums and differences of the trees' histograms reveal about an organisation's records, by a slow search."""

from copy import copy
from itertools import chain, permutations

import numpy as np
import pandas as pd
import pytest
from ownstudies import Organisation
from studies import committed, counted, schema, tables_of

from fabric_fl.analyses.boosting.microaggregation import groups_of
from fabric_fl.analyses.boosting.trees import Trees
from fabric_fl.analyses.jobs.model_kind import describe_study, requested_study
from fabric_fl.analyses.jobs.trainer import SumsTrainer
from fabric_fl.analyses.registry import analysis_of, read_study
from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.learning import NumpyTrainer
from fabric_fl.learning.models.description import ModelRequest

LEAST = 4
SCHEMA = f"""
columns:
- {{name: age, kind: number, low: 0, high: 99}}
- {{name: weight, kind: number, low: 0, high: 99}}
- {{name: smoker, kind: yes-no}}
- {{name: ill, kind: yes-no}}
target: ill
least: {LEAST}
"""
OF_PATIENTS = SCHEMA + "group: {name: patient}\n"


def people(seed, count=40):
    rng = np.random.default_rng(seed)
    age, weight = rng.integers(1, 99, count).astype(float), rng.integers(1, 99, count).astype(float)
    weight[rng.random(count) < 0.1] = np.nan
    ill = rng.random(count) < (0.2 + 0.6 * (age > 50))
    return pd.DataFrame({"age": age, "weight": weight, "smoker": rng.integers(0, 2, count), "ill": ill.astype(int)})


def sides(study, code, records, binned):
    """Return who goes left and who right: a side with too few goes with the other."""
    feature, last = divmod(code - 1, study.bins)
    right = {record for record in records if code and binned[feature][record] > last}
    left = set(records) - right
    if len(left) < LEAST:
        return set(), set(records)
    return (set(records), set()) if len(right) < LEAST else (left, right)


def told_groups(study, grown):
    """Return the records that each cell of the next histograms sums, `{(node, feature, bin): records}`."""
    binned, told = study._own.binned.tolist(), {}
    tree, level = divmod(grown.levels, study.depth)
    nodes = [set(range(len(binned[0])))]
    for depth in range(level):
        codes = grown.splits[tree, (1 << depth) - 1 :]
        nodes = [side for place, node in enumerate(nodes) for side in sides(study, int(codes[place]), node, binned)]
    for place, node in enumerate(nodes):
        for feature, bins in enumerate(binned):
            group, at = set(), 0
            for number in range(study.bins):
                group |= {record for record in node if bins[record] == number}
                if len(group) >= LEAST:
                    count, total = len(group), sum(bins[record] for record in group)
                    at = (2 * total + count) // (2 * count)
                    told[place, feature, at] = told.get((place, feature, at), set()) | group
                    group = set()
            if group:
                told[place, feature, at] = told.get((place, feature, at), set()) | group
    return told


def all_told(seed, **options):
    """Grow trees with three organisations; return every group whose sum the first one released, in all rounds."""
    tables = tables_of([people(10 * seed + site) for site in range(3)], schema(SCHEMA))
    study = Trees("trees", {"organisations": 3, "trees": 4, "bins": 8, **options}, counted(tables))
    studies, model, groups = [copy(study) for _ in tables], None, []
    for number in range(study.rounds):
        grown = study.grown(model)
        sent = studies[0].totals(tables[0], model)[study._grown_count :].reshape(study._histogram_shape)
        told = told_groups(studies[0], grown)
        counts = np.zeros(study._histogram_shape[:3], int)
        for place, records in told.items():
            counts[place] = len(records)
        assert np.array_equal(counts, sent[..., 2])  # the slow search knows who was added up
        groups += told.values()
        model = committed(studies, tables, model, number)
    return groups


def smallest_difference(groups):
    """Return the fewest records by which a released group differs from a released subset of it."""
    known = {frozenset(group) for group in groups}
    return min((len(one - other) for one, other in permutations(known, 2) if one > other), default=LEAST)


def smallest_part(groups):
    """Return the size of the smallest set of records that no combination of released sums can split."""
    parts = {}
    for record in set().union(*groups):
        parts.setdefault(tuple(record in group for group in groups), []).append(record)
    return min(map(len, parts.values()))


def test_strict_trees_reveal_no_small_group_in_any_combination_of_sums():
    strict = [all_told(seed, strict=True) for seed in range(4)]
    assert min(map(smallest_part, strict)) >= LEAST
    assert min(map(smallest_difference, strict)) >= LEAST


def test_histograms_of_non_strict_trees_can_differ_in_one_record():
    usual = [all_told(seed) for seed in range(4)]
    assert min(len(group) for groups in usual for group in groups) >= LEAST  # each sum alone does not
    assert min(map(smallest_difference, usual)) == 1


@pytest.mark.parametrize("count", [0, 3, 4, 7, 8, 41])
def test_microaggregation_groups_partition_the_records_with_a_minimum_size(count):
    groups = [group.tolist() for group in groups_of(np.random.default_rng(1).random((count, 2)), LEAST)]
    assert sorted(chain.from_iterable(groups)) == list(range(count))
    assert all(LEAST <= len(group) < 2 * LEAST for group in groups) or count < LEAST


def visits(patients, each):
    """Return a table in which each patient has `each` nearly equal records."""
    frame = people(1, patients).assign(patient=[f"P{number}" for number in range(patients)])
    frame = frame.loc[frame.index.repeat(each)].reset_index(drop=True)
    return frame.assign(weight=frame["age"] + frame.index % each / 10)


def patients_in_groups(frame, **options):
    """Return the number of patients in each set of records that the histograms of new trees cannot tell apart."""
    (table,) = tables_of([frame], schema(OF_PATIENTS))
    study = requested_study("trees", {"trees": 1, "bins": 32, **options}, counted([table]), 3)
    study = read_study("trees", study.architecture, study.terms).at_home(table, keyed_uniform(b"key"))
    study.totals(study.usable(table))
    alike = pd.DataFrame(study._own.binned.T).assign(outcome=study._own.answers)
    return frame["patient"].groupby([alike[column] for column in alike]).nunique().tolist()


def test_strict_trees_reveal_no_small_group_of_patients_with_many_records():
    sizes = patients_in_groups(visits(30, 2 * LEAST))
    assert len(sizes) >= 4
    assert min(sizes) >= LEAST


def test_strict_trees_of_earlier_versions_still_group_records():
    assert min(patients_in_groups(visits(30, 2 * LEAST), v=1)) == 1


@pytest.mark.parametrize(("patients", "records"), [(LEAST - 1, 0), (LEAST, 20 * LEAST)])
def test_strict_trees_need_enough_patients(patients, records, tmp_path):
    hospital = Organisation(tmp_path, OF_PATIENTS)
    assert len(hospital.send(visits(patients, 20), hospital.task("visits", "trees", strict=True, trees=1))) == records


def test_strict_trees_are_tested_on_few_held_out_patients(tmp_path):
    task = Organisation(tmp_path, OF_PATIENTS).task("visits", "trees", strict=True, trees=1)
    own = NumpyTrainer(visits(12, 8), holdout=0.2, reading=ReadingOptions(decimal="."))
    held_out = SumsTrainer(own, tmp_path)._selected_records(task).held_out
    assert 0 < len(np.unique(held_out.by_group())) < LEAST


def test_trees_name_version_2_only_if_it_has_an_effect():
    for text, strict, named in ((OF_PATIENTS, True, True), (OF_PATIENTS, False, False), (SCHEMA, True, False)):
        study = requested_study("trees", {"strict": strict, "v": 2}, DataSpec(schema(text)), 3)
        assert ("v" in study.fields) == named


@pytest.mark.parametrize(
    ("text", "version", "warns"), [(OF_PATIENTS, 1, True), (OF_PATIENTS, 2, False), (SCHEMA, 1, False)]
)
def test_strict_trees_warn_if_a_group_can_be_one_patient(text, version, warns, tmp_path):
    hospital = Organisation(tmp_path, text)
    task = hospital.task("visits", "trees", strict=True, trees=1, v=version)
    notices = hospital.trainer(visits(12, 8))._selected_records(task).notices
    assert any("can be one person's" in sentence for sentence in notices) == warns


@pytest.mark.parametrize(("version", "size"), [(1, "4"), (2, "4 individuals")])
def test_the_methods_say_if_the_groups_count_patients(version, size):
    analysis = analysis_of("trees", {"strict": True, "v": version}, DataSpec(schema(OF_PATIENTS)))
    assert f"fixed groups of at least {size} in all histograms" in " ".join(analysis.methods(None))


def test_only_non_strict_trees_warn_that_single_records_can_be_revealed(tmp_path):
    hospital, told = Organisation(tmp_path, SCHEMA), {}
    for strict in (False, True):
        task = hospital.task(f"strict-{strict}", "trees", strict=strict, trees=2)
        part = hospital.trainer(people(1))._selected_records(task)
        told[strict] = any("The difference of two sums of these trees" in sentence for sentence in part.notices)
        (reveals,) = analysis_of(task.kind, task.architecture, DataSpec.from_text(task.data)).reveals()
        assert ("can reveal single ones" in reveals) == (not strict)
    assert told == {False: True, True: False}


def test_new_trees_are_strict_by_default():
    terms = counted(tables_of([people(1)], schema(SCHEMA)))
    for fields, strict in (({}, True), ({"strict": False}, False)):
        request = ModelRequest("trees", fields, terms, trainers=3)
        assert ('"strict":true' in describe_study(request).architecture) == strict


def test_strict_is_omitted_from_the_architecture_unless_it_is_set():
    terms = counted(tables_of([people(1)], schema(SCHEMA)))
    assert "strict" not in Trees("trees", {"organisations": 3}, terms).architecture
    assert '"strict":true' in Trees("trees", {"organisations": 3, "strict": True}, terms).architecture
