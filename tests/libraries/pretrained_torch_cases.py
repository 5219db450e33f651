"""Adapters on DINOv2 in a masked task: three hospitals with the factory in a module of their own.

`make soak` runs it if the model hub answers.
"""

import sys

import numpy as np
import pytest
import torch
from organisations import ORGANISATIONS, Consortium
from sklearn.datasets import load_digits
from soaking import SOAKING

from fabric_fl import Participant
from fabric_fl.aggregation import decode_model
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.learning import ModelError, TorchTrainer, TrainingTask
from fabric_fl.learning.import_allowlist import allowing

pytestmark = [pytest.mark.soak, pytest.mark.skipif(not SOAKING, reason="`make soak` trains large models")]

PACKAGE = '''
"""What our hospitals train."""

from transformers import AutoModelForImageClassification


def dinov2(classes):
    return AutoModelForImageClassification.from_pretrained("facebook/dinov2-small", num_labels=classes)
'''
TASK = """
id: scans
trainers: [Org1MSP, Org2MSP, Org3MSP]
masking: {groups: 1}
scoring: {rule: none}
rounds: 4
model:
  kind: torch
  factory: clinic_models:dinov2
  args: {classes: 10}
  trained: ["classifier.*"]
  lora: {r: 4, lora_alpha: 4, target_modules: [q_proj, v_proj]}
  input: [3, 56, 56]
  loss: sparse_categorical_crossentropy_from_logits
training: {optimizer: adam, learning_rate: "0.0005", epochs: 1, batch_size: 8}
"""
TRAINED, HELD_OUT = 100, 200
"""Images of each hospital, and those on which the model is measured."""


@pytest.fixture
def package(tmp_path, monkeypatch):
    (tmp_path / "clinic_models.py").write_text(PACKAGE)
    monkeypatch.syspath_prepend(tmp_path)
    try:
        from transformers import AutoConfig

        AutoConfig.from_pretrained("facebook/dinov2-small")
    except OSError as error:
        pytest.skip(f"the model hub does not answer: {error}")
    yield
    sys.modules.pop("clinic_models", None)


def images():
    """Digits as the model takes them: 56 x 56 in three colours, with the means and deviations of its training."""
    x, y = load_digits(return_X_y=True)
    small = torch.from_numpy(x / 16).float().reshape(-1, 1, 8, 8)
    large = torch.nn.functional.interpolate(small, size=(56, 56), mode="bicubic").clamp(0, 1).numpy()
    mean, deviation = np.reshape([0.485, 0.456, 0.406], (3, 1, 1)), np.reshape([0.229, 0.224, 0.225], (3, 1, 1))
    return ((large - mean) / deviation).astype(np.float32), y


def test_adapters_on_dinov2_learn_and_only_adapters_and_head_are_sent(tmp_path, worker, package):
    torch.set_num_threads(1)  # three hospitals share the cores
    x, y = images()
    held_out = x[-HELD_OUT:], y[-HELD_OUT:]
    consortium = Consortium(tmp_path, task="scans", worker=worker)
    consortium.ledgers["Org1MSP"].init_consortium()
    for name, ledger in consortium.ledgers.items():
        ledger.register(name)
    (tmp_path / "scans.yaml").write_text(TASK)
    with pytest.raises(ModelError, match="clinic_models:dinov2, code that is not allowed here"):
        read_task_file(tmp_path / "scans.yaml")
    with allowing("clinic_models:dinov2"):
        draft = read_task_file(tmp_path / "scans.yaml")
    sent = len(draft.initial) / 1e6
    create_task(consortium.ledgers["Org1MSP"], consortium.stores["Org1MSP"], "Org1MSP", draft)

    participants = []
    for number, name in enumerate(ORGANISATIONS):
        own = slice(number * TRAINED, (number + 1) * TRAINED)
        trainer = TorchTrainer((x[own], y[own]), holdout=held_out, allow=["clinic_models:dinov2"])
        part = {"private": tmp_path / name / "private", "store": consortium.stores[name], "others": consortium.stores}
        participants.append(Participant(name, consortium.ledgers[name], trainer=trainer, worker=worker, **part))
    consortium.run(participants, seconds=3000)

    models = list(consortium.models.values())
    assert len({model.digest for model in models}) == 1
    task, initial = TrainingTask.from_spec(models[0].task), decode_model(draft.initial)
    before = trainer.evaluate(task, initial)["accuracy"]
    after = trainer.evaluate(task, models[0].weights)["accuracy"]
    whole = sum(part.numel() * part.element_size() for part in trainer.module(task, initial).parameters()) / 1e6
    print(f"sent {sent:.2f} of {whole:.0f} MB; {before:.0%} right before, {after:.0%} after 4 rounds")
    assert sent < 0.4
    assert whole > 80
    assert before < 0.25
    assert after > 0.6
