"""A committed model is measured on other records: in one organisation, and in all without training."""

import re
import threading

import numpy as np
import pandas as pd
import pytest
from mirrored import RecordedLedger
from network_in_memory import NAMES, network_in_memory
from served_pages import ATTRIBUTES, ServedPages

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger.client import with_newest_versions
from fabric_fl.reporting.disclosure_log import disclosures
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

EVERYONE = (*NAMES, "West")


def records(count, seed):
    draw = np.random.default_rng(seed)
    x = draw.normal(size=(count, 3))
    return x, (x[:, 0] + draw.normal(size=count) > 0).astype(float)


def build():
    return [np.zeros(3, np.float32)]


def fit(model, job):
    x, y = job.data
    model[0] -= x.T @ (1 / (1 + np.exp(-x @ model[0])) - y) / len(x)


def evaluate(model, data):
    margins = data[0] @ model[0] * (2 * data[1] - 1)
    return {"loss": np.logaddexp(0, -margins).mean(), "accuracy": (margins > 0).mean(), "wrong": (margins < 0).sum()}


CODE = {"model": build, "evaluate": evaluate}
TESTS = {name: records(40 + seed, 10 + seed) for seed, name in enumerate(EVERYONE)}


@pytest.fixture(scope="module")
def study(tmp_path_factory):
    """Three of four organisations have trained a masked task."""
    folder, notices, chains = tmp_path_factory.mktemp("study"), [], []

    def recorded(ids):
        chains.append(RecordedLedger(ids))
        return chains[0]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("fl_chaincode.memory.MemoryLedger", recorded)  # The web pages read its blocks.
        network = network_in_memory(folder, notices, names=EVERYONE, masked_only=True)
    with network:
        network["North"].create_task("t", fl.weights_of(build), trainers=NAMES, rounds=2, masking=True)
        data = {name: records(80, seed) for seed, name in enumerate(NAMES)}
        yield network, network.train("t", data, holdout=0.3, fit=fit, **CODE), notices, folder, chains[0]


def test_a_model_is_measured_on_other_data_with_the_code_of_its_training_and_nothing_is_stored(study):
    network, result, *_ = study
    me, expected = network["North"], evaluate(result.model, TESTS["West"])
    files = {path: path.read_bytes() for path in me.private.rglob("*") if path.is_file()}

    assert me.evaluate(result.committed, TESTS["West"]) == pytest.approx(expected)
    assert {path: path.read_bytes() for path in me.private.rglob("*") if path.is_file()} == files
    assert me.evaluate(result.committed)["loss"] != pytest.approx(expected["loss"])


def test_an_organisation_that_has_not_trained_passes_its_code_or_client(study):
    network, result, *_ = study
    me, own, expected = network["West"], build(), evaluate(result.model, TESTS["West"])

    class Client:
        fit = print

        def evaluate(self, parameters, _config):
            return evaluate(parameters, TESTS["West"])["loss"], 43, {}

    assert me.evaluate(me.latest("t"), TESTS["West"], build=own, evaluate=evaluate) == pytest.approx(expected)
    assert not own[0].any()
    assert me.evaluate(me.latest("t"), client=Client()) == pytest.approx({"loss": expected["loss"]})
    with pytest.raises(fl.FabricFLError, match="needs your model and your `evaluate`"):
        me.evaluate(me.latest("t"), TESTS["West"])
    with pytest.raises(fl.FabricFLError, match="Pass the records themselves"):
        me.evaluate(me.latest("t"), 0.2)


def test_under_masked_only_all_publish_rounded_metrics_and_later_tasks_are_not_hindered(study):
    network, result, notices, *_ = study
    notices.clear()

    tested = network.evaluate_everywhere("test", result.committed, TESTS, **CODE)

    for name, own in TESTS.items():
        exact = evaluate(result.model, own)
        assert tested[name] == {"loss": round(exact["loss"], 3), "accuracy": round(exact["accuracy"], 1)}
    assert (len(tested), tested.weighted_mean, tested.number) == (4, {}, 2)
    assert [notice for notice in notices if "waits" not in notice] == []
    # Sums of four and of three would reveal an update, if these were not zeros.
    three = network.evaluate_everywhere("three", result.committed, {name: TESTS[name] for name in NAMES})
    assert three == {name: tested[name] for name in NAMES}
    assert network["West"].evaluate_everywhere("test", result.committed, TESTS["North"], **CODE) == tested
    assert "test had already ended" in notices[-1]
    with pytest.raises(fl.FabricFLError, match="test exists already, and evaluates model 2 of t"):
        network["North"].evaluate_everywhere("test", network["North"].model("t", 1), TESTS["North"])
    assert network["North"].compare("t").records  # The organisation still has its training's data.


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"metrics": "auc"}, "Give a list of names"),
        ({"evaluate": lambda *_: {"auc": 1}}, "must return a number under the name loss"),
    ],
)
def test_a_mistake_shows_before_the_task_exists(study, options, said):
    network, result, *_ = study

    with pytest.raises(fl.FabricFLError, match=said):
        network["North"].evaluate_everywhere("never", result.committed, TESTS["North"], **options)
    assert network["North"].ledger.find_task("never") is None


def test_nobody_joins_an_evaluation_whose_old_masking_would_publish_exact_metrics(study, monkeypatch):
    network, result, *_ = study
    (stop := threading.Event()).set()

    def as_first_release(spec, existing):
        return {**with_newest_versions(spec, existing), "masking": {"groups": 1}}

    with monkeypatch.context() as patch:
        patch.setattr("fabric_fl.ledger.client.with_newest_versions", as_first_release)
        with pytest.raises(fl.FabricFLError, match="your job was stopped"):
            network["North"].evaluate_everywhere("old", result.committed, TESTS["North"], stop=stop)

    with pytest.raises(fl.FabricFLError, match="has the first version of masking"):
        network["South"].evaluate_everywhere("old", result.committed, TESTS["South"], stop=stop)


def test_without_masks_a_described_model_has_exact_metrics_and_their_mean(tmp_path):
    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("t", describe_mlp([3, 1]), trainers=["North"], rounds=2)
        result = network.train("t", {"North": records(80, 0)})
        data = {name: TESTS[name] for name in NAMES}

        tested = network.evaluate_everywhere("test", result.committed, data, masking=False, metrics=["auc"])

        assert tested["East"] == pytest.approx(
            network["East"].evaluate(result.committed, data["East"]) | {"examples": 42, "auc": tested["East"]["auc"]},
            abs=1e-6,
        )
    x, y = map(np.concatenate, zip(*data.values(), strict=True))
    assert tested.weighted_mean["accuracy"] == pytest.approx(
        ((result.model.predict(x)[:, 0] > 0.5) == y).mean(), abs=1e-6
    )


def test_a_model_of_a_table_is_measured_on_another_table(tmp_path):
    def table(seed):
        x, y = records(150, seed)
        return pd.DataFrame({"age": np.rint(50 + 8 * x[:, 0]).astype(int), "sick": np.where(y, "yes", "no")})

    columns = "[{name: age, kind: number, low: 0, high: 100, usual: [34, 66]}, {name: sick, kind: yes-no}]"
    (tmp_path / "schema.yaml").write_text(f"columns: {columns}\ntarget: sick")
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        me = network["North"]
        me.create_task("t", data=tmp_path / "schema.yaml", rounds=2)
        model, other = me.train("t", table(0), holdout=0.2).committed, table(1)

        right = (me.predict(model, other[["age"]])["yes"] > 0.5) == (other["sick"] == "yes")
        assert me.evaluate(model, other)["accuracy"] == pytest.approx(right.mean())


def test_the_web_pages_show_both_kinds_of_task(study):
    network, result, _, folder, chain = study
    network.column_statistics("scales", {name: own[0] for name, own in TESTS.items()})
    network.evaluate_everywhere("shown", result.committed, TESTS, **CODE)
    with pytest.raises(fl.FabricFLError, match="has no trained model to evaluate"):
        network["North"].evaluate(network["North"].latest("scales"), TESTS["North"])
    organisation, home = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES), folder / "Org1MSP"

    with ServedPages(chain, home, organisation, desk=Workspace(home)) as pages:
        paths, answers = ["/", "/tasks", "/tasks/scales", "/tasks/shown"], {}
        for path in paths:
            answers[path] = answer = pages.ask("GET", path)
            links = re.findall(r'href="(/tasks/(?:scales|shown)[^"#]*)"', answer.body.decode(errors="replace"))
            paths += {link for link in links if not link.endswith("/audit")} - set(paths)  # That one needs peers.

    assert {path: answer.status for path, answer in answers.items() if answer.status >= 400} == {}
    assert "deviation" in answers["/tasks/scales"].text
    for path in ("/tasks/shown", "/tasks/shown/report"):
        assert "Each organisation evaluates model 2 of t on its own records. Nobody trains." in answers[path].text
        assert not re.search(r"Best: model|The newest one|1 of 1 models", answers[path].text)
    me = network["North"]
    (sent,) = (each for each in disclosures(me.ledger, me.msp_id, lambda _: None) if each.task == "shown")
    assert "1 update of zeros, which reveals nothing" in sent.what
