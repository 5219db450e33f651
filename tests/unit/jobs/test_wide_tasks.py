"""Whole tasks whose weights change by more than 64 in a round, and which of a new task's tensors are wide."""

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory

import fabric_fl as fl
from fabric_fl.audit import replay_task
from fabric_fl.learning import describe_mlp
from fabric_fl.tasks.arguments import draft_of

USUAL = {"f": 24, "bound": 2**30}
PRICES = dict(zip(NAMES, (330e3, 350e3, 385e3), strict=True))
EXAMPLES = dict(zip(NAMES, (800_000, 900_000, 1_000_000), strict=True))
MEAN = np.average(list(PRICES.values()), weights=list(EXAMPLES.values()))


def model_of(weights=2):
    return {"w": np.zeros(weights, "f4"), "running_var": np.ones(1, "f4")}


@pytest.fixture
def notices():
    return []


@pytest.fixture
def network(tmp_path, notices):
    with network_in_memory(tmp_path, notices) as started:
        yield started


@pytest.mark.parametrize(
    ("weights", "fields", "wide"),
    [
        (99_999, {}, "all"),
        (100_000, {}, "statistics"),
        (2, {"masking": True}, "all"),
        (2, {"aggregation": {"rule": "median"}}, "all"),
        (2, {"bits": 8}, "statistics"),
        (2, {"quantisation": USUAL}, None),
        (2, {"aggregation": {"rule": "norm-bound", "norm": 10}}, None),
        (2, {"aggregation": {"rule": "krum", "byzantine": 1}}, None),
        (100_000, {"quantisation": {"wide": "all"}}, "all"),
    ],
)
def test_small_models_and_running_statistics_are_wide_unless_a_limit_is_named(weights, fields, wide):
    spec = draft_of(fl.weights_of(model_of(weights)), {"id": "t", "trainers": NAMES, **fields}).spec

    assert spec["quantisation"].get("wide") == ([1] if wide == "statistics" else wide)


@pytest.mark.parametrize(
    "fields",
    [
        {"quantisation": {"wide": "all"}, "bits": 8},
        {"quantisation": {"wide": [0]}, "aggregation": {"rule": "norm-bound", "norm": 10}},
        {"quantisation": {"wide": [0], "statistics": [[1, 12]]}},
        *({"quantisation": {"wide": wrong}} for wrong in ([], [1, 1], [-1], "some", 3)),
    ],
)
def test_wide_tensors_that_cannot_work_are_rejected(network, fields):
    with pytest.raises(fl.FabricFLError, match=r"quantisation\.wide"):
        network["North"].create_task("t", fl.weights_of(model_of()), **fields)


@pytest.mark.parametrize(
    ("weights", "fields"),
    [
        (2, {}),
        (2, {"masking": True}),
        (2, {"scoring": {"rule": "leave-one-out"}}),
        (100_000, {}),
        (100_000, {"masking": True}),
        (2, {"bits": 8}),
        (2, {"bits": 16, "masking": True}),
    ],
)
def test_large_changes_get_their_mean_and_small_ones_keep_their_steps(network, notices, tmp_path, weights, fields):
    north, first = network["North"], model_of(weights)
    north.create_task("t", fl.weights_of(first), rounds=2, **{"masking": False} | fields)
    holdout = {name: np.full((20, 1), price) for name, price in PRICES.items()}

    result = network.train(
        "t",
        holdout,
        holdout=holdout,
        model=first,
        fit=lambda model, job: {"w": model["w"] + np.float32(2**-20), "running_var": np.float32(job.data[0])},
        evaluate=lambda model, data: {"loss": float(abs(model["running_var"][0] / data[0, 0] - 1))},
        examples=EXAMPLES,
    )

    assert result.model["running_var"] == pytest.approx([MEAN], rel=1e-7)
    assert result.model["w"] == pytest.approx(2**-19, abs=2**-21)
    assert not [notice for notice in notices if notice.code in ("FL-WARN-CLIPPED", "FL-WARN-SHORTENED")]
    assert replay_task(north.ledger, north._member.reader, "t", tmp_path / "replay").identical
    if "masking" not in fields:
        changes = {name: update["running_var"][0] for name, update in north.updates("t", 1).items()}
        assert changes == {name: price - 1 for name, price in PRICES.items()}


@pytest.mark.parametrize("masking", [False, True])
def test_built_in_training_with_scaffold_finds_an_intercept_of_a_thousand(network, masking):
    data = {name: (np.zeros((size, 1), "f4"), np.full((size, 1), 1000 + size, "f4")) for name, size in sizes()}
    training = {"algorithm": "scaffold", "learning_rate": 0.2, "batch_size": 64}
    model = describe_mlp([1, 1], "mean_squared_error")
    network["North"].create_task("t", model, rounds=14, training=training, masking=masking)

    assert network.train("t", data).committed.tensors.flat()[1] == pytest.approx(
        1000 + (20**2 + 30**2 + 50**2) / 100, abs=1
    )


def sizes():
    return zip(NAMES, (20, 30, 50), strict=True)


def test_built_in_training_stops_before_it_sends_what_does_not_fit(network):
    data = {name: (np.zeros((size, 1), "f4"), np.full((size, 1), 1e8, "f4")) for name, size in sizes()}
    network["North"].create_task("t", describe_mlp([1, 1], "mean_squared_error"), training={"batch_size": 64})

    with pytest.raises(fl.FabricFLError, match=r"FL-TRAIN-QUANTISATION.*would clip that to 1048576"):
        network.train("t", data)
    assert not network["North"].ledger.updates("t", 1)


@pytest.mark.parametrize("names", [NAMES, ["North", "East"]])
@pytest.mark.parametrize(("change", "is_left_out"), [(64, False), (65, True)])
def test_a_task_from_zeros_leaves_out_an_overlong_update_only_beyond_64(network, names, change, is_left_out):
    first = [np.zeros(2)]
    network["North"].create_task("t", fl.weights_of(first), rounds=1, trainers=list(names), masking=False)

    def fit(model, job):
        return [model[0] + (change if job.organisation == "East" else 1)]

    result = network.train("t", {name: np.zeros((10, 1)) for name in names}, model=first, fit=fit)

    assert result.left_out == ({"East": 1} if is_left_out else {})
    assert result.model[0] == pytest.approx(1 if is_left_out else 1 + 63 / len(names))


def test_a_continuing_task_is_wide_unless_it_names_a_limit(network):
    north, first = network["North"], model_of()
    north.create_task("t", fl.weights_of(first), rounds=1, trainers=["North"])
    north.train("t", model=first, fit=lambda model, _: model | {"w": model["w"] + 100}, examples=1)
    changes = [{}, {"bits": 8}, {"quantisation": {"f": 20}}, {"aggregation": {"rule": "norm-bound", "norm": 4}}]

    tasks = [north.create_task(f"u{number}", {"from": "t"}, **fields) for number, fields in enumerate(changes)]

    assert [task.quantisation.wide for task in tasks] == ["all", (1,), None, None]
    assert [task.guard and task.guard.only for task in tasks] == ["wide", None, None, None]
