"""Organisations with TensorFlow Federated and with Keras 3, which need separate environments, share a task."""

import json
import os
import subprocess
from pathlib import Path

import numpy as np
import pytest
from devnet_tasks import three_organisations
from soaking import SOAKING

from fabric_fl.aggregation import write
from fabric_fl.blobs import BlobStore
from fabric_fl.learning import TFFTrainer
from fabric_fl.learning.models.defaults import describe_image_model
from hlf.profile import ConnectionProfile

ROOT = Path(__file__).parents[2]
WITH_KERAS_3 = ROOT / ".venv-libraries/bin/python"


@pytest.mark.soak
@pytest.mark.skipif(not SOAKING, reason="`make soak` trains with several libraries at once")
def test_tensorflow_federated_and_keras_3_train_one_model(tmp_path, record_property):
    """One hospital has TensorFlow Federated, two have Keras 3; each has 300 scans of all digits."""
    from sklearn.datasets import load_digits

    record_property("count", 1)
    x, y = load_digits(return_X_y=True)
    x = np.kron(x.reshape(-1, 8, 8) / 16, np.ones((2, 2))).astype(np.float32)[..., np.newaxis]
    files = []
    for number in range(3):
        own = slice(300 * number, 300 * number + 300)
        files.append(tmp_path / f"{number}.npz")
        np.savez(files[-1], x=x[own], y=y[own], x_holdout=x[1500:], y_holdout=y[1500:])
    described = describe_image_model(16, 16, classes=10)
    file = write(described.initial, tmp_path / "initial.safetensors")
    with three_organisations() as tasks:
        BlobStore(ConnectionProfile.load(tasks.folder("Org1MSP")).participant.store).put(file.path, file.digest)
        tasks.create(
            "scans",
            described.to_spec(file),
            masking={"groups": 1},
            scoring={"rule": "none"},
            rounds=12,
            training={"optimizer": "adam", "learning_rate": "0.005", "epochs": 2, "batch_size": 16},
        )
        with np.load(files[0]) as arrays:
            trainer = TFFTrainer((arrays["x"], arrays["y"]), holdout=(arrays["x_holdout"], arrays["y_holdout"]))
        program = [WITH_KERAS_3, ROOT / "tests/libraries/keras_participant.py"]
        variables = os.environ | {"KERAS_BACKEND": "jax", "OMP_NUM_THREADS": "1"}
        others = [
            subprocess.Popen([*program, tasks.folder(name), file], env=variables, stdout=subprocess.PIPE, text=True)
            for name, file in (("Org2MSP", files[1]), ("Org3MSP", files[2]))
        ]
        try:
            with tasks.participant("Org1MSP", trainer=trainer) as me:
                model = me.run("scans")
                right = me.evaluate(model)["accuracy"]
            said = [json.loads(process.communicate()[0]) for process in others]
        finally:
            for process in others:
                process.kill()
                process.wait()
                process.stdout.close()
    assert {answer["digest"] for answer in said} == {model.digest}
    assert min(right, *(answer["accuracy"] for answer in said)) > 0.75
