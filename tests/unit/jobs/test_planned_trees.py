"""Trees that a plan announces run to their end, also on tables with missing values."""

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pandas as pd
from studytask import Study

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 120}
- {name: weight, kind: number, low: 20, high: 200}
- {name: ill, kind: yes-no}
target: ill
"""


def test_planned_trees_run_and_their_benefit_is_computed_despite_missing_values(tmp_path, worker):
    random = np.random.default_rng(2)
    age, weight = random.integers(30, 90, 600), random.integers(50, 120, 600).astype(float)
    weight[::7] = np.nan
    people = pd.DataFrame({"age": age, "weight": weight, "ill": np.where(random.random(600) < age / 120, "yes", "no")})
    study = Study(
        tmp_path, worker, "{kind: trees, trees: 1, depth: 1}\nplan: {question: 'Who is ill?'}", SCHEMA, people
    )
    study.create()

    def take_part(site):
        with study.participant(site) as me:
            return me.run("release").number, me.benefit("release")

    with ThreadPoolExecutor(3) as pool:
        numbers, benefits = zip(*pool.map(take_part, range(3)), strict=True)

    assert min(numbers) > 0
    assert any(benefits)
