"""A member's own update shows that its data differ, long before its loss stands out."""

import numpy as np
import pytest
from mistaken_members import CLASSES, create, evaluate, fit, initial, records, renumbered
from network_in_memory import NAMES, network_in_memory

import fabric_fl as fl
from fabric_fl.aggregation.millionths import OWN_ADVANTAGE
from fabric_fl.ledger.column_orders import column_order
from fabric_fl.reporting.problems import evidence, read_problems
from fabric_fl.workspace.approval_text import statement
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


def run(network, east_columns=slice(None), sizes=(400, 400, 400), fit=fit, evaluate=evaluate):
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
    assert str(problem).startswith("For model 3, the data of East seemed to differ from the others': its own update")
    assert not problem.is_current
    assert len([notice for notice in said if "seemed to differ" in notice]) == 1
    [read] = read_problems(network["North"].ledger, "t")  # The round is no longer among the recent ones.
    assert read.members == ("Org3MSP",)


@plain_and_masked
def test_a_larger_member_with_equal_data_is_not_named(network, fields):
    create(network, **fields)

    assert run(network, sizes=(100, 150, 800))[0].problems == ()


def advantages(network):
    openings = network["North"].ledger.records(Opening, {"task": "t"})
    compared = (each for each in openings if OWN_ADVANTAGE in each.metrics)
    return {(each.round, each.organisation): each.metrics[OWN_ADVANTAGE] for each in compared}


BOUNDED = MASKED | {"aggregation": {"rule": "norm-bound", "norm": 0.25}}
TASKS = {
    "plain": {},
    "8 bits": {"bits": 8},
    "masked": MASKED,
    "masked, 16 bits": MASKED | {"bits": 16},
    "masked, shortened": BOUNDED,
    "slow server": {"server": {"step": "fedavg", "learning_rate": 0.5}},
}


@pytest.mark.parametrize("fields", TASKS.values(), ids=TASKS)
def test_validators_publish_the_ratio_of_the_two_losses_for_the_third_model_only(network, fields):
    create(network, **fields)
    sizes, starts, changes = (200, 300, 500), {}, {}

    def noting(model, job):
        trained = fit(model, job)
        starts[job.round] = model[0].copy()
        change = trained[0] - model[0]
        changes[job.round, len(job.data[1])] = change * (0.25 / np.linalg.norm(change) if fields is BOUNDED else 1)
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
    assert advantages(network) == pytest.approx(expected, abs=0.8)


def test_an_evaluation_that_fails_only_for_the_comparison_stops_no_job(network):
    create(network, **MASKED)
    steps = []

    def noting(model, job):
        trained = fit(model, job)
        steps.append((model[0].copy(), trained[0] - model[0]))
        return trained

    def failing_along_a_single_update(model, data):
        for start, change in steps:
            moved = model[0] - start
            if np.vdot(moved, change) > 0.9999 * np.linalg.norm(moved) * np.linalg.norm(change):
                raise ValueError("Input contains NaN.")
        return evaluate(model, data)

    result, _ = run(network, fit=noting, evaluate=failing_along_a_single_update)

    assert (result.number, advantages(network)) == (4, {})


def test_under_masks_an_update_of_zeros_does_not_show_as_a_missing_number(network):
    create(network, rounds=3, **MASKED)

    def idle_at_east(model, job):
        return model if (job.organisation, job.round) == ("East", 3) else fit(model, job)

    run(network, fit=idle_at_east)

    assert advantages(network)[3, "Org3MSP"] == 0


@pytest.mark.parametrize(
    ("fields", "is_compared"),
    [({}, True), ({"k": 2, "min_updates": 2}, False), ({"own": ["*1"]}, False), ({"local": ["1"]}, False)],
    ids=["usual", "two updates", "personalised", "local"],
)
def test_an_approval_announces_the_comparison_exactly_if_it_is_published(network, fields, is_compared):
    def model():
        return [*initial(), np.zeros(1, "float32")]

    fields = dict(fields)
    weights = fl.weights_of(model(), local=fields.pop("local", ()))
    task = network["North"].create_task("t", weights, **{"rounds": 3, "min_updates": 3} | fields)
    data = {name: hard_records(seed, 100) for seed, name in enumerate(NAMES)}

    network.train("t", data, holdout=0.2, model=model, fit=lambda it, job: [*fit(it, job), it[1]], evaluate=evaluate)

    announced = " ".join(statement(task, "Org1MSP", {}, None).leaves)
    assert (bool(advantages(network)), "your own update" in announced) == (is_compared, is_compared)


def test_a_member_that_has_corrected_its_labels_gets_no_further_notice(network, said):
    create(network, rounds=8, **MASKED)
    data = {name: records(seed) for seed, name in enumerate(NAMES)} | {"East": renumbered()}
    holdout = {name: records(9 + seed) for seed, name in enumerate(NAMES)}
    holdout["East"][1][:] = (holdout["East"][1] + 1) % CLASSES

    def correcting(model, job):
        if job.round == 6:
            for _, labels in (job.data, holdout["East"]):
                labels[:] = (labels - 1) % CLASSES
        return fit(model, job)

    fits = {"North": fit, "South": fit, "East": correcting}
    result = network.train("t", data, holdout=holdout, model=initial, fit=fits, evaluate=evaluate)

    assert [(problem.kind, problem.is_current) for problem in result.problems] == [("data-differ", False)]
    assert [any(words in notice for notice in said) for words in ("far worse", "to differ")] == [True, False]


def test_columns_whose_names_had_invalid_bytes_have_checksums():
    name = b"gr\xf6\xdfe".decode(errors="surrogateescape")

    first, second = (column_order("t", "Org1MSP", order) for order in ([name, "age"], ["age", name]))

    assert (first.names == second.names, first.order == second.order) == (True, False)
