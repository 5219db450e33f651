"""`fabric-fl models export`: a committed model in formats that load without fabric-fl."""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import sys
import tarfile
import zipfile
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner, Result
from devnet_tasks import ORGANISATIONS, Tasks, three_organisations
from tff_tasks import run_program

from fabric_fl.aggregation import ModelBlob, Tensors, write
from fabric_fl.blobs import BlobStore
from fabric_fl.cli import main
from fabric_fl.learning import TrainingTask, TrainResult
from hlf.profile import ConnectionProfile

pytestmark = pytest.mark.tff

TASK = "task-1"  # as the page calls it
LAYERS = [("InputLayer", {"batch_input_shape": [None, 4], "dtype": "float32"}), ("Dense", {"units": 1})]
ARCHITECTURE = json.dumps(
    {
        "class_name": "Sequential",
        "config": {"name": "s", "layers": [{"class_name": name, "config": config} for name, config in LAYERS]},
    },
    separators=(",", ":"),
    sort_keys=True,
)
INITIAL = Tensors.in_order([("dense/kernel", np.ones((4, 1), np.float32)), ("dense/bias", np.zeros(1, np.float32))])

WITH_KERAS = """
import json, sys
import tensorflow as tf
rows, *files = sys.argv[1:]
models = [tf.keras.models.load_model(file) for file in files]
print(json.dumps([model(tf.constant(json.loads(rows))).numpy().tolist() for model in models]))
assert not any(name.startswith("fabric_fl") for name in sys.modules)
"""

PAGE = "".join(
    (Path(__file__).parents[2] / "docs" / name).read_text() for name in ("audit/verification.md", "train/tff.md")
)
_, *COMMANDS = re.findall(r"^```sh\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
(THEIR_PROGRAM,) = re.findall(r"^```python\n(process = tff\S+fed_avg\(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
WITH_TFF = f"""
import asyncio, json, os, sys
import tensorflow as tf, tensorflow_federated as tff
os.chdir(os.path.dirname(sys.argv[1]))
def model_fn():
    model = tf.keras.Sequential([tf.keras.layers.InputLayer((4,)), tf.keras.layers.Dense(1)])
    spec = tf.TensorSpec((None, 4)), tf.TensorSpec((None, 1))
    return tff.learning.models.from_keras_model(model, loss=tf.keras.losses.MeanSquaredError(), input_spec=spec)
datasets = [tf.data.Dataset.from_tensors((tf.zeros((1, 4)), tf.zeros((1, 1))))]
{THEIR_PROGRAM}
state, version = asyncio.run(manager.load_latest(process.initialize()))
lists = [[array.tolist() for array in arrays] for arrays in
         (state.global_model_weights.trainable, state.finalizer["accumulator"])]
assert not any(name.startswith("fabric_fl") for name in sys.modules)
print(json.dumps([version, *lists]), flush=True)
os._exit(0)
"""


class Drifting:
    """A trainer whose update is known beforehand, and that needs no TensorFlow."""

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        assert task.kind == "keras"

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        kernel = np.array([[0.5], [0.25], [-0.5], [0]], np.float32)
        return TrainResult(Tensors.in_order([("dense/kernel", kernel), ("dense/bias", np.full(1, -1, np.float32))]), 10)

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        return {"loss": 0.0}

    def close(self) -> None: ...


@pytest.fixture(scope="module")
def tasks(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tasks]:
    with three_organisations() as running:
        file = write(ModelBlob(INITIAL), tmp_path_factory.mktemp("initial") / "initial")
        BlobStore(ConnectionProfile.load(running.folder("Org1MSP")).participant.store).put(file.path, file.digest)
        described = {"kind": "keras", "architecture": ARCHITECTURE, "loss": "mean_squared_error"}
        running.create(
            TASK,
            described | {"initial": file.digest, "size": file.size},
            rounds=2,
            server={"step": "fedavgm", "learning_rate": "1", "momentum": "0.5"},
            scoring={"rule": "none", "cap_percent": 200},
        )
        honest = running.participant
        running.participant = lambda msp_id: honest(msp_id, trainer=Drifting())
        with running.running(TASK, *ORGANISATIONS):
            pass
        yield running


def command(tasks: Tasks, *arguments: str | Path) -> Result:
    """Run a command of Org2MSP's here, where TensorFlow is loaded; the page's commands run as processes below."""
    return CliRunner().invoke(main, [*map(str, arguments), "--profile", str(tasks.folder("Org2MSP"))])


def export(tasks: Tasks, *arguments: str | Path) -> Result:
    return command(tasks, "models", "export", TASK, *arguments)


def printed(program: str, *arguments: str) -> object:
    """Run a program that knows nothing of this project."""
    command = [sys.executable, "-W", "ignore", "-c", program, *arguments]
    return json.loads(subprocess.run(command, capture_output=True, text=True, check=True).stdout)


# Worked out by hand: d = (0.5, 0.25, -0.5, 0), bias -1 in both rounds; m = d, then 1.5 d; w = 1 - d - 1.5 d.
KERNEL_1, KERNEL_2 = [0.5, 0.75, 1.5, 1.0], [-0.25, 0.375, 2.25, 1.0]
BIAS_2 = 2.5
MOMENTUM_2 = [0.75, 0.375, -0.75, 0]  # 1.5 d


def test_the_models_are_those_worked_out_by_hand(tasks: Tasks) -> None:
    ledger = tasks.ledgers["Org1MSP"]
    for number, kernel in ((1, KERNEL_1), (2, KERNEL_2)):
        blob = tasks.folder("Org1MSP") / "blobs" / ledger.model(TASK, number).digest
        assert blob.read_bytes()[-20:-4] == np.float32(kernel).tobytes()


def test_a_committed_model_and_one_rebuilt_without_a_member_are_exported_as_plain_keras(
    tasks: Tasks, tmp_path: Path
) -> None:
    """All updates of this task are equal, and so is what the others' come to."""
    newest, rebuilt = str(tmp_path / "newest.keras"), str(tmp_path / "rebuilt.keras")
    done = export(tasks, "--out", newest, "--format", "json")
    assert done.exit_code == 0, done.stderr
    digest = tasks.ledgers["Org1MSP"].latest_model(TASK).digest
    checksum = hashlib.sha256(Path(newest).read_bytes()).hexdigest()
    assert json.loads(done.stdout) == {"task": TASK, "model": 2, "digest": digest, "file": newest, "sha256": checksum}
    assert "carries no proof" in done.stderr
    with zipfile.ZipFile(newest) as archive:
        assert json.loads(archive.comment)["fabric-fl.digest"] == digest
    done = command(tasks, "audit", "replay", TASK, "--without", "Org3MSP", "--output", rebuilt)
    assert done.exit_code == 0, done.stderr
    assert "Org1MSP, Org2MSP\n" in done.stdout
    assert {path.name for path in tmp_path.iterdir()} == {"newest.keras", "rebuilt.keras", "rebuilt.state.safetensors"}
    rows = np.eye(4, dtype=np.float32).tolist()
    expected = [[weight + BIAS_2] for weight in KERNEL_2]
    assert printed(WITH_KERAS, json.dumps(rows), newest, rebuilt) == [expected, expected]


def test_a_keras_model_verifies_as_npz_and_its_arrays_are_in_the_order_of_set_weights(
    tasks: Tasks, tmp_path: Path
) -> None:
    assert export(tasks, "--out", tmp_path / "model.npz").exit_code == 0

    assert CliRunner().invoke(main, ["models", "verify", str(tmp_path / "model.npz")]).exit_code == 0
    with np.load(tmp_path / "model.npz") as arrays:
        assert [array.ravel().tolist() for array in arrays.values()] == [KERNEL_2, [BIAS_2]]


def roots(tasks: Tasks, file: Path) -> bytes:
    """The roots of all organisations and of the orderer, which the page's reader has from elsewhere."""
    assert command(tasks, "audit", "export", TASK, file).exit_code == 0
    with tarfile.open(file) as read:
        files = [read.extractfile(member) for member in read if member.name.startswith("certificates/")]
        return b"".join(file.read() for file in files if file is not None)


def test_every_command_of_the_page_runs_and_tff_goes_on_from_what_the_last_one_wrote(
    tasks: Tasks, tmp_path: Path
) -> None:
    (tmp_path / ".network").symlink_to(tasks.network.directory)
    (tmp_path / "roots.pem").write_bytes(roots(tasks, tmp_path / "before.tar"))
    programs = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    by_hand = {**os.environ, "PATH": programs, "FABRIC_FL_PROFILE": str(tasks.folder("Org2MSP"))}
    done = subprocess.run(
        ["sh", "-e"], cwd=tmp_path, env=by_hand, input="".join(COMMANDS), capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert len(COMMANDS) == 5
    assert re.search(r"^holds", done.stdout, re.MULTILINE), done.stdout
    assert {"task-1.tar", "rebuilt.safetensors", "rebuilt.state.safetensors", "state"} < {
        path.name for path in tmp_path.iterdir()
    }

    folder = tmp_path / "state"
    weights = [[[weight] for weight in KERNEL_2], [BIAS_2]]
    assert json.loads(run_program(WITH_TFF, tmp_path, folder)) == [2, weights, [[[m] for m in MOMENTUM_2], [-1.5]]]

    again = export(tasks, "--as", "tff", "--out", folder, "--number", "1")
    assert again.exit_code == 1
    assert "FL-EXPORT-EXISTS" in again.stderr
    assert [path.name for path in folder.iterdir()] == ["program_state_2"]


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        ((), "Missing option '--out'"),
        (("--out", "model.h5"), "choose a name that ends in .flmodel or .keras or .safetensors or .npz"),
        (("--out", "model.onnx"), "choose a name that ends in .flmodel or .keras"),
        (("--out", "model.onnx", "--as", "onnx"), "which is not exported as onnx"),
        (("--out", "model.h5", "--as", "keras"), "with --as keras, choose a name that ends in .keras"),
        (("--out", "model.keras", "--as", "tff"), "a folder, not a .keras file"),
        (("--out", "missing/model", "--as", "tff"), "there is no folder"),
        (("--out", "missing/model.keras"), "FL-OUTPUT-FILE"),
        (("--out", "model", "--as", "tff", "--number", "9"), "FL-MODEL-UNKNOWN"),
        (("--out", "model.keras", "--number", "9"), "FL-MODEL-UNKNOWN"),
    ],
)
def test_an_invalid_export_is_reported_and_writes_no_file(
    tasks: Tasks, tmp_path: Path, arguments: tuple[str, ...], complaint: str
) -> None:
    done = export(tasks, *(str(tmp_path / argument) if "model" in argument else argument for argument in arguments))
    assert done.exit_code in (1, 2)
    assert complaint in done.stderr
    assert list(tmp_path.iterdir()) == []
