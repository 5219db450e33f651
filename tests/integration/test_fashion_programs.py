"""The benchmark and the example on Fashion-MNIST run, here on a few made-up images."""

import gzip
import json
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from expected_warnings import require_expected_warnings
from fabric_programs import skip_without_fabric
from soaking import SOAKING

from fabric_fl.learning.tff.runtime import tensorflow

pytestmark = pytest.mark.tff

ROOT = Path(__file__).parents[2]


def made_up(count):
    """Return images in which the position of a white bar is the class, and their labels."""
    labels = np.arange(count, dtype=np.uint8) % 10
    images = np.zeros((count, 28, 28), np.uint8)
    for row in (4, 5):
        images[np.arange(count), 2 * labels + row] = 255
    return images, labels


@pytest.fixture
def folder(tmp_path):
    for part, count in (("train", 300), ("t10k", 20)):
        images, labels = made_up(count)
        (tmp_path / f"{part}-images-idx3-ubyte.gz").write_bytes(gzip.compress(bytes(16) + images.tobytes()))
        (tmp_path / f"{part}-labels-idx1-ubyte.gz").write_bytes(gzip.compress(bytes(8) + labels.tobytes()))
    return tmp_path


@pytest.mark.soak
def test_a_run_is_measured_once_and_saved(folder):
    names = ["fabric-fl", *(["tff", "steps", "masked", "own-code", "keras"] if SOAKING else [])]
    command = [sys.executable, "-m", "bench.fashion", "--only", *names, "--seed", "0", "--rounds", "2"]
    command += ["--organisations", "3", "--times", "1", "--folder", str(folder), "--results", str(folder / "runs.json")]

    first, second = (subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False) for _ in range(2))

    assert first.returncode == 0, first.stderr
    assert (first.stderr.count("measuring"), second.stderr.count("measuring")) == (len(names), 0)
    assert "| Keras: fabric-fl, built-in training |" in second.stdout
    saved = json.loads((folder / "runs.json").read_text())["fabric-fl/dirichlet/0"]
    assert len(saved["accuracy"]) == 1
    assert saved["megabytes"][0] > 200  # TensorFlow alone takes that much.


@pytest.mark.fabric
@skip_without_fabric
def test_a_deployment_on_fabric_is_timed_from_its_submission(folder):
    command = [sys.executable, "-m", "bench.fashion", "deployed", "--only", "deployed", "--rounds", "2"]
    command += ["--organisations", "3", "--times", "1", "--folder", str(folder), "--results", str(folder / "runs.json")]

    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert ended.returncode == 0, ended.stderr
    saved = json.loads((folder / "runs.json").read_text())["deployed/dirichlet/0"]
    assert 0 < saved["first_model_seconds"][0] < saved["seconds"][0]
    assert saved["idle_cores"][0] > 0


def test_a_run_ends_at_its_time_limit(folder):
    command = [sys.executable, "-m", "bench.fashion", "--only", "fabric-fl", "--limit", "0.1"]
    command += ["--folder", str(folder), "--results", str(folder / "runs.json")]

    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert (ended.returncode, "took longer than --limit, 0.1 s" in ended.stderr) == (1, True)


def test_a_run_on_other_images_does_not_reach_the_manual(folder):
    command = [sys.executable, "-m", "bench.fashion", "--only", "fabric-fl", "--limit", "0.1", "--folder", str(folder)]

    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert (ended.returncode, "does not hold all of Fashion-MNIST" in ended.stderr) == (2, True)


@pytest.mark.parametrize("has_package", [True, False])
def test_the_example_reads_debians_folder_or_asks_keras(folder, has_package, monkeypatch, capsys, caplog):
    monkeypatch.setattr(tensorflow().keras.datasets.fashion_mnist, "load_data", lambda: (made_up(200), made_up(20)))
    text = (ROOT / "examples" / "fashion.py").read_text().replace("SHOPS, ROUNDS = 10, 10", "SHOPS, ROUNDS = 3, 1")
    text = text.replace("/usr/share/datasets/fashion-mnist", str(folder if has_package else folder / "missing"))
    names = {}

    exec(text if has_package else text.partition("with fl.local_network")[0], names)

    assert names["x"].dtype == np.float32
    assert np.array_equal(names["x"][..., 0], made_up(300 if has_package else 200)[0] == 255)
    assert sum(len(labels) for _, labels in names["data"].values()) == len(names["y"])
    assert ("accuracy on the test images: 0." in capsys.readouterr().out) == has_package
    require_expected_warnings(["examples/fashion.py"] * has_package, caplog.text)
