"""The checks that every aggregation rule must pass."""

import inspect
from dataclasses import fields, replace
from pathlib import Path

import numpy as np
import pytest
from rounds_on_disk import make_round, write_update

from fabric_fl.aggregation import Tensors, aggregate, read_model, robust_rule
from fabric_fl.aggregation.millionths import millionths
from fabric_fl.aggregation.rule_table import NAMED_RULES
from fabric_fl.scoring.shapley import shapley_round
from fl_chaincode.specification import KRUM_EXCLUDED, ROBUST

OPTIONS = {"norm": "1.5", "byzantine": 1}
"""A value for each option of any rule."""
COUNT, SIZE, FAR = 7, 12, 1 << 29
every_rule = pytest.mark.parametrize("name", NAMED_RULES)


def spec_of(name):
    return {"rule": name} | {option.name: OPTIONS[option.name] for option in fields(NAMED_RULES[name])}


def round_of(folder, name, values):
    """A round with one update for each row of `values`, on 100, 200, … examples."""
    inputs = make_round(folder, count=0, shapes=((SIZE,),))
    updates = [
        write_update(folder, f"Org{number}MSP", Tensors.in_order([("l0", row.astype(np.int32))]), 100 * number)
        for number, row in enumerate(values, start=1)
    ]
    return replace(inputs, updates=tuple(updates), rule=spec_of(name))


def with_an_outlier():
    """Small updates, of which the last one is replaced by a huge one."""
    values = np.random.default_rng(0).integers(-(1 << 20), 1 << 20, (COUNT, SIZE))
    values[-1] = FAR
    return values


def weights(file):
    return read_model(file.path, file.digest, file.size).tensors.flat().astype(np.float64)


def test_the_table_has_the_rules_of_the_contract():
    assert sorted([*NAMED_RULES, "own"]) == sorted(ROBUST)


@pytest.mark.text
def test_the_guide_for_contributors_shows_a_rule_as_it_is():
    assert inspect.getsource(NAMED_RULES["trimmed-mean"]) in (Path(__file__).parents[3] / "CONTRIBUTING.md").read_text()


@every_rule
def test_the_contract_knows_what_the_rule_does(tmp_path, name):
    named, listed = NAMED_RULES[name], ROBUST[name]
    refused = aggregate(round_of(tmp_path, name, with_an_outlier()), tmp_path).refused

    assert tuple(option.name for option in fields(named)) == listed.options
    assert robust_rule(spec_of(name)).weighted == listed.weighted
    assert (KRUM_EXCLUDED in refused.values()) == listed.chooses


@every_rule
def test_a_rule_that_chooses_among_valid_updates_warns_about_pay(name):
    assert bool(NAMED_RULES[name].pay_notice(is_cumulative=True)) == ROBUST[name].chooses


@every_rule
def test_the_mean_of_the_fewest_equal_updates_is_that_update(tmp_path, name):
    inputs = round_of(tmp_path, name, np.full((robust_rule(spec_of(name)).least, SIZE), 1 << 22))

    change = weights(inputs.model) - weights(aggregate(inputs, tmp_path).model)

    assert change == pytest.approx([0.25] * SIZE, abs=1e-6)  # 2^22 steps of 2^-24


@every_rule
def test_one_huge_update_moves_the_model_only_without_a_rule(tmp_path, name):
    inputs = round_of(tmp_path, name, with_an_outlier())

    change = weights(inputs.model) - weights(aggregate(inputs, tmp_path).model)

    assert (np.abs(change).max() > 2.0**-4) == (name == "none")  # the others have at most 2^20 steps of 2^-24


@every_rule
def test_shapley_values_add_up_to_the_gain_of_the_committed_model(tmp_path, name):
    def loss(model):
        return float(np.sum(model.tensors.flat().astype(np.float64) ** 2))

    inputs = round_of(tmp_path, name, with_an_outlier())
    result = aggregate(inputs, tmp_path)
    before, after = (millionths(float(np.sum(weights(file) ** 2))) for file in (inputs.model, result.model))

    assert sum(shapley_round(inputs, result.included, aggregate, loss, tmp_path).values()) == before - after != 0
