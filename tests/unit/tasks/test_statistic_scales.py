"""Under a named quantisation, large running statistics get their own scale, and the trained weights keep theirs."""

import ast
import re

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.aggregation import Layout
from fabric_fl.aggregation.statistic_scales import StatisticScales
from fabric_fl.ledger import LedgerRefused
from fabric_fl.tasks import taskfile

USUAL = {"f": 24, "bound": 2**30}
SIZES = dict(zip(NAMES, (20, 30, 50), strict=True))
VARIANCES = dict(zip(NAMES, ([1000, 3, 9000], [2000, 2, 7000], [500, 1, 4000]), strict=True))
MEAN_VARIANCE = [1050, 1.7, 5900]  # weighted by SIZES


def pretrained(variance=5000.0, name="running_var"):
    return {"w": np.zeros(3, "f4"), name: np.full(3, variance, "f4"), "running_mean": np.full(3, 0.5, "f4")}


def fit(model, job):
    """Move the variances halfway to those of the organisation's data, and the weights by a tiny step."""
    variance = (model["running_var"] + np.array(VARIANCES[job.organisation], "f4")) / 2
    return model | {"w": model["w"] + np.float32(1e-6 * job.examples), "running_var": variance}


def evaluate(model, _data):
    return {"loss": float(np.mean(np.abs(model["running_var"] - MEAN_VARIANCE)))}


def train(network, task, first=None, **fields):
    first = first or pretrained()
    fields = {"quantisation": USUAL} | fields
    created = network["North"].create_task(task, fl.weights_of(first, statistics=["running_*"]), **fields)
    data = {name: np.zeros((size, 1)) for name, size in SIZES.items()}
    return created, network.train(task, data, holdout=data, model=first, fit=fit, evaluate=evaluate)


def quantisation(tmp_path, model, **fields):
    fields = {"quantisation": USUAL} | fields
    return OwnTask(tmp_path, model, {"statistics": list(model)[1:]}, **fields).record.quantisation.to_json()


def test_only_a_first_model_with_large_running_statistics_gets_scales(tmp_path):
    place = OwnTask(tmp_path, pretrained()).names.index("running_var")

    assert quantisation(tmp_path, pretrained()) == USUAL | {"statistics": [[place, 11]]}  # 2^30 / 2^11 > 64 * 5000
    assert quantisation(tmp_path, pretrained(64)) == quantisation(tmp_path, pretrained(name="anchors")) == USUAL
    for chosen in ({"f": 15, "bound": 2**30}, {"f": 24, "bound": 2**24}):
        assert quantisation(tmp_path, pretrained(), quantisation=chosen) == chosen
    assert quantisation(tmp_path, pretrained(), quantisation=USUAL | {"statistics": []}) == USUAL


@pytest.mark.parametrize(
    ("fields", "tolerance"),
    [
        ({}, 1e-3),
        ({"masking": True}, 1e-2),
        ({"server": {"step": "fedavgm", "momentum": 0}, "scoring": {"rule": "leave-one-out"}}, 1e-3),
        ({"bits": 8}, 100),
        ({"masking": True, "bits": 16}, 5),
    ],
    ids=["plain", "masked", "server step", "8 bits", "16 bits"],
)
def test_a_task_with_scales_gives_the_mean_of_weights_and_statistics(tmp_path, fields, tolerance):
    with network_in_memory(tmp_path, []) as network:
        _, result = train(network, "t", rounds=2, **fields)

    assert result.model["running_var"] == pytest.approx(1250 + 0.75 * np.array(MEAN_VARIANCE), abs=tolerance)
    # With 8 bits, so small a model is one block, whose step the statistics decide.
    assert fields.get("bits") == 8 or result.model["w"] == pytest.approx(2 * 38e-6, abs=1e-6)


@pytest.mark.parametrize("rule", ["merit", "leave-one-out"])
def test_scores_are_those_of_a_task_with_one_coarse_scale(tmp_path, rule):
    with network_in_memory(tmp_path, []) as network:
        for task, chosen in (("own", USUAL), ("coarse", USUAL | {"f": 16})):
            train(network, task, rounds=1, masking=False, scoring={"rule": rule}, quantisation=chosen)
        own, coarse = (network["North"].ledger.find_settlement(task, 1).scores for task in ("own", "coarse"))

    assert own == pytest.approx(coarse, rel=1e-2)
    assert max(map(abs, own.values())) > 10_000


@pytest.mark.parametrize(("variance", "fields"), [(1, {}), (20_000, {"quantisation": USUAL | {"statistics": []}})])
def test_the_error_about_the_range_names_a_setting_that_fits(tmp_path, variance, fields):
    with network_in_memory(tmp_path, []) as network:
        with pytest.raises(fl.FabricFLError, match="running_var") as raised:
            train(network, "t", pretrained(variance), rounds=1, **fields)
        remedy = raised.value.remedy
        setting = ast.literal_eval(re.search(r"`quantisation=(.*?)`", remedy)[1])
        _, result = train(network, "u", pretrained(variance), rounds=1, quantisation=setting)

    assert setting["f"] == 24
    assert result.model["running_var"] == pytest.approx((variance + np.array(MEAN_VARIANCE)) / 2, abs=1e-3)


@pytest.mark.parametrize("fields", [{}, {"quantisation": USUAL, "guard": True}])
def test_a_repeated_call_matches_a_task_that_was_created_without_scales_and_wide_tensors(tmp_path, monkeypatch, fields):
    model = fl.weights_of(pretrained(), statistics=["running_*"])
    with network_in_memory(tmp_path, []) as network:
        with monkeypatch.context() as earlier_release:
            earlier_release.setattr(taskfile, "with_range", lambda spec, _, is_named: spec["quantisation"])
            first = network["North"].create_task("t", model, **fields)

        assert network["North"].create_task("t", model, **fields) == first
        assert network["North"].create_task("u", model, **fields).quantisation != first.quantisation
        with pytest.raises(LedgerRefused, match="exists with other fields"):
            network["North"].create_task("t", model, quantisation=USUAL | {"statistics": 10})


@pytest.mark.parametrize(("small", "is_warned"), [(1e-4, True), (0, False), (0.2, False)])
def test_a_tiny_variance_beside_large_ones_gets_a_warning_unless_its_channel_is_dead(
    tmp_path, caplog, small, is_warned
):
    first = pretrained() | {"running_var": np.float32([5000, 5000, small])}
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        network["North"].create_task("t", fl.weights_of(first, statistics=["running_*"]), rounds=1, quantisation=USUAL)
        halving = lambda model, _: model | {"w": model["w"] + 1, "running_var": model["running_var"] / 2}  # noqa: E731
        network["North"].train("t", model=first, fit=halving, examples=1)

    assert ("can spoil the small ones" in caplog.text) == is_warned


@pytest.mark.parametrize("fields", [{}, {"quantisation": USUAL}, {"quantisation": USUAL | {"statistics": []}}])
def test_a_continuing_task_keeps_the_scales_or_their_absence(tmp_path, fields):
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        first = network["North"].create_task(
            "t", fl.weights_of(pretrained(), statistics=["running_*"]), rounds=1, **fields
        )
        network["North"].train("t", model=pretrained(), fit=lambda model, _: model | {"w": model["w"] + 1}, examples=1)

        assert network["North"].create_task("u", {"from": "t"}).quantisation == first.quantisation


@pytest.mark.parametrize("scales", [[[1, 25]], [[1, 3], [1, 4]], [[1]], [[1, -1]], [1], "all", 1.5])
def test_invalid_scales_are_rejected(tmp_path, scales):
    with network_in_memory(tmp_path, []) as network, pytest.raises(fl.FabricFLError, match="statistics"):
        network["North"].create_task("t", fl.weights_of(pretrained()), quantisation=USUAL | {"statistics": scales})


def test_a_block_is_restored_only_where_it_overlaps_a_tensor_with_its_own_scale():
    scales = StatisticScales(24, [[1, 22], [7, 0]], Layout(("000:a", "001:b", "002:c"), ((2,), (3,), (2,))))

    for start in range(7):
        for stop in range(start + 1, 8):
            values = np.ones((2, stop - start))
            scales.restore(values, start)
            assert values.tolist() == 2 * [[1, 1, 4, 4, 4, 1, 1][start:stop]]
