"""Tasks with an own rule, `updates` and `shapley`, with real jobs on a ledger in memory."""

import logging
import threading
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy
from dataclasses import asdict, replace
from itertools import permutations

import cloudpickle
import numpy as np
import pytest
from network_in_memory import network_in_memory
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.audit import replay_task
from fabric_fl.audit.leave_out import rebuild_without
from fabric_fl.learning import ModelKind, describe_mlp
from fabric_fl.learning.registry import KINDS
from fabric_fl.ledger.display_names import named
from fabric_fl.reporting.actions import run_command
from fabric_fl.reporting.nextstep import next_steps
from fabric_fl.tasks.continuation import next_task

SIZES = {"North": 60, "South": 140, "East": 400, "West": 200}


def records(seed, count):
    draw = np.random.default_rng(seed)
    x = draw.normal(size=(count, 6))
    return x, x @ (np.linspace(-1, 1, 6) + draw.normal(size=6) / 2)


DATA = {name: records(seed, count) for seed, (name, count) in enumerate(SIZES.items())}
FIRST = {"w": np.full(6, 0.5, np.float32)}


def loss(w, data):
    return float(np.mean((data[0] @ w - data[1]) ** 2))


def trained(w, x, y):
    for start in range(0, len(y), 20):
        w = w - 0.02 * x[start : start + 20].T @ (x[start : start + 20] @ w - y[start : start + 20]) / 20
    return w


def fit(model, job):
    job.log(steps=job.examples // 20)
    return {"w": trained(model["w"], *job.data)}


def evaluate(model, data):
    return {"loss": loss(model["w"], data)}


CODE = {"model": FIRST, "fit": fit, "evaluate": evaluate, "holdout": DATA}


@fl.rule(reports=["steps"])
def fednova(r):
    shares = r.examples / r.examples.sum()
    return (shares @ r.reports["steps"]) * shares / r.reports["steps"]


def shrinking(r):
    """Divide the mean by the root of all squared lengths so far."""
    r.memory["total"] = r.memory.get("total", 1) + r.products.trace()
    return np.full(len(r.trainers), 1 / len(r.trainers) / np.sqrt(r.memory["total"]))


def plain_loop(step, rounds, names=tuple(DATA)):
    w, state = FIRST["w"].astype(float), {}
    for _ in range(rounds):
        updates = np.array([trained(w, *DATA[name]) - w for name in names])
        w = w + step(updates, np.array([SIZES[name] for name in names]), state)
    return w


def plain_fednova(updates, examples, _state):
    shares, steps = examples / examples.sum(), examples // 20
    return (shares @ steps) * sum(share * u / count for share, u, count in zip(shares, updates, steps, strict=True))


def plain_shrinking(updates, _examples, state):
    state["total"] = state.get("total", 1) + (updates**2).sum()
    return updates.mean(axis=0) / np.sqrt(state["total"])


@pytest.fixture
def network(tmp_path):
    with network_in_memory(tmp_path, None, names=list(DATA)) as made:
        yield made


def create(network, rounds=3, model=FIRST, **fields):
    return network["North"].create_task("t", fl.weights_of(model), rounds=rounds, **{"masking": False} | fields)


def audit(network, folder, **options):
    me = network["North"]
    return replay_task(me.ledger, me._member.reader, "t", folder / "audit", **options)


def todo(me):
    names = {member.msp_id: member.name for member in me.ledger.participants()}
    return "\n".join(named(f"{step.what}: " + step.why, names) for step in next_steps(me.ledger, me.msp_id))


def failing_from(number, name="shrinking"):
    """Return a copy of `shrinking` that passes the made-up rounds, and gives these factors for the real data."""

    def rule(r):
        factors = shrinking(r)
        return number(factors) if set(r.examples) <= set(SIZES.values()) and len(r.examples) > 2 else factors

    rule.__name__ = name
    return rule


@pytest.mark.parametrize(("rule", "step"), [(fednova, plain_fednova), (shrinking, plain_shrinking)])
def test_a_rule_gives_the_models_of_a_plain_loop_and_only_an_audit_with_it_checks_all(network, tmp_path, rule, step):
    create(network, aggregation=rule, scoring={"rule": "leave-one-out"})

    result = network.train("t", DATA, rule=rule, **CODE)

    np.testing.assert_allclose(result.model["w"], plain_loop(step, 3), atol=1e-6)
    assert audit(network, tmp_path, rule=rule).identical
    without = audit(network, tmp_path)
    assert without.outcome == "not recomputed"
    assert all(each.recomputed == each.committed and "recorded factors" in each.summary for each in without.rounds)


def test_an_audit_with_the_rule_finds_a_quorum_that_has_used_another(network, tmp_path):
    create(network, rounds=1, aggregation=shrinking)
    network.train("t", DATA, rule=failing_from(lambda factors: 2 * factors), **CODE)

    assert audit(network, tmp_path, rule=shrinking).outcome == "differs"
    assert audit(network, tmp_path).outcome == "not recomputed"


@pytest.mark.parametrize("bad", [{}, {"steps": float("nan")}, {"steps": 1e30}])
def test_an_update_without_a_finite_report_is_left_out_and_stops_nobody(network, tmp_path, bad):
    def careless(model, job):
        job.log(**bad)
        return {"w": trained(model["w"], *job.data)}

    create(network, rounds=2, aggregation=fednova, min_updates=4)
    result = network.train("t", DATA, rule=fednova, **CODE | {"fit": dict.fromkeys(DATA, fit) | {"West": careless}})

    np.testing.assert_allclose(result.model["w"], plain_loop(plain_fednova, 2, ["North", "South", "East"]), atol=1e-6)
    assert any("West" in str(problem) and "job.log" in str(problem) for problem in result.problems)
    assert audit(network, tmp_path, rule=fednova).identical


def test_a_fit_that_never_logs_the_reports_ends_with_an_error_and_not_in_endless_rounds(network):
    create(network, aggregation=fednova)
    with pytest.raises(fl.FabricFLError, match=r"job\.log\(steps="):
        network.train(
            "t", DATA, rule=fednova, **CODE | {"fit": lambda model, job: {"w": trained(model["w"], *job.data)}}
        )


def test_only_the_reports_that_the_rule_names_reach_the_ledger(network):
    def logging_more(model, job):
        job.log(oldest=97)
        return fit(model, job)

    create(network, rounds=1, aggregation=fednova)
    network.train("t", DATA, rule=fednova, **CODE | {"fit": logging_more})

    sent = network["North"].ledger.updates("t", 1)
    assert [reveal.reports for _, reveal in sent] == [{"steps": size // 20 * 2**24} for size in SIZES.values()]


def test_the_guard_runs_before_the_rule(network, tmp_path):
    def wild(model, job):
        return {"w": model["w"] + 30}

    create(network, rounds=2, aggregation=shrinking, guard=True)
    result = network.train("t", DATA, rule=shrinking, **CODE | {"fit": dict.fromkeys(DATA, fit) | {"West": wild}})

    np.testing.assert_allclose(result.model["w"], plain_loop(plain_shrinking, 2, ["North", "South", "East"]), atol=1e-6)
    assert audit(network, tmp_path, rule=shrinking).identical


def test_an_update_with_the_factor_0_does_not_change_running_statistics(network):
    def first_only(r):
        return np.eye(len(r.trainers))[0]

    model = {"w": np.ones(2, np.float32), "bn.running_var": np.ones(2, np.float32)}
    network["North"].create_task("t", fl.weights_of(model, statistics=["bn.*"]), rounds=1, aggregation=first_only)

    def step(model, job):
        return {name: array + (0.5 if job.organisation == "North" else 3) for name, array in model.items()}

    result = network.train("t", DATA, model=model, fit=step, rule=first_only)

    assert result.model["bn.running_var"].tolist() == [1.5, 1.5]


def test_copies_that_differ_only_late_in_a_long_task_are_told_apart(network):
    def rule_with(late):
        def halved(r):
            return np.full(len(r.trainers), late if r.number > 50 else 0.25)

        return halved

    network["North"].create_task("t", fl.weights_of(FIRST), rounds=100, aggregation=rule_with(0.125))

    with pytest.raises(fl.FabricFLError, match="gives other factors"):
        network["South"].train("t", DATA["South"], model=FIRST, fit=fit, rule=rule_with(0.1))


def test_organisations_that_share_a_name_each_keep_their_update_and_their_value(network):
    me = network["North"]
    me.create_task("t", fl.weights_of(FIRST), rounds=1, masking=False)
    network.train("t", DATA, **CODE)
    network["South"].register("North")

    assert len(me.updates("t", 1)) == len(me.shapley("t")) == len(DATA)


def test_running_statistics_get_the_plain_mean_and_are_not_in_the_products(network):
    def double(r):
        return np.full(len(r.trainers), 2 / (1 + r.products.trace()))

    model = {"w": np.ones(2, np.float32), "bn.running_var": np.ones(2, np.float32)}
    network["North"].create_task("t", fl.weights_of(model, statistics=["bn.*"]), rounds=1, aggregation=double)

    def step(model, job):
        return {"w": model["w"] + 0.5, "bn.running_var": model["bn.running_var"] + job.examples / 100}

    result = network.train("t", DATA, model=model, fit=step, rule=double)

    sizes = np.array(list(SIZES.values()))
    np.testing.assert_allclose(result.model["w"], 1 + 4 * 0.5 * 2 / 3, rtol=1e-6)
    np.testing.assert_allclose(result.model["bn.running_var"], 1 + np.average(sizes / 100, weights=sizes), rtol=1e-6)


def test_a_rule_that_raises_is_named_by_jobs_and_todo_and_the_task_can_be_cancelled(network, caplog):
    broken = failing_from(lambda _: 1 / 0)
    create(network, aggregation=broken)

    with pytest.raises(fl.FabricFLError, match="own rule shrinking has failed with ZeroDivisionError"):
        network.train("t", DATA, rule=broken, **CODE)

    assert "[FL-WARN-OWN-RULE]" in caplog.text
    assert "correct the own rule shrinking" in todo(network["South"])
    network["North"].ledger.cancel_task("t")
    assert network.train("t", DATA, rule=broken, **CODE).number == 0


def train_apart(network, rules, stop):
    def train(name):
        code = CODE | {"holdout": DATA[name], "model": dict(FIRST)}
        return network[name].train("t", DATA[name], rule=rules.get(name, shrinking), stop=stop, **code)

    pool = ThreadPoolExecutor(len(DATA))
    jobs = [pool.submit(train, name) for name in DATA]
    pool.shutdown(wait=False)
    return jobs


def test_a_validator_with_other_factors_is_outvoted_and_told_so(network, tmp_path, caplog):
    create(network, aggregation=shrinking)
    jobs = train_apart(network, {"West": failing_from(lambda factors: 2 * factors)}, threading.Event())

    result, *_ = (job.result() for job in jobs)
    np.testing.assert_allclose(result.model["w"], plain_loop(plain_shrinking, 3), atol=1e-6)
    assert "your copy of the own rule shrinking gives other factors" in caplog.text
    checked, unchecked = audit(network, tmp_path, rule=shrinking), audit(network, tmp_path)
    assert checked.identical
    assert {each.organisation for round_ in checked.rounds for each in round_.dissents} == {"Org4MSP"}
    assert not any(round_.dissents for round_ in unchecked.rounds)
    assert {each.organisation for round_ in unchecked.rounds for each in round_.undecided} == {"Org4MSP"}


def test_validators_that_disagree_two_against_two_are_named_with_the_rule(network, caplog):
    create(network, aggregation=shrinking)
    stop, other = threading.Event(), failing_from(lambda factors: 2 * factors)
    jobs = train_apart(network, {"East": other, "West": other}, stop)
    try:
        wait_for(lambda: "own rule shrinking gives other factors at North" in caplog.text, 120)
        assert "own rule shrinking gives other factors at North" in todo(network["North"])
    finally:
        stop.set()
        assert {job.result().number for job in jobs} == {0}


def test_a_copy_may_differ_in_its_text_but_not_in_its_name_reports_or_factors(network):
    create(network, rounds=1, aggregation=fednova)

    def named_like(function, reports=("steps",)):
        function.__name__ = "fednova"
        return fl.rule(function, reports=reports)

    def reworded(given):
        steps, part = given.reports["steps"], given.examples / given.examples.sum()  # A comment.
        return (part @ steps) * part / steps

    for wrong, message in (
        (None, r"(?s)has the own rule fednova.*rule=fednova"),
        (shrinking, "has the own rule fednova, and not shrinking"),
        (named_like(lambda r: r.examples / 1000, ()), r"has the reports \['steps'\]"),
        (named_like(lambda r: 1.001 * fednova(r)), "gives other factors"),
    ):
        with pytest.raises(fl.FabricFLError, match=message):
            network.train("t", DATA, rule=wrong, **CODE)
    assert network.train("t", DATA, rule=named_like(reworded), **CODE).number == 1


def random_factors(r):
    return np.random.default_rng().random(len(r.trainers))


def single_precision(r):
    return np.ones(len(r.trainers), np.float32)


def by_length(r):
    return 0.01 / np.sqrt(r.products.diagonal())


def like_flower(results):
    return [sum(weights) for weights, _ in results]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"aggregation": random_factors}, "other factors when it is called again"),
        ({"aggregation": single_precision}, "float32"),
        ({"aggregation": by_length}, "sends zeros"),
        ({"aggregation": like_flower}, "(?s)TypeError.*own-algorithm"),
        ({"aggregation": lambda r: r.examples}, "not a lambda"),
        ({"aggregation": object()}, "median.*own-algorithm"),
        ({"strategy": object()}, "median.*own-algorithm"),
        ({"aggregation": shrinking, "masking": True}, "masking hides"),
        ({"aggregation": {"rule": "own", "name": "mine", "trial": "f" * 64}}, "(?s)only from Python.*aggregation=mine"),
    ],
)
def test_a_rule_that_cannot_work_is_rejected_when_the_task_is_created(network, fields, message):
    with pytest.raises(fl.FabricFLError, match=message):
        create(network, **fields)


def test_a_rule_may_need_a_share_and_a_whole_number_as_reports(network):
    @fl.rule(reports=["accuracy", "steps"])
    def picky(r):
        return np.sqrt(1 - r.reports["accuracy"]) / r.reports["steps"].astype(int)

    assert create(network, aggregation=picky) == create(network, aggregation=picky)


def test_only_a_program_with_the_rule_continues_the_task_and_nothing_rebuilds_it(network, tmp_path):
    task, me = create(network, rounds=1, aggregation=fednova), network["North"]
    network.train("t", DATA, rule=fednova, **CODE)

    assert run_command(task.to_json()).endswith("rule=fednova)")
    for attempt in (
        lambda: me.create_task("t2", {"from": "t"}),
        lambda: next_task(task, me.ledger.head("t"), b"", "t2"),
        lambda: list(rebuild_without(me.ledger, me._member.reader, "t", "Org2MSP", tmp_path, tmp_path / "model")),
    ):
        with pytest.raises(fl.FabricFLError, match="own rule"):
            attempt()
    assert me.create_task("t2", {"from": "t"}, aggregation=shrinking).aggregation.reports is None
    assert network.train("t2", DATA, rule=shrinking, **CODE).number == 1


@pytest.mark.parametrize("fields", [{}, {"bits": 8}, {"sending": "in two steps"}])
def test_fit_and_on_round_read_each_members_change(network, fields):
    seen, in_callback = {}, {}

    def reading(model, job):
        seen[job.organisation, job.round] = {name: update["w"] for name, update in job.updates().items()}
        return fit(model, job)

    def on_round(committed):
        in_callback[committed.number] = network["South"].updates("t", committed.number).examples

    create(network, rounds=2, **fields)
    network.train("t", DATA, on_round=on_round, **CODE | {"fit": reading})

    assert seen["North", 1] == {}
    assert in_callback == {1: SIZES, 2: SIZES}
    for name, data in DATA.items():
        expected = trained(FIRST["w"], *data) - FIRST["w"]
        np.testing.assert_allclose(seen["East", 2][name], expected, atol=2e-2 if "bits" in fields else 1e-6)
    assert np.array_equal(network["West"].updates("t", 1)["Org1MSP"]["w"], seen["East", 2]["North"])


def test_a_plug_ins_trainer_gets_its_own_option_named_rule(network, monkeypatch):
    def trainer(data, holdout=None, *, rule="constant"):
        raise KeyError(rule)

    class Stepping(ModelKind):
        def trainers(self):
            return [trainer]

    monkeypatch.setitem(KINDS, "stepping", Stepping())
    network["North"].create_task(
        "t", replace(describe_mlp([6, 1], "mean_squared_error"), kind="stepping"), rounds=1, masking=False
    )

    with pytest.raises(KeyError, match="armijo"):
        network.train("t", DATA, rule=dict.fromkeys(DATA, "armijo"))
    with pytest.raises(KeyError, match="None"):
        network["North"].train("t", DATA["North"], rule=None)


def test_a_job_can_be_copied_and_without_its_log_be_pickled(network):
    seen = []

    def copying_fit(model, job):
        seen.append((asdict(job)["round"], len(deepcopy(job).updates())))
        with pytest.raises(fl.FabricFLError, match="was pickled"):
            cloudpickle.loads(cloudpickle.dumps(replace(job, log=None))).updates()
        return fit(model, job)

    create(network, rounds=2)
    network.train("t", DATA, **CODE | {"fit": copying_fit})

    assert set(seen) == {(1, 0), (2, 4)}


def test_updates_that_are_masked_deleted_or_changed_give_an_error_with_the_cause(network, tmp_path):
    me = network["North"]
    me.create_task("masked", fl.weights_of(FIRST), masking=True)
    with pytest.raises(fl.FabricFLError, match="masked, so nobody can read"):
        me.updates("masked", 0)

    create(network, rounds=3, horizon_rounds=2)
    network.train("t", DATA, **CODE)
    for number, change in (
        (1, lambda file: file.unlink()),
        (3, lambda file: file.write_bytes(file.read_bytes()[::-1])),
    ):
        (digest,) = (sent.digest for _, sent in me.ledger.updates("t", number) if sent.participant == "Org2MSP")
        for file in list(tmp_path.rglob(digest)):
            file.chmod(0o600)
            change(file)
    with pytest.raises(fl.FabricFLError, match="past the task's horizon"):
        me.updates("t", 1)["South"]
    with pytest.raises(fl.FabricFLError, match="FL-BLOB-"):
        me.updates("t", 3)["South"]


@pytest.mark.parametrize(("aggregation", "rule"), [({"rule": "none"}, None), (fednova, fednova)])
def test_shapley_values_use_the_members_own_evaluate(network, aggregation, rule):
    create(network, rounds=1, aggregation=aggregation)
    network.train("t", DATA, rule=rule, **CODE)

    shares, steps = np.array(list(SIZES.values())) / 800, np.array(list(SIZES.values())) // 20
    factors = dict(zip(DATA, shares if rule is None else (shares @ steps) * shares / steps, strict=True))
    for data, values in (
        (DATA["South"], network["South"].shapley("t")),
        (DATA["East"], network["South"].shapley("t", 1, DATA["East"])),
    ):
        expected = dict.fromkeys(DATA, 0.0)
        for order in permutations(DATA):
            w = FIRST["w"]
            for name in order:
                after = w + factors[name] * (trained(FIRST["w"], *DATA[name]) - FIRST["w"])
                expected[name] += (loss(w, data) - loss(after, data)) / 24
                w = after
        assert values == pytest.approx(expected, abs=1e-5)


@pytest.mark.parametrize(("later", "count"), [(80, 1), (10, 0)])
def test_a_masked_task_says_once_that_it_keeps_a_clients_first_weight(network, caplog, later, count):
    class Client:
        def __init__(self, later):
            self.later = later

        def fit(self, parameters, config):
            return (
                [parameters[0] + 1],
                10 if config["server_round"] == 1 else self.later + config["server_round"] * count,
                {},
            )

        def evaluate(self, parameters, config):
            return 1.0, 40, {}

    create(network, model=[np.zeros(2, np.float32)], masking=True)
    with caplog.at_level(logging.WARNING):
        network.train("t", client={name: Client(later if name == "East" else 10) for name in DATA})

    assert caplog.text.count("Your organisation now has 82 examples") == count


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_hanging_rule_is_named_and_may_finish_or_be_cancelled(network, caplog, is_cancelled):
    release = threading.Event()

    def hanging(r):
        release.wait()
        return shrinking(r)

    hanging.__name__ = "shrinking"
    create(network, rounds=1, aggregation=shrinking, patience_s=4)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("fabric_fl.jobs.preconditions.require_rule", lambda *_: None)  # Its trial would hang first.
        jobs = train_apart(network, dict.fromkeys(DATA, hanging), threading.Event())
        try:
            wait_for(lambda: "the own rule shrinking has not returned after 2 s" in caplog.text)
            if is_cancelled:
                network["North"].ledger.cancel_task("t")
            else:
                release.set()
            assert {job.result(60).number for job in jobs} == {0 if is_cancelled else 1}
        finally:
            release.set()
