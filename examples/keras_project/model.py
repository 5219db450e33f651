"""The model, and how an organisation trains and evaluates it. Replace these functions by your own."""

import keras


def build():
    """Return the compiled model. All organisations must build the same layers."""
    layers = [keras.Input((64,)), keras.layers.Dense(32, "relu"), keras.layers.Dense(10, "softmax")]
    model = keras.Sequential(layers)
    model.compile(keras.optimizers.Adam(0.01), "sparse_categorical_crossentropy", metrics=["accuracy"])
    return model


def fit(model, job):
    """Train for one round. The model has the committed weights, and what it learns here is sent as the update."""
    history = model.fit(*job.data, epochs=job.epochs, batch_size=job.batch_size, verbose=0).history
    job.log(train_loss=history["loss"][-1])


def evaluate(model, data):
    """Return the loss and the accuracy on held-out data. The updates are scored by this loss."""
    return model.test_on_batch(*data, return_dict=True)  # For data that need several batches, call model.evaluate.
