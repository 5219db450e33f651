"""A member's own update shows that its data differ, long before its loss stands out."""

import numpy as np
import pytest
from mistaken_members import CLASSES, create, evaluate, fit, initial
from network_in_memory import NAMES, network_in_memory

from fabric_fl.aggregation.millionths import OWN_ADVANTAGE
from fabric_fl.reporting.problems import evidence, read_problems
from fl_chaincode.records import Opening

MASKED = {"masking": {"groups": 1}}
plain_and_masked = pytest.mark.parametrize("fields", [{}, MASKED], ids=["plain", "masked"])


@pytest.fixture
def said():
    return []


@pytest.fixture
def network(tmp_path, said):
    with network_in_memory(tmp_path, said) as started:
        yield started


def hard_records(seed, count, columns=slice(None)):
    """Return records whose classes overlap so much that no member's loss can be far below another's."""
    random = np.random.default_rng(seed)
    y = random.integers(CLASSES, size=count)
    return (1.2 * np.eye(12)[y] + random.normal(size=(count, 12)))[:, columns], y


def run(network, east_columns=slice(None), sizes=(400, 400, 400), fit=fit):
    columns = (slice(None), slice(None), east_columns)
    data = {name: hard_records(seed, sizes[seed], columns[seed]) for seed, name in enumerate(NAMES)}
    holdout = {name: hard_records(9 + seed, 100, columns[seed]) for seed, name in enumerate(NAMES)}
    return network.train("t", data, holdout=holdout, model=initial, fit=fit, evaluate=evaluate), holdout


SHIFTED = [0, 1, 2, 6, 7, 8, 3, 4, 5, 9, 10, 11]


@plain_and_masked
def test_a_member_whose_columns_have_shifted_is_named_once(network, said, fields, monkeypatch):
    monkeypatch.setattr(evidence, "_MOST_ROUNDS", 4)
    create(network, rounds=8, **fields)

    [problem] = run(network, SHIFTED)[0].problems

    assert (problem.kind, problem.members, problem.command) == ("data-differ", ("East",), "")
    assert str(problem).startswith("The data of East seem to differ from the others': for model 3, its own update")
    assert not problem.is_current
    assert len([notice for notice in said if "seem to differ" in notice]) == 1
    [read] = read_problems(network["North"].ledger, "t")  # The round is no longer among the recent ones.
    assert read.members == ("Org3MSP",)


@plain_and_masked
def test_a_larger_member_with_equal_data_is_not_named(network, fields):
    create(network, **fields)

    assert run(network, sizes=(100, 150, 800))[0].problems == ()


@pytest.mark.parametrize(
    "fields",
    [{}, {"bits": 8}, MASKED, MASKED | {"bits": 16}, {"server": {"step": "fedavg", "learning_rate": 0.5}}],
    ids=["plain", "8 bits", "masked", "masked, 16 bits", "slow server"],
)
def test_validators_publish_the_ratio_of_the_two_losses_for_the_third_model_only(network, fields):
    create(network, **fields)
    sizes, starts, changes = (200, 300, 500), {}, {}

    def noting(model, job):
        trained = fit(model, job)
        starts[job.round] = model[0].copy()
        changes[job.round, len(job.data[1])] = trained[0] - model[0]
        return trained

    _, holdout = run(network, SHIFTED, sizes, noting)

    expected = {}
    for name, size in zip(NAMES, sizes, strict=True):
        own = changes[3, size]
        others = sum(n * changes[3, n] for n in sizes if n != size) / (sum(sizes) - size)
        length = min(np.linalg.norm(own), np.linalg.norm(others))
        mine, theirs = (
            evaluate([starts[3] + change * length / np.linalg.norm(change)], holdout[name])["loss"]
            for change in (own, others)
        )
        expected[3, network[name].msp_id] = 100 * np.log(theirs / mine)
    openings = network["North"].ledger.records(Opening, {"task": "t"})
    published = {(each.round, each.organisation): each.metrics.get(OWN_ADVANTAGE) for each in openings}
    assert {key: value for key, value in published.items() if value is not None} == pytest.approx(expected, abs=0.8)
