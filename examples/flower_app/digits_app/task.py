"""The data and the model: scikit-learn's digits, and a softmax regression. Replace them with yours."""

from functools import cache

import numpy as np
from sklearn.datasets import load_digits

Pair = tuple[np.ndarray, np.ndarray]


@cache
def load_data(partition: int, partitions: int) -> tuple[Pair, Pair]:
    """Return a node's images and labels for training, and those that it holds out."""
    images, labels = load_digits(return_X_y=True)
    images, labels = images[partition::partitions] / 16, labels[partition::partitions]
    cut = len(labels) * 4 // 5
    return (images[:cut], labels[:cut]), (images[cut:], labels[cut:])


def initial_weights() -> list[np.ndarray]:
    """Return the kernel and the bias."""
    return [np.zeros((64, 10), np.float32), np.zeros(10, np.float32)]


def predict(weights: list[np.ndarray], images: np.ndarray) -> np.ndarray:
    """Return each digit's probability for each image."""
    logits = images @ weights[0] + weights[1]
    odds = np.exp(logits - logits.max(axis=1, keepdims=True))
    return odds / odds.sum(axis=1, keepdims=True)


def train(weights: list[np.ndarray], data: Pair, epochs: int, learning_rate: float) -> list[np.ndarray]:
    """Return the weights after gradient descent in batches of about 32."""
    images, labels = data
    for _ in range(epochs):
        for batch in np.array_split(np.random.permutation(len(labels)), 1 + len(labels) // 32):
            error = (predict(weights, images[batch]) - np.eye(10)[labels[batch]]) * learning_rate / len(batch)
            weights = [weights[0] - images[batch].T @ error, weights[1] - error.sum(axis=0)]
    return weights


def evaluate(weights: list[np.ndarray], data: Pair) -> dict[str, float]:
    """Return the loss and the accuracy."""
    images, labels = data
    probabilities = predict(weights, images)
    loss = -np.log(probabilities[np.arange(len(labels)), labels]).mean()
    return {"loss": float(loss), "accuracy": float((probabilities.argmax(axis=1) == labels).mean())}
