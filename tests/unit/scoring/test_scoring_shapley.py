"""Exact Shapley values: their defining axioms, and the values of a whole round."""

from dataclasses import replace
from fractions import Fraction
from itertools import permutations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from masked_rounds import MaskedRound, members
from rounds_on_disk import make_round, write_update

from fabric_fl.aggregation import Tensors, aggregate, read_model
from fabric_fl.aggregation.millionths import millionths
from fabric_fl.errors import FabricFLError
from fabric_fl.scoring import shapley
from fabric_fl.scoring.shapley import shapley_round


@st.composite
def games(draw, most=5):
    """Players, and any worth for each coalition of them."""
    players = "ABCDE"[: draw(st.integers(1, most))]
    worths = draw(st.lists(st.integers(-(10**12), 10**12), min_size=2 ** len(players), max_size=2 ** len(players)))
    return players, lambda coalition: worths[sum(1 << players.index(player) for player in coalition)]


@given(games())
def test_shapley_values_add_up_to_the_gain_of_the_full_coalition(game):
    players, worth = game
    assert sum(shapley(players, worth).values()) == worth(frozenset(players)) - worth(frozenset())


@given(games(most=4))
def test_shapley_value_is_the_mean_marginal_gain_over_all_orders(game):
    players, worth = game
    orders = list(permutations(players))
    gained = dict.fromkeys(players, 0)
    for order in orders:
        for place, player in enumerate(order):
            gained[player] += worth(frozenset(order[: place + 1])) - worth(frozenset(order[:place]))

    assert shapley(players, worth) == {player: Fraction(gained[player], len(orders)) for player in players}


@given(games())
def test_shapley_gives_a_null_player_zero(game):
    players, worth = game
    values = shapley(players + "N", lambda coalition: worth(coalition - {"N"}))

    assert values == {**shapley(players, worth), "N": 0}


@given(games())
def test_shapley_gives_symmetric_players_equal_values(game):
    players, worth = game
    first = players[0]

    def same(coalition):
        rest = coalition - {first, "T"}
        return worth(rest | {first}) * len(coalition - rest) if coalition - rest else worth(rest)

    values = shapley(players + "T", same)
    assert values[first] == values["T"]


def test_shapley_rejects_eleven_players_before_evaluating_any_coalition():
    with pytest.raises(FabricFLError, match="11 updates make 2,048 combinations") as refusal:
        shapley([str(number) for number in range(11)], lambda coalition: pytest.fail("was asked"))
    assert refusal.value.code == "FL-SHAPLEY-MANY"


def distance(model):
    return float(np.sum((model.tensors.flat().astype(np.float64) - 0.5) ** 2))


def gained(inputs, result):
    before, after = (read_model(file.path, file.digest, file.size) for file in (inputs.model, result.model))
    return millionths(distance(before)) - millionths(distance(after))


@pytest.mark.parametrize("rule", [{"rule": "none"}, {"rule": "median"}, {"rule": "multi-krum", "byzantine": 1}])
def test_a_rounds_values_add_up_to_what_its_committed_model_gained(tmp_path, rule):
    inputs = replace(make_round(tmp_path / "round", count=4, bound=1 << 22), rule=rule)
    (tmp_path / "result").mkdir()
    result = aggregate(inputs, tmp_path / "result")
    values = shapley_round(inputs, result.included, aggregate, distance, tmp_path)

    assert list(values) == list(result.included)
    assert sum(values.values()) == gained(inputs, result) != 0


def test_shapley_round_gives_a_zero_update_nothing_and_equal_updates_equal_values(tmp_path):
    inputs = make_round(tmp_path, count=4, bound=1 << 22)
    base = read_model(inputs.model.path, inputs.model.digest, inputs.model.size).tensors
    some = Tensors({name: np.full(array.shape, 1 << 20, np.int32) for name, array in base.items()})
    none = Tensors({name: np.zeros(array.shape, np.int32) for name, array in base.items()})
    sent = [
        write_update(tmp_path, f"Org{number}MSP", what, 50) for number, what in enumerate((some, none, some), start=1)
    ]
    updates = (*sent, inputs.updates[3])
    values = shapley_round(
        replace(inputs, updates=updates), [update.participant for update in updates], aggregate, distance, tmp_path
    )

    assert values["Org2MSP"] == 0
    assert values["Org1MSP"] == values["Org3MSP"] != 0


def test_in_a_masked_round_the_groups_are_compared(tmp_path):
    masked = MaskedRound.of(members(6, [10, 20, 30, 40, 50, 60]), 2)
    deltas = np.random.default_rng(3).normal(scale=0.1, size=(6, 40))
    inputs = masked.inputs(tmp_path, deltas, [member.name for member in masked.members])
    (tmp_path / "result").mkdir()
    result = aggregate(inputs, tmp_path / "result")
    values = shapley_round(inputs, result.included, aggregate, distance, tmp_path)

    assert sorted(values) == sorted(min(group) for group in masked.groups)
    assert sum(values.values()) == gained(inputs, result) != 0
