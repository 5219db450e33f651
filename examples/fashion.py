"""Ten shops with uneven shares of Fashion-MNIST train one convolutional network.

The images come from Debian's package dataset-fashion-mnist if it is installed. Otherwise Keras downloads them (30 MB).
"""

import gzip
import os
from pathlib import Path

os.environ.setdefault("TF_ENABLE_ONEDNN_OPTS", "1")  # Fast convolutions; TensorFlow reads this at its import.

import numpy as np
import tensorflow as tf

import fabric_fl as fl

SHOPS, ROUNDS = 10, 10
DEBIAN = Path("/usr/share/datasets/fashion-mnist")


def read(part):
    """Return Fashion-MNIST's training or test images and labels, from the files of Debian's package."""
    images = gzip.decompress((DEBIAN / f"{part}-images-idx3-ubyte.gz").read_bytes())
    labels = gzip.decompress((DEBIAN / f"{part}-labels-idx1-ubyte.gz").read_bytes())
    return np.frombuffer(images, np.uint8, offset=16).reshape(-1, 28, 28), np.frombuffer(labels, np.uint8, offset=8)


parts = (read("train"), read("t10k")) if DEBIAN.is_dir() else tf.keras.datasets.fashion_mnist.load_data()
(x, y), (x_test, y_test) = ((images[..., None] / np.float32(255), labels) for images, labels in parts)

# Each class is divided in shares drawn from Dirichlet(0.5), so the shops differ in size and in their classes.
random = np.random.default_rng(0)
shares = random.dirichlet([0.5] * SHOPS, size=10)
shop = np.array([random.choice(SHOPS, p=shares[label]) for label in y])
data = {f"Shop {n}": (x[shop == n], y[shop == n]) for n in range(SHOPS)}

layers = tf.keras.layers
model = tf.keras.Sequential(
    [
        layers.Conv2D(6, 5, activation="relu", input_shape=(28, 28, 1)),
        layers.MaxPool2D(),
        layers.Conv2D(16, 5, activation="relu"),
        layers.MaxPool2D(),
        layers.Flatten(),
        layers.Dense(120, "relu"),
        layers.Dense(84, "relu"),
        layers.Dense(10, "softmax"),
    ]
)
model.compile(tf.keras.optimizers.SGD(0.01, momentum=0.9), "sparse_categorical_crossentropy")

with fl.local_network(list(data), tokens=100_000) as network:
    network["Shop 0"].create_task("fashion", model, rounds=ROUNDS, budget=100_000, training={"batch_size": 64})
    result = network.train("fashion", data, holdout=0.05)

print(result.scores)
print(f"accuracy on the test images: {np.mean(result.model.predict(x_test, verbose=0).argmax(axis=1) == y_test):.3f}")
