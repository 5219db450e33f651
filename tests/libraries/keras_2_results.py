"""Write what Keras 3 is compared with: `python keras_2_results.py FOLDER`, where TensorFlow Federated is installed."""

import json
import sys
from pathlib import Path

import numpy as np
from keras_2_models import write_models

from fabric_fl.aggregation import encode
from fabric_fl.learning import TFFTrainer, TrainingTask
from fabric_fl.learning.models.defaults import describe_image_model


def main(folder):
    random = np.random.default_rng(3)
    x, y = random.normal(size=(42, 10, 10, 1)).astype(np.float32), random.integers(0, 3, 42)
    described = describe_image_model(10, 10, classes=3)
    task = TrainingTask("keras", described.architecture, described.loss, "sgd", "0.05", 2, 8, 10_000)
    trainer = TFFTrainer((x[:20], y[:20]), holdout=(x[20:], y[20:]), path="in-process")
    np.save(folder / "update.npy", trainer.train(task, described.initial, 7).delta.flat())
    facts = {
        "architecture": described.architecture,
        "loss": trainer.evaluate(task, described.initial)["loss"],
        "task_loss": described.loss,
    }
    (folder / "facts.json").write_text(json.dumps(facts))
    (folder / "initial.safetensors").write_bytes(encode(described.initial))
    trainer.close()
    write_models(folder)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
