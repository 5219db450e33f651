"""PyTorch and Keras 3 train in tasks: each has its tests in tests/libraries, and an environment of its own."""

import json
import subprocess

import numpy as np
import pytest
from devnet_tasks import three_organisations
from keras_2_models import write_models
from library_environments import ROOT, environment, other_python, run_cases, variables_there
from soaking import SOAKING

from fabric_fl.aggregation import encode, write
from fabric_fl.blobs import BlobStore
from fabric_fl.learning import TFFTrainer, TrainingTask
from fabric_fl.learning.models.defaults import describe_image_model
from hlf.profile import ConnectionProfile

KERAS = ("keras>=3.9", "jax")
TORCH = ("torch", "peft", "safetensors", "onnx", "onnxscript", "onnxruntime")
at_length = pytest.mark.skipif(
    not SOAKING, reason="`make soak` trains large models, and with several libraries at once"
)


def test_pytorch_cases_pass():
    run_cases("torch_cases", *TORCH)


def test_pytorch_step_check_cases_pass():
    run_cases("torch_step_cases", *TORCH)


def test_pytorch_script_cases_pass():
    run_cases("torch_script_cases", *TORCH)


def test_own_code_with_pytorch():
    run_cases("own_torch_cases", *TORCH)


def test_released_tasks_with_pytorch():
    run_cases("released_torch_cases", *TORCH)


def test_own_code_with_keras_3():
    run_cases("own_keras_cases", *KERAS)


def test_a_masked_task_on_the_newest_python():
    run_cases("newest_python_cases", "torch", interpreter=other_python("3.13"))


def test_keras_3_cases_pass_against_results_of_tensorflow_federated(tmp_path):
    """It has to train as TensorFlow Federated does, which cannot be installed beside it."""
    random = np.random.default_rng(3)
    x, y = random.normal(size=(42, 10, 10, 1)).astype(np.float32), random.integers(0, 3, 42)
    described = describe_image_model(10, 10, classes=3)
    task = TrainingTask("keras", described.architecture, described.loss, "sgd", "0.05", 2, 8, 10_000)
    trainer = TFFTrainer((x[:20], y[:20]), holdout=(x[20:], y[20:]), path="in-process")
    np.save(tmp_path / "update.npy", trainer.train(task, described.initial, 7).delta.flat())
    facts = {
        "architecture": described.architecture,
        "loss": trainer.evaluate(task, described.initial)["loss"],
        "task_loss": described.loss,
    }
    (tmp_path / "facts.json").write_text(json.dumps(facts))
    (tmp_path / "initial.safetensors").write_bytes(encode(described.initial))
    trainer.close()
    write_models(tmp_path)

    run_cases("keras_cases", *KERAS, BY_TFF=str(tmp_path))


@pytest.mark.soak
@at_length
def test_adapters_on_a_pretrained_model():
    run_cases("pretrained_cases", *TORCH)


@pytest.mark.soak
@at_length
def test_tensorflow_federated_and_keras_3_train_one_model(tmp_path):
    """One hospital has TensorFlow Federated, two have Keras 3; each has 300 scans of all digits."""
    from sklearn.datasets import load_digits

    python = environment(KERAS)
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
        program = [python, "tests/libraries/keras_participant.py"]
        others = [
            subprocess.Popen(
                [*program, tasks.folder(name), file], cwd=ROOT, env=variables_there(), stdout=subprocess.PIPE, text=True
            )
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
