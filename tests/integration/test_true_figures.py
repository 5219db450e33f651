"""Histories, commands and reports say who has measured a figure and how precise it is; `best` chooses by any."""

import html
import re

import numpy as np
import pytest
from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.learning.errors import OptionError

NAMES = ["North", "South", "East"]
MODEL = {"w": np.zeros(1, "f4")}  # Its weight is the model's number.
AUC = [0.5, 0.68, 0.83, 0.75]


def fit(model, _job):
    return {"w": model["w"] + 1}


def evaluate(model, site):
    number = float(model["w"][0])
    auc = {"North": float(np.interp(number, range(4), AUC)), "South": 0.9, "East": np.nan}[site]
    metrics = {"loss": 1 + (number - 1) ** 2 / 50, "accuracy": 0.91, "auc": auc, "dice": number / 10, "own": 0.3}
    return metrics | {"f1": 0.4 if site == "South" else None}


OWN = {"holdout": {name: name for name in NAMES}, "model": MODEL, "fit": fit, "evaluate": evaluate, "examples": 40}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES) as started:
        yield started


@pytest.fixture(scope="module")
def plain(network):
    stop = {"metric": "auc", "direction": "max", "patience": 5}
    network["North"].create_task(
        "plain", fl.weights_of(MODEL), rounds=3, metrics=["auc", "dice", "f1"], stop=stop, masking=False
    )
    notices = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(network["East"]._member, "notify", notices.append)
        return network.train("plain", **OWN), notices


@pytest.fixture(scope="module")
def masked(network):
    network["North"].create_task("masked", fl.weights_of(MODEL), rounds=2, masking={"groups": 1})
    return network.train("masked", **OWN)


def run(network, *words):
    done = CliRunner().invoke(main, [*map(str, words), "--profile", str(network["North"].profile)])
    assert done.exit_code == 0, done.output
    return done


def test_a_site_that_cannot_measure_the_metric_of_stop_is_left_out_of_it_and_is_told_once(plain):
    result, notices = plain

    assert [row["auc"] for row in result.history] == AUC[1:]  # the lower of North's and South's
    assert "auc is without East, which gave no such figure." in str(result.history)
    assert result.history.by_organisation().mean["auc"] == pytest.approx((0.75 + 0.9) / 2)
    assert len([notice for notice in notices if notice.startswith("East has no auc for model 1 of plain")]) == 1


def test_one_sites_figure_is_not_called_the_median(plain):
    shown = str(plain[0].history)

    assert "0.4000 (only South)" in shown
    assert shown.endswith("Local, measured only by North and not published: own.")


def test_best_chooses_by_the_loss_or_by_any_metric(network, plain):
    me = network["South"]
    choices = [{}, {"metric": "auc"}, {"metric": "dice", "direction": "max"}, {"metric": "accuracy"}]

    assert [me.best("plain", **choice).number for choice in choices] == [1, 2, 3, 1]
    assert me.best("plain", metric="dice").number == 3
    with pytest.raises(OptionError, match="no validator has published own"):
        me.best("plain", metric="own")


def test_an_export_names_the_model_that_the_metric_of_stop_would_choose(network, plain, tmp_path):
    export = ("models", "export", "plain", "--out", tmp_path / "model.npz")

    assert "plain stops by auc, and by that model 2 is the best: `--by auc`." in run(network, *export).stderr
    assert "has model 2 of plain" in run(network, *export, "--by", "auc").stderr


def test_a_rounded_accuracy_shows_its_precision_in_python(network, masked):
    for table in (masked.history, masked.history.by_organisation()):
        assert "≈1.0" in str(table)
        assert "1.000" not in str(table)
        assert "accuracy to steps of up to 0.2, so ±0.1; loss to three digits." in str(table)
    assert "±0.1" in network["East"].history("masked").attrs["rounding"]


@pytest.mark.parametrize("command", [("round", "list"), ("round", "watch"), ("scores",)])
def test_a_rounded_accuracy_shows_its_precision_in_commands(network, masked, command):
    shown = run(network, *command, "masked").output

    assert "≈1.0" in shown
    assert "accuracy to steps of up to 0.2, so ±0.1" in shown


def test_the_report_gives_the_range_of_a_rounded_accuracy(network, masked, tmp_path):
    run(network, "report", "masked", "--out", tmp_path / "report.html")
    page = html.unescape(re.sub("<[^>]+>", "", (tmp_path / "report.html").read_text()))

    assert "right for between 90 and 100 of 100 examples" in page
    assert "accuracy to steps of up to 0.2, so ±0.1" in page
