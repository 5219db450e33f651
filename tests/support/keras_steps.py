"""Keras models for the check that compares training steps: what a task keeps, and what it would lose."""

import numpy as np

from fabric_fl.tasks.arguments import draft_of


def dense(keras, **options):
    layers = keras.layers
    body = layers.Dense(4, "tanh", name="body", **options)
    return keras.Sequential([keras.Input((3,)), body, layers.Dropout(0.5), layers.Dense(1, name="head")])


def drafted(model, **fields):
    """Return a model's task, and show that the model is as it was, also if the task is rejected."""
    before, optimizer = model.get_weights(), getattr(model, "optimizer", None)
    loss = {} if getattr(model, "loss", None) else {"loss": "mse"}
    try:
        return draft_of(model, {"id": "task", "trainers": ["Org1MSP"], **loss, **fields})
    finally:
        assert all(map(np.array_equal, before, model.get_weights()))
        assert optimizer is None or int(optimizer.iterations.numpy()) in (0, 1)


def weighted_loss(keras):
    model = dense(keras)
    model.compile("sgd", "mse", loss_weights=[3.0])
    return model, {}, "body/kernel"


def decay_without_biases(keras):
    optimizer = keras.optimizers.AdamW(0.01, weight_decay=0.1)
    optimizer.exclude_from_weight_decay(var_names=["bias"])
    return dense(keras), {"client_optimizer": optimizer}, r"in \S*body/bias, \S*head/bias(?!,)"


def limit_set_afterwards(keras):
    model = dense(keras)
    model.get_layer("head").kernel._constraint = keras.constraints.MaxNorm(50)
    return model, {}, r"in \S*head/kernel(?!,)"


def limit_with_another_server_step(keras):
    return dense(keras, kernel_constraint="non_neg"), {"server": {"step": "fedadam"}}, r"in \S*body/kernel(?!,)"


LOST = [weighted_loss, decay_without_biases, limit_set_afterwards, limit_with_another_server_step]


def kept(keras):
    """Yield models and fields that a task can have."""
    layers = keras.layers
    penalties = {"kernel_regularizer": "l2", "activity_regularizer": "l1", "kernel_constraint": "non_neg"}
    yield dense(keras, **penalties), {}
    for name in ("Adam", "RMSprop", "Adagrad", "AdamW"):
        used = dense(keras)
        used.get_layer("body").trainable = name != "Adam"
        options = {} if hasattr(keras, "ops") else {"jit_compile": False}
        used.compile(getattr(keras.optimizers, name)(**options), keras.losses.Huber(), run_eagerly=True)
        used.train_on_batch(np.ones((2, 3)), np.ones((2, 1)))
        yield used, {}
    words = [
        keras.Input((5,), dtype="int32"),
        layers.Embedding(9, 3, mask_zero=True),
        layers.GRU(2, return_sequences=True),
    ]
    yield keras.Sequential([*words, layers.Dense(9, "softmax")]), {"loss": "sparse_categorical_crossentropy"}
    scaling = layers.Normalization()
    scaling.adapt(np.random.default_rng(0).normal(3, 2, (20, 3)))
    yield keras.Sequential([keras.Input((3,)), scaling, layers.Dense(1, "sigmoid")]), {"loss": "binary_crossentropy"}
