"""The smallest detectable effect, compared with other programs' standard errors and a published formula."""

import math

import numpy as np
import pytest
from studies import statsmodels

from fabric_fl.analyses.stats.power import DETECTABLE_Z, minimum_detectable_effect

pytestmark = pytest.mark.filterwarnings("ignore")  # of the programs that are compared with


def people(count=4000):
    """Return a therapy that older people get more often, their age, and answers that depend on neither."""
    random = np.random.default_rng(3)
    age = random.normal(60, 10, count)
    therapy = (random.random(count) < 1 / (1 + np.exp(-(age - 60) / 8))).astype(float)
    return therapy, age, random


def test_detectable_linear_effect_follows_from_the_ols_standard_error():
    therapy, age, random = people()
    answers = random.normal(5, 3, len(age))
    fit = statsmodels.OLS(answers, statsmodels.add_constant(np.column_stack([therapy, age]))).fit()

    assert minimum_detectable_effect("linear", answers, therapy, age[:, None]) == pytest.approx(
        DETECTABLE_Z * fit.bse[1], rel=0.01
    )


def test_detectable_logistic_effect_follows_from_the_logit_standard_error():
    therapy, age, random = people()
    answers = (random.random(len(age)) < 0.3).astype(float)
    fit = statsmodels.Logit(answers, statsmodels.add_constant(np.column_stack([therapy, age]))).fit(disp=0)

    assert minimum_detectable_effect("logistic", answers, therapy, age[:, None]) == pytest.approx(
        DETECTABLE_Z * fit.bse[1], rel=0.01
    )


def test_detectable_cox_effect_follows_schoenfelds_formula():
    therapy, events = np.repeat([0.0, 1.0], 100), np.tile([1.0, 0.0, 0.0, 0.0], 50)

    # 50 events with half of the people treated: (1.96 + 0.84)^2 / (50 / 4) is the square of the logarithm
    expected = math.sqrt((1.959964 + 0.841621) ** 2 / 12.5)
    assert minimum_detectable_effect("cox", events, therapy, np.zeros((200, 0))) == pytest.approx(expected, rel=1e-6)


def test_detectable_effect_of_a_collinear_column_is_infinite():
    therapy, age, _ = people(100)

    assert minimum_detectable_effect("linear", age, therapy, therapy[:, None]) == math.inf


@pytest.mark.parametrize("records", [1, 4])
def test_detectable_poisson_effect_follows_from_the_robust_standard_error(records):
    random, patients = np.random.default_rng(1), np.repeat(np.arange(2000), records)
    therapy, visits = patients % 2 * 1.0, random.poisson(5 * random.gamma(0.625, 1.6, 2000)[patients]) * 1.0
    model = statsmodels.GLM(visits, statsmodels.add_constant(therapy), statsmodels.families.Poisson())
    fit = model.fit(cov_type="cluster", cov_kwds={"groups": patients})

    size = minimum_detectable_effect("poisson", visits, therapy, np.zeros((len(visits), 0)), patients)

    assert size == pytest.approx(DETECTABLE_Z * fit.bse[1], rel=0.02)
