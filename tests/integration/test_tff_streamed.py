"""Data that take more than a quarter of the memory: TensorFlow is given a batch at a time."""

import gc

import numpy as np
import pytest
from logged import warning_texts
from tff_tasks import data, keras_model, task_of

from fabric_fl.learning import DataError, TFFTrainer, describe_keras_model
from fabric_fl.learning.tff import datasets as tff_data
from fabric_fl.learning.tff import trainer as tff_trainer
from fabric_fl.learning.tff.runtime import libraries
from fl_chaincode.records import PrivacySpec

pytestmark = pytest.mark.tff


@pytest.fixture(scope="module")
def description():
    return describe_keras_model(keras_model(), "binary_crossentropy")


@pytest.fixture
def folder(tmp_path):
    x, y = data(500)
    np.save(tmp_path / "x.npy", x)
    np.save(tmp_path / "y.npy", y)
    return tmp_path


def test_batches_from_a_file_give_the_bits_of_tensors_in_memory(folder, description, monkeypatch, caplog):
    task = task_of(description, epochs=2, batch_size=32)
    whole = TFFTrainer(data(500), holdout=data(500), path="in-process")
    expected = whole.train(task, description.initial, 5)
    monkeypatch.setattr(tff_trainer, "memory", lambda: 4 * 500 * 6 * 4 - 1)
    streamed = TFFTrainer(folder, holdout=folder)
    update = streamed.train(task, description.initial, 5)
    streamed.train(task, description.initial, 6)
    assert update.delta.flat().tobytes() == expected.delta.flat().tobytes()
    assert [message for message in warning_texts(caplog) if "quarter" in message] == [
        "the data take more than a quarter of the memory: batches are read when they are needed"
    ]
    assert streamed.evaluate(task, description.initial) == whole.evaluate(task, description.initial)

    np.save(folder / "x.npy", data(400)[0])
    with pytest.raises(DataError, match=r"x.npy has changed"):
        streamed.train(task, description.initial, 7)


def test_a_large_dataset_is_cached_in_the_private_folder_until_the_trainer_closes(tmp_path, description, monkeypatch):
    for module in (tff_data, tff_trainer):
        monkeypatch.setattr(module, "memory", lambda: 1000)
    task = task_of(description, epochs=1)
    dataset = libraries().tf.data.Dataset.from_tensor_slices(data(100)).batch(7)
    trainer = TFFTrainer(dataset)
    trainer.keep_in(tmp_path)
    update = trainer.train(task, description.initial, 5)
    assert {path.stat().st_size for path in tmp_path.glob("*/0.npy")} == {128 + 100 * 6 * 4}
    monkeypatch.undo()
    expected = TFFTrainer(data(100), path="in-process").train(task, description.initial, 5)
    assert update.delta.flat().tobytes() == expected.delta.flat().tobytes()
    trainer.close()
    del trainer
    gc.collect()
    assert not list(tmp_path.glob("*/0.npy"))


def test_dp_sgd_on_streamed_data_gives_the_same_update_as_in_memory(folder, description, monkeypatch):
    silent = PrivacySpec(batches=1, clip="0.3", noise="0.000000000001")  # what nobody could see
    task = task_of(description, epochs=1, batch_size=32, privacy=silent)
    expected = TFFTrainer(data(500)).train(task, description.initial, 5).delta.flat()
    monkeypatch.setattr(tff_trainer, "memory", lambda: 1000)
    update = TFFTrainer(folder).train(task, description.initial, 5).delta.flat()
    np.testing.assert_allclose(update, expected, rtol=1e-3, atol=1e-7)
