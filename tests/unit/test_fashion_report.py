"""The splits of Fashion-MNIST, and what the manual says of the saved runs."""

import re
import sys

import numpy as np
import pytest

from bench import results
from bench.fashion import __main__ as command
from bench.fashion import data, report
from bench.fashion.meter import has_usual_garbage_collection
from bench.fashion.runs import COMPARISON, CONVERGENCE, DEPLOYED

LABELS = np.arange(3000) % 10


@pytest.mark.parametrize("organisations", [5, 10, 17])
@pytest.mark.parametrize("split", data.SPLITS)
def test_a_split_gives_each_image_to_one_organisation(split, organisations):
    parts = data.SPLITS[split](LABELS, organisations, 4)

    assert len(parts) == organisations
    assert sorted(np.concatenate(parts)) == list(range(len(LABELS)))
    assert ({len(set(LABELS[rows])) for rows in parts} == {2}) == (split == "two-classes")


def test_the_pages_show_the_saved_runs_and_these_have_the_current_settings():
    saved = report.read(report.FILE)
    settings = {run.key: run.settings for run in (*COMPARISON, *CONVERGENCE, *DEPLOYED)}

    assert [key for key, record in saved.items() if record["settings"] != settings.get(key)] == []
    for path, text in report.blocks(saved).items():
        assert results.block("fashion", text) in (results.ROOT / path).read_text()


def test_tables_sentences_and_the_picture_follow_from_the_runs(tmp_path):
    file = tmp_path / "runs.json"
    seconds = {"fabric-fl": [90, 55, 60], "steps": [40], "tff": [200], "flower": [80], "fabric": [150, 130, 170]}
    seconds |= {"own-pytorch": [110], "flower-pytorch": [100], "plain": [56], "flower-secagg": [128]}
    starts = {"fabric-fl": [10, 5, 10], "fabric": [50, 40, 40]}
    last = {"fedadam": 0.88, "pooled": 0.7, "tff": 0.83, "flower-pytorch": 0.812}
    for run in (*COMPARISON, *CONVERGENCE):
        best = 0.9 if run.name == "pooled" else 0.5
        accuracy = [] if run.name == "steps" else [best] * 5 + [last.get(run.name, 0.8 + run.seed / 100)] * 5
        measured = {"seconds": seconds.get(run.name, [70]), "processor_seconds": [99], "megabytes": [1200]}
        measured |= {"start_seconds": starts.get(run.name, [1]), "processes": [2], "commit": run.name == "one-process"}
        rounds = 11 if run.key == "scaffold/two-classes/0" else 10
        report.save(file, run.key, measured | {"accuracy": accuracy, "settings": {"rounds": rounds}, "version": "1.2"})

    printed, pages = report.write(file), report.blocks(report.read(file))

    assert "| Keras: fabric-fl, built-in training | 0.75 (≤ 0.75) | 1.00 (≤ 1) | +0.00 (± 0.5) |" in printed
    assert "| Keras: fabric-fl, your own `fit` | 0.88 (≤ 0.9) |" in printed
    assert "| PyTorch: fabric-fl, your own `fit` | 1.10 (≤ 1.05, **missed**) | 1.00 (≤ 1) | -1.20 (" in printed
    assert "plain updates | 0.70 (≤ 0.6, **missed**) |" in printed
    ratios = re.findall(r"\d\.\d\d", pages["README.md"])[:8]
    assert ratios == ["0.47", "0.44", "0.75", "0.70", "0.88", "0.88", "1.88", "1.10"]
    assert "SecAgg+: 0.47 (≤ 0.6)." in printed
    assert (
        "40 s with Hyperledger Fabric and 10 s with devnet, the job takes 2.00 times"
        in pages["docs/measurements/measured.md"]
    )
    assert "`processes=2`, and Flower with 2 actors" in pages["docs/measurements/measured.md"]
    assert "without `processes` |" not in pages["docs/measurements/measured.md"], "it was measured at another commit"
    assert "| Keras: Flower's simulation | 80.0% | 80 s | 99 s | 1.2 GB |" in pages["docs/measurements/measured.md"]
    assert "built-in training | 80.0% | 60 s (55 to 90) | 99 s | 1.2 GB |" in pages["docs/measurements/measured.md"]
    assert "81.0% with fabric-fl and 83.0% with TensorFlow Federated" in pages["docs/measurements/measured.md"]
    assert "With version 1.2, ten organisations" in pages["docs/measurements/measured.md"]
    assert "row reach 90.0%" in pages["docs/measurements/measured.md"]
    assert "| SCAFFOLD | 80.0% after 10 rounds | diverged after 10 rounds |" in pages["docs/measurements/measured.md"]
    assert "start with FedAdam: `training: {optimizer: sgd," in pages["docs/measurements/measured.md"]
    assert "With two classes each, FedAdam ended highest" in pages["docs/measurements/measured.md"]
    assert [path.name for path in tmp_path.glob("*.png")] == ["convergence.png"]


def test_deployments_are_shown_only_together():
    saved, seconds = {}, {"deployed-own-code": [130, 120, 90], "flower-clients": [80], "flare": [150]}
    for run in reversed(DEPLOYED):
        assert not any(report.blocks(saved).values())
        saved[run.key] = {"seconds": seconds.get(run.name, [500]), "accuracy": [0.8], "commit": "a", "version": "1.2"}
        saved[run.key] |= {"first_model_seconds": [30], "processor_seconds": [200], "idle_cores": [0.125, 0.3, 0.1]}

    pages = report.blocks(saved)

    assert "| a job, deployed on Fabric | Flower's quickest clients |  | 1.50 |" in pages["README.md"]
    assert "own `fit` | 80.0% | 120 s (90 to 130) | 30 s | 200 s | 0.12 |" in pages["bench/results.md"]
    saved[DEPLOYED[-1].key]["commit"] = "b"
    assert not any(report.blocks(saved).values())


def test_an_algorithm_is_recommended_only_after_all_have_run_and_not_if_it_diverged():
    saved, last = {}, {"scaffold": [0.9] * 6, "fedprox": [0.85] * 10}
    for run in (run for run in CONVERGENCE if run.split == "dirichlet"):
        assert not any(report.blocks(saved).values())
        saved[run.key] = {"accuracy": last.get(run.name, [0.8] * 10), "settings": {"rounds": 10}, "version": "1.2"}

    pages = report.blocks(saved)

    assert "start with FedProx" in pages["docs/measurements/measured.md"]
    assert "batch_size: 64" in pages["docs/measurements/measured.md"]
    assert "5.0 points ahead of the worst.\n" in pages["docs/measurements/measured.md"]
    assert "two classes" not in pages["docs/measurements/measured.md"]


@pytest.mark.parametrize("name", ["flower", "flower-pytorch"])
@pytest.mark.parametrize("has_unshare", [True, False])
def test_flower_is_skipped_where_it_cannot_be_confined_to_loopback(name, has_unshare, tmp_path, monkeypatch, capsys):
    if has_unshare:
        (tmp_path / "unshare").write_text("#!/bin/sh\nexit 1\n")
        (tmp_path / "unshare").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("FLOWER_PYTHON" if name == "flower" else "FLOWER_PYTORCH_PYTHON", "/bin/false")
    monkeypatch.setattr(command.signal, "signal", lambda *_: None)
    monkeypatch.setattr(command, "measure", lambda *_: pytest.fail("Flower was started"))
    monkeypatch.setattr(sys, "argv", ["fashion", "--only", name, "--results", str(tmp_path / "runs.json")])

    command.main()

    assert f"skipping {name}/dirichlet/0: Ray runs only in a network namespace" in capsys.readouterr().err


def test_repeated_runs_take_turns_and_continue_after_an_interruption(tmp_path, monkeypatch):
    file, measured = tmp_path / "runs.json", []

    def measure(run, *_):
        if len(measured) == 3:
            measured.append("interrupted")
            raise KeyboardInterrupt
        measured.append(run.name)
        costs = dict.fromkeys(("seconds", "processor_seconds", "megabytes"), len(measured))
        return costs | {"other_processor_seconds": 0, "accuracy": [len(measured) / 10]}

    monkeypatch.setattr(command.signal, "signal", lambda *_: None)
    monkeypatch.setattr(command, "measure", measure)
    monkeypatch.setattr(command, "run_conditions", lambda: {"commit": "first"})
    arguments = ["fashion", "--only", "fabric-fl", "steps", "one-process", "--seed", "0", "--results", str(file)]
    monkeypatch.setattr(sys, "argv", arguments)
    with pytest.raises(KeyboardInterrupt):
        command.main()
    command.main()

    assert measured == ["fabric-fl", "steps", "one-process", "interrupted", *["fabric-fl", "steps"] * 2]
    assert report.read(file)["fabric-fl/dirichlet/0"]["seconds"] == [1, 5, 7]
    assert "| Keras: fabric-fl, built-in training | 50.0% | 5 s (1 to 7) |" in report.write(file)

    monkeypatch.setattr(sys, "argv", [*arguments, "--again", "--times", "1"])
    command.main()

    assert report.read(file)["fabric-fl/dirichlet/0"]["seconds"] == [9]

    monkeypatch.setattr(command, "run_conditions", lambda: {"commit": "second"})
    monkeypatch.setattr(sys, "argv", arguments)
    command.main()

    assert report.read(file)["fabric-fl/dirichlet/0"]["seconds"] == [12, 15, 17]
    assert report.read(file)["one-process/dirichlet/0"]["commit"] == "second"


def test_the_targets_compare_only_runs_of_one_commit(tmp_path, monkeypatch):
    measured = []

    def measure(run, *_):
        measured.append(run.name)
        costs = dict.fromkeys(("seconds", "processor_seconds", "megabytes"), 1)
        return costs | {"other_processor_seconds": 0, "accuracy": [0.5]}

    def run_at(commit, *names):
        monkeypatch.setattr(command, "run_conditions", lambda: {"commit": commit})
        options = ["--times", "1", "--results", str(tmp_path / "runs.json"), "--only", *names]
        monkeypatch.setattr(sys, "argv", ["fashion", "targets", *options])
        command.main()

    monkeypatch.setattr(command.signal, "signal", lambda *_: None)
    monkeypatch.setattr(command, "measure", measure)
    run_at("first", "fabric-fl")
    run_at("second", "fabric-fl", "own-code")
    run_at("third", "fabric-fl", "own-code")

    assert measured == ["fabric-fl", "fabric-fl", "own-code"]


@pytest.mark.parametrize(("startup", "is_usual"), [("import gc", True), ("import gc; gc.set_threshold(50_000)", False)])
def test_a_python_that_collects_garbage_less_often_is_recognised(startup, is_usual, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(startup)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))

    assert has_usual_garbage_collection(sys.executable) == is_usual
