"""Write examples/out: the task's initial model, and the patients of three hospitals.

`python prepare.py` describes a Keras model, `python prepare.py numpy-mlp` one for NumpyTrainer, without TensorFlow.

The patients are from the Wisconsin diagnostic breast cancer data, which come with scikit-learn. In production, each
hospital has its own data, and this step is not needed.
"""

import sys
from pathlib import Path

import numpy as np
from sklearn.datasets import load_breast_cancer

from fabric_fl.aggregation import write
from fabric_fl.learning import describe_mlp

out = Path(__file__).parent / "out"
out.mkdir(exist_ok=True)

if sys.argv[1:] == ["numpy-mlp"]:
    described = describe_mlp([30, 16, 1])
else:
    from fabric_fl.learning import describe_keras_model
    from fabric_fl.learning.tff.runtime import tensorflow

    keras = tensorflow().keras
    keras.utils.set_random_seed(0)
    layers = [keras.layers.InputLayer((30,)), keras.layers.Dense(16, "relu"), keras.layers.Dense(1, "sigmoid")]
    described = describe_keras_model(keras.Sequential(layers), loss="binary_crossentropy")
(out / "model.json").write_text(described.architecture)
write(described.initial, out / "initial.safetensors")

x, y = load_breast_cancer(return_X_y=True)
x = ((x - x.mean(axis=0)) / x.std(axis=0)).astype(np.float32)
y = y.astype(np.float32).reshape(-1, 1)
rows = np.random.default_rng(0).permutation(len(x))
# The hospitals differ in size, so their contributions do. Scores need many held-out records to show that.
*training, held_out = np.split(rows, np.cumsum([120, 60, 30]))
held_out = held_out[np.argsort(y[held_out, 0], kind="stable")]  # so that all get the same mix of diagnoses
for number, train in enumerate(training, 1):
    holdout = held_out[number - 1 :: 3]
    data = {"x": x[train], "y": y[train], "x_holdout": x[holdout], "y_holdout": y[holdout]}
    np.savez(out / f"hospital-{number}.npz", **data)
