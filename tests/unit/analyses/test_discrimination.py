"""Discrimination and calibration of a model: concordance, predicted and observed rates, and their rounded form."""

import numpy as np
import pytest
from studies import lifelines

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.stats.discrimination import harrell_c, roc_auc, validate_scores


def slowly(scores, yes, time):
    """Each comparable pair by itself: who had the answer, with each who was watched for longer without it."""
    right = pairs = 0.0
    for case in np.flatnonzero(yes):
        for other in range(len(yes)):
            if time[other] > time[case] or (time[other] == time[case] and not yes[other]):
                pairs += 1
                right += (scores[case] > scores[other]) + 0.5 * (scores[case] == scores[other])
    return right / pairs


def test_concordance_matches_a_count_by_hand_with_ties_as_half():
    scores, yes = np.array([0.9, 0.4, 0.4, 0.1]), np.array([True, True, False, False])
    assert roc_auc(scores, yes) == 3.5 / 4  # the equal pair counts half


@pytest.mark.parametrize("seed", range(4))
def test_survival_concordance_matches_a_slow_count_and_lifelines(seed):
    numbers = np.random.default_rng(seed)
    time, yes, scores = numbers.integers(1, 12, 80) * 1.0, numbers.random(80) < 0.5, numbers.integers(0, 9, 80) * 1.0
    told = harrell_c(scores, yes, time)
    assert told == pytest.approx(slowly(scores, yes, time), rel=1e-12)
    assert told == pytest.approx(lifelines.utils.concordance_index(time, -scores, yes), rel=1e-12)
    assert roc_auc(scores, yes) == pytest.approx(slowly(scores, yes, np.where(yes, 1, 2)), rel=1e-12)


def test_validation_result_has_a_sentence_and_rounded_values_to_sign():
    yes = np.arange(104) < 28
    made = validate_scores(np.where(yes, 0.5, 0.25), yes)
    assert (
        made.sentence == "Of 100 pairs of your records the model ranks 100 correctly. It said 32 of 100, and 27 had it."
    )
    assert made.signed == {"records": 100, "cases": 28, "pairs": 100, "said": 30, "seen": 25}


def test_survival_validation_has_no_predicted_or_observed_rate():
    yes = np.arange(40) % 2 == 0
    made = validate_scores(np.arange(40.0), yes, 40 - np.arange(40.0))
    assert made.sentence == "Of 100 pairs of your records the model ranks 100 correctly."
    assert made.signed == {"records": 40, "cases": 20, "pairs": 100, "said": None, "seen": None}


@pytest.mark.parametrize(("cases", "said"), [(9, "9 of 30 records"), (21, "9 of 30 records")])
def test_validation_rejects_fewer_than_ten_records_of_either_outcome(cases, said):
    with pytest.raises(StudyError, match=said) as caught:
        validate_scores(np.zeros(30), np.arange(30) < cases)
    assert caught.value.code == "FL-CHECK-FEW"


def test_survival_concordance_fails_without_a_comparable_pair():
    with pytest.raises(StudyError, match="nobody was observed for longer"):
        harrell_c(np.zeros(3), np.array([True, True, False]), np.array([2.0, 2.0, 1.0]))
