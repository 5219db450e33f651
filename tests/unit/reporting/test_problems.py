"""The limits at which metrics and numbers of examples count as a problem, on records that are written by hand."""

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bench.problems.simulation import Measured, Run, problems_by_round
from bench.problems.tables import EQUAL, TABLES, on_divided_table
from fabric_fl.aggregation.millionths import encode_metrics


def problems_after(*rounds, held_out=200, accuracy=None, examples=None, is_masked=False):
    """Return the problems after rounds in which the members measured these losses."""
    count, more = len(rounds[0]), {} if accuracy is None else {"accuracy": accuracy}
    scores = np.full((count, 2, count), 1000)
    measured = [Measured([encode_metrics({"loss": loss} | more) for loss in losses], scores) for losses in rounds]
    run = Run(examples or [4 * held_out] * count, [held_out] * count, measured)
    return list(problems_by_round(run, is_masked=is_masked))[-1]


def named(problems, kind="misfit"):
    return sorted(int(member[3:5]) for problem in problems if problem.kind == kind for member in problem.members)


@pytest.mark.parametrize("is_masked", [False, True])
@pytest.mark.parametrize(
    ("losses", "held_out", "members"),
    [
        ([1, 1, 2], 200, [3]),  # ln 2 = 0.69, and 2.58 * 1.5 * √(1/200 + 1/400) = 0.34
        ([1, 1, 2], 20, []),  # With a tenth of the records, that limit is 1.06.
        ([1, 1, 3], 20, [3]),
        ([1, 1, 1.9], 20_000, []),  # It is certain, but not far worse.
        ([1, 1.8, 3], 200, []),  # It is not alone.
        ([1, 1, 1, 1.8, 3], 200, []),
        ([1, 1, 1, 3, 3.2], 200, [4, 5]),
        ([1, 1, 3, 3], 200, []),  # Neither half is a minority.
        ([1, 9], 200, []),
        ([-2, -2, 5], 200, []),
        ([0, 0, 0], 200, []),
        ([0, 0, 1], 200, [3]),
        ([1, 1, float("nan")], 200, [3]),
    ],
)
def test_a_minority_is_named_if_its_loss_is_far_higher_and_chance_cannot_explain_it(
    losses, held_out, members, is_masked
):
    assert named(problems_after(losses, held_out=held_out, is_masked=is_masked)) == members


@pytest.mark.parametrize("unit", [1e-9, 1, 1e9])
def test_the_unit_of_a_regressions_loss_does_not_matter(unit):
    assert named(problems_after([unit, unit, 2 * unit])) == [3]
    assert named(problems_after([unit, unit, 2 * unit], held_out=20)) == []


def test_a_classifier_is_named_from_a_smaller_factor_than_a_regression():
    assert named(problems_after([1, 1, 1.3], held_out=2000, accuracy=0.5)) == [3]
    assert named(problems_after([1, 1, 1.29], held_out=2000, accuracy=0.5)) == []


@pytest.mark.parametrize(("loss", "words"), [(0.65, "is worse on"), (0.95, "is worse on"), (0.96, "is far worse on")])
def test_a_model_is_called_far_worse_only_from_twice_the_highest_loss_of_the_others(loss, words):
    (problem,) = problems_after([0.2, 0.48, loss], held_out=2000, accuracy=0.5)
    assert words in str(problem)


def test_one_wrong_record_of_a_nearly_perfect_classifier_names_nobody():
    assert named(problems_after([0.01, 0.01, 0.06], held_out=100, accuracy=0.99)) == []
    assert named(problems_after([1, 1, 1], [0.01, 0.01, 0.06], held_out=100)) == []


def test_among_more_members_chance_explains_a_higher_loss():
    """The limit is 2.97 * 1.5 * √(1/20 + 1/180) = 1.05. With the quantile for three members, it would be 0.91."""
    assert named(problems_after([1] * 9 + [2.8], held_out=20)) == []  # ln 2.8 = 1.03
    assert named(problems_after([1] * 9 + [2.9], held_out=20)) == [10]


ACCURACY = {"accuracy": 0.5}


def after_comparison(advantages, third=(1, 1, 1), held_out=100, more=ACCURACY):
    """Return the problems after a third model with these losses, for which the members measured these advantages."""
    scores = np.full((3, 2, 3), 1000)
    metrics = [[encode_metrics({"loss": loss} | more) for loss in losses] for losses in ((1, 1, 1), (1, 1, 1), third)]
    measured = [Measured(metrics[0], scores), Measured(metrics[1], scores), Measured(metrics[2], scores, advantages)]
    return list(problems_by_round(Run([4 * held_out] * 3, [held_out] * 3, measured), is_masked=False))[-1]


@pytest.mark.parametrize(
    ("advantages", "third", "held_out", "members"),
    [
        ([-2, -2, 8], (1, 1, 1), 100, [3]),
        ([-2, -2, 6], (1, 1, 1), 10_000, []),  # It is certain, but small.
        ([-2, -2, 8], (1, 1, 1), 25, []),
        ([-2, -2, 15], (1, 1, 1), 25, [3]),
        ([20, 22, 24], (1, 1, 1), 100, []),  # It has no lead.
        ([12, 12, 12], (1, 1, 1.29), 10_000, []),  # 10 * 0.3 * ln 1.29 = 0.76
        ([12, 12, 14], (1, 1, 1.29), 100, [3]),  # Its update has spoilt the others' comparisons.
        ([-2, -2, 30], (1.1, 1.1, 1.1), 100, []),  # Some update has harmed the model.
        ([-2, -2, 30], (1, 1, 0.7), 100, []),  # Its records are easier.
        ([None, -2, 30], (1, 1, 1), 100, []),
        ([-2, -2, 30], (1, 1, 3), 100, []),  # Its misfit is reported instead.
    ],
)
def test_the_member_that_differs_most_is_named_if_it_has_a_clear_advantage(advantages, third, held_out, members):
    assert named(after_comparison(advantages, third, held_out), "data-differ") == members


def test_a_regression_needs_a_larger_advantage():
    assert [named(after_comparison([0, 0, own], more={}), "data-differ") for own in (10, 12)] == [[], [3]]


def test_an_advantage_is_shown_as_the_share_of_the_loss_that_it_saves():
    [problem] = after_comparison([0, 0, 69])  # ln 2 = 0.69

    assert "its own update gave a 50% lower loss" in problem.finding


def test_a_member_that_has_corrected_its_data_is_no_longer_named():
    assert problems_after([1, 1, 3], [1, 1, 1]) == ()


def test_a_ruined_model_is_blamed_on_nobodys_records():
    [problem] = problems_after([2, 2, 2], [1, 1, 1], [10, 10, 90])

    assert problem.finding == "The task diverges: the loss of model 3 is 10. Model 2 was the best, with 1."
    assert (problem.members, problem.command) == ((), "fabric-fl task next task task-2 --best")


def test_divergence_does_not_name_the_only_member_with_a_negative_score():
    scores = np.full((3, 3, 2, 3), 1000)
    scores[2, :, :, 2] = -1000
    metrics = [[encode_metrics({"loss": loss})] * 3 for loss in (1, 1.1, 10)]

    *_, [problem] = problems_by_round(Run([80] * 3, [20] * 3, list(map(Measured, metrics, scores))), is_masked=False)

    assert (problem.kind, problem.members) == ("diverges", ())
    assert "Org" not in str(problem)


@pytest.mark.parametrize("is_masked", [False, True])
@pytest.mark.parametrize(
    ("losses", "kinds"),
    [
        ([1.2, 0.7, 1.6], ["worse-than-best"]),
        ([2, 1, 1.3], ["worse-than-best"]),
        ([2, 1, 1.2], []),
        ([2, 0.01, 0.02], []),  # Both models are nearly perfect.
        ([-1, -2, -1], ["worse-than-best"]),
        ([2, 1, 2, 1.1], []),  # It has recovered.
        ([2, 1, 4], ["diverges"]),
        ([0, 0], []),
    ],
)
def test_a_clearly_worse_model_is_a_problem_only_if_it_is_the_last(losses, kinds, is_masked):
    measured = [Measured([encode_metrics({"loss": loss})] * 3, np.full((3, 2, 3), 1000)) for loss in losses]

    *earlier, problems = problems_by_round(Run([800] * 3, [200] * 3, measured), is_masked=is_masked)

    assert not any(earlier)
    assert [problem.kind for problem in problems] == kinds
    assert all("`me.best('task')`" in str(problem) for problem in problems if problem.kind != "diverges")


@pytest.mark.parametrize(
    ("others", "own_score", "expected"),
    [((100, 101), -30, [3]), ((100, 500), -30, []), ((100, 500), 600, [3]), ((100, 120), -900, [3])],
    ids=["the others are alike", "the others differ as much", "its records differ", "the harm is great"],
)
def test_one_round_calls_a_member_harmful_only_if_chance_does_not_explain_it(others, own_score, expected):
    scores = np.broadcast_to(1000 * np.array([*others, min(own_score, -30)]), (3, 2, 3)).copy()
    scores[2, :, 2] = 1000 * own_score
    run = Run([800] * 3, [200] * 3, [Measured([encode_metrics({"loss": 1})] * 3, scores)])

    (problems,) = problems_by_round(run, is_masked=False)

    assert named(problems, "harmful") == expected


def test_two_harmful_members_do_not_hide_each_other():
    scores = np.broadcast_to(1000 * np.array([50, 51, 52, -50, -51]), (5, 2, 5))
    run = Run([800] * 5, [200] * 5, [Measured([encode_metrics({"loss": 1})] * 5, scores)])

    (problems,) = problems_by_round(run, is_masked=False)

    assert named(problems, "harmful") == [4, 5]


@pytest.mark.parametrize(("score", "expected"), [(900, [3]), (1100, [])])
def test_the_data_of_a_member_whose_update_is_best_for_all_do_not_differ(score, expected):
    rounds = [Measured([encode_metrics({"loss": 1})] * 3, np.broadcast_to([1000, 1000, score], (3, 2, 3)))] * 3
    rounds[2] = rounds[2]._replace(advantages=[0, 0, 50])

    *_, problems = problems_by_round(Run([800] * 3, [200] * 3, rounds), is_masked=False)

    assert named(problems, "data-differ") == expected


@pytest.mark.parametrize(
    ("harmful", "rounds", "loss", "is_suggested"),
    [(2, 2, 1, False), (3, 3, 1, True), (3, 5, 1, True), (3, 6, 1, False), (1, 1, 3, True)],
)
def test_harm_suggests_an_exclusion_if_it_lasts_or_the_members_loss_confirms_it(harmful, rounds, loss, is_suggested):
    scores = np.full((rounds, 3, 2, 3), 1000)
    scores[:harmful, :, :, 2] = -50_000
    metrics = [encode_metrics({"loss": each}) for each in (1, 1, loss)]

    *_, problems = problems_by_round(
        Run([800] * 3, [200] * 3, [Measured(metrics, each) for each in scores]), is_masked=False
    )

    assert named(problems, "harmful") == [3]
    assert [each.kind for each in problems if each.command.endswith("--without Org03MSP")] == ["harmful"] * is_suggested


def test_harm_is_a_new_problem_for_a_job_once_it_suggests_an_exclusion():
    scores = np.full((3, 2, 3), 1000)
    scores[:, :, 2] = -50_000
    run = Run([800] * 3, [200] * 3, [Measured([encode_metrics({"loss": 1})] * 3, scores)] * 4)

    [first], [second], [third], [fourth] = problems_by_round(run, is_masked=False)

    assert (second.command, third.command) == ("", "fabric-fl task next task task-2 --best --without Org03MSP")
    assert first.key == second.key != third.key == fourth.key


def test_a_high_loss_suggests_no_exclusion():
    [problem] = problems_after([1, 1, 3])

    assert (problem.kind, problem.command) == ("misfit", "")
    assert problem.advice.endswith("can check the data and, while the task runs, restart the job with a correction.")


def test_a_task_without_any_usable_model_offers_no_way_back():
    [problem] = problems_after([float("inf")] * 3)

    assert problem.finding.endswith("No earlier model was usable.")
    assert problem.command == ""


@pytest.mark.parametrize(("examples", "members"), [([50, 100, 1000], []), ([50, 100, 1001], [3]), ([1, 900, 900], [])])
def test_a_member_is_named_from_over_ten_times_the_median_number_of_examples(examples, members):
    assert named(problems_after([1, 1, 1], examples=examples), "many-examples") == members


def test_the_problem_of_a_very_large_member_says_what_it_counts_as():
    [problem] = problems_after([1, 1, 1], examples=[100, 100, 5000])

    assert problem.finding.endswith(
        "60% of the weight in the model. It counts as 300 examples, because of the limit `heaviest`."
    )


_ANY = st.integers(-(2**53) + 1, 2**53 - 1) | st.integers(-2, 2)


@settings(max_examples=150, deadline=None)
@given(st.dictionaries(st.sampled_from(["loss", "loss.digits", "accuracy"]), _ANY), _ANY, _ANY, st.integers(1, 3))
def test_no_figures_that_validators_publish_can_stop_the_others_jobs(metrics, count, score, liars):
    scores = np.full((3, 2, 3), 1000)
    scores[:liars] = score
    measured = Measured([metrics] * liars + [{"loss": 500_000}] * (3 - liars), scores)

    for problems in problems_by_round(Run([80] * 3, [count, 20, 20], [measured] * 2), is_masked=False):
        assert all(str(problem) for problem in problems)


def test_the_benchmark_finds_recoded_labels_in_a_real_table_and_names_no_honest_member():
    [table] = [table for table in TABLES if table.name == "HI"]
    trials = on_divided_table(table, members=3, size=500, tasks=2)

    assert [trial.has_notice for trial in trials if trial.case == "labels recoded"] == [True] * 4
    assert [trial.has_notice for trial in trials if trial.case == EQUAL] == [False] * 4
