"""Keras 3 on the newest TensorFlow. That gets separate environments, because Keras imports it if it is there."""

import os
import shutil
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest
from fabric_programs import needs_fabric

ROOT = Path(__file__).parents[2]
UV = Path(os.environ.get("TFF_PYTHON", ROOT / ".venv/bin/python")).with_name("uv")
ENVIRONMENT = os.environ | {"PATH": f"{os.environ['PATH']}{os.pathsep}{UV.parent}", "KERAS_BACKEND": "tensorflow"}
COMMAND = ("-m", "fabric_fl.extras", "tensorflow")
NEWEST = "from importlib.metadata import version; print(version('tensorflow'))"
PROGRAM = """\
import sys
import keras
import numpy as np
import tensorflow as tf
import fabric_fl as fl

x = np.ones((20, 1), "float32")
data = dict.fromkeys(["North", "South"], tf.data.Dataset.from_tensor_slices((x, 50 * x)).batch(10))
model = keras.Sequential([keras.Input((1,)), keras.layers.Dense(1, use_bias=False, kernel_initializer="zeros")])
model.compile(keras.optimizers.SGD(0.5), "mae")
with fl.local_network(list(data), engine=sys.argv[1]) as network:
    network["North"].create_task("t", model, rounds=2, batch_size=10)
    print(network.train("t", data, holdout=data).model.get_weights()[0].item())
"""

pytestmark = [pytest.mark.release, pytest.mark.timeout(3000)]


def output_of(*command, check=True):
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert not (check and done.returncode), done.stderr
    return done.stdout if check else done.stdout + done.stderr


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """The Python of an environment without pip, in which uv has installed fabric-fl, and our command TensorFlow."""
    folder = tmp_path_factory.mktemp("uv")
    python = folder / "bin/python"
    tools = [f"{name}=={version(name)}" for name in ("hypothesis", "pytest", "pytest-timeout", "pytest-xdist", "scipy")]
    output_of(UV, "--no-config", "venv", "--python", sys.executable, folder)
    output_of(UV, "--no-config", "pip", "install", "--python", python, *tools, "--editable", ROOT)
    output_of(python, *COMMAND, "ca")  # A network of Fabric enrols its members at a CA.
    yield python
    shutil.rmtree(folder)


def test_the_checks_of_keras_hold_on_tensorflow(python):
    tests = [python, "-m", "pytest", "-q", "-W", "default", "tests/support/keras_on_tensorflow.py"]

    assert subprocess.run(tests, cwd=ROOT, check=False).returncode == 0


@pytest.mark.parametrize("engine", ["devnet", pytest.param("fabric", marks=needs_fabric)])
def test_a_model_trains_with_a_tensorflow_that_the_pin_of_protobuf_excludes(python, engine):
    assert [int(part) for part in output_of(python, "-c", NEWEST).split(".")[:2]] >= [2, 21]
    # In each of two rounds, two steps of 0.5 follow a gradient of -1.
    assert float(output_of(python, "-c", PROGRAM, engine)) == pytest.approx(2)


def test_with_pip_the_command_that_doctor_names_repairs_the_newest_tensorflow(tmp_path):
    python = tmp_path / "venv/bin/python"
    doctor = (python.with_name("fabric-fl"), "doctor", "--home", tmp_path)
    output_of(sys.executable, "-m", "venv", tmp_path / "venv")
    output_of(python, "-m", "pip", "install", "--no-compile", "tensorflow")
    newest = output_of(python, "-c", NEWEST)
    output_of(python, "-m", "pip", "install", "--no-compile", ROOT)
    load = "from fabric_fl.learning.keras.model import keras_3; keras_3()"
    assert " ".join(COMMAND) in output_of(*doctor, check=False)
    assert " ".join(COMMAND) in output_of(python, "-c", load, check=False)

    output_of(python, *COMMAND)
    output_of(python, "-m", "fabric_fl.extras", "polars")  # A later extra must not lower protobuf again.

    assert "TensorFlow" not in output_of(*doctor, check=False)
    assert output_of(python, "-c", NEWEST) == newest
    assert float(output_of(python, "-c", PROGRAM, "devnet")) == pytest.approx(2)
