"""Draw compiled models of Keras 2 or 3 with their data, and train them by plain FedAvg. This imports no fabric-fl."""

import random

import numpy as np

INPUTS = ("columns", "grey images", "two inputs", "tokens", "unscaled columns", "series", "text", "one column")
EXTRAS = ("none", "batch norm", "batch norm", "dropout", "layer norm", "regulariser", "lambda", "own layer")
EXTRAS += ("no get_config", "global lambda")
FACTOR = 1.25
FORMS = ("functional", "sequential", "sequential", "sequential", "unbuilt", "subclass", "train_step")
USUAL_OPTIMIZERS = ("sgd", "momentum", "adam", "rmsprop", "adamw", "adagrad")
OPTIMIZERS = (*USUAL_OPTIMIZERS, *USUAL_OPTIMIZERS, "nesterov", "clipnorm", "schedule", "nadam")
CLASSIFIERS = ("binary", "logits", "sparse", "one-hot", "smoothed")
REGRESSIONS = ("mse", "mse", "mae", "huber", "log_cosh", "own loss")
WORDS = np.array(["good", "fine", "fair", "poor", "bad", "awful"])
RECORDS, ROUNDS, BATCH_SIZE = 200, 4, 16


def scaled_dense(keras, units, **options):
    """Return a layer with an argument that its inherited `get_config` omits."""

    class ScaledDense(keras.layers.Dense):
        def __init__(self, units, factor=1.0, **options):
            super().__init__(units, **options)
            self.factor = factor

        def call(self, x):
            return super().call(x) * self.factor

    return ScaledDense(units, **options)


def own_step_class(keras, loss="mse"):
    """Return a model's class with a `train_step` and no `test_step`. Without a compiled loss, it needs TensorFlow."""

    class OwnStep(keras.Model):
        def train_step(self, *given):
            if self.loss:
                return super().train_step(*given)
            import tensorflow as tf

            ((x, y),) = given
            with tf.GradientTape() as tape:
                value = tf.reduce_mean(keras.losses.get(loss)(y, self(x, training=True))) + sum(self.losses)
            slopes = tape.gradient(value, self.trainable_variables)
            getattr(self, "second", self.optimizer).apply_gradients(zip(slopes, self.trainable_variables))  # noqa: B905
            return {"loss": value}

    return OwnStep


class DrawnModel:
    def __init__(self, keras, seed):
        self.keras, self.seed = keras, seed
        choose = random.Random(seed).choice
        self.input = INPUTS[seed % len(INPUTS)]
        if self.input == "text" and keras.backend.backend() != "tensorflow":  # Only TensorFlow computes with text.
            self.input = "tokens"
        self.extra, self.form, self.optimizer = choose(EXTRAS), choose(FORMS), choose(OPTIMIZERS)
        self.loss = choose(CLASSIFIERS + REGRESSIONS)
        self.scale = choose([0.001, 0.1, 1, 1, 10, 1000, 1e6]) if self.loss in REGRESSIONS else 1
        self.is_linear = choose([False, False, True])
        if self.input in ("two inputs", "grey images", "text", "one column") and self.form in ("unbuilt", "subclass"):
            self.form = "functional"  # These inputs need an `Input`.
        if (self.input, self.extra) == ("one column", "layer norm"):  # A single normalised value is constant.
            self.is_linear = False
        self.steps = choose([None, None, None, 5, 16])
        self.has_callbacks = choose([False, False, True])
        has_own_step = self.form == "train_step" and self.input != "two inputs"
        self.hides_loss = has_own_step and self.loss in REGRESSIONS and keras.backend.backend() == "tensorflow"

    def __repr__(self):
        model = f"{self.input}, {self.extra}, {self.form}, {self.optimizer}, {self.loss} at {self.scale:g}"
        return f"{model}, steps={self.steps}, callbacks={self.has_callbacks}"

    def callbacks(self):
        kinds = self.keras.callbacks
        return [kinds.TerminateOnNaN(), kinds.EarlyStopping("loss", patience=9)] if self.has_callbacks else []

    def data(self, part):
        generator = np.random.default_rng([self.seed, part])
        columns = generator.normal(size=(RECORDS, 16)).astype("f4")
        tokens = generator.integers(0, len(WORDS), (RECORDS, 3))
        signal = columns[:, 0] if self.input == "one column" else columns[:, :4].sum(1) / 2
        signal = tokens.mean(1) - 2.5 if self.input in ("tokens", "text") else signal
        x = {
            "columns": columns[:, :4],
            "grey images": columns.reshape(-1, 4, 4),
            "two inputs": {"a": columns[:, :2], "b": columns[:, 2:4]},
            "tokens": tokens,
            "unscaled columns": columns[:, :4] * np.float32([1, 10, 100, 300]) + 50,
            "series": columns[:, :4, None],
            "text": np.array([" ".join(row) for row in WORDS[tokens]], object),
            "one column": columns[:, 0],
        }[self.input]
        classes = np.digitize(signal, [-0.4, 0.4])
        labels = {"binary": (signal > 0).astype(int), "logits": classes, "sparse": classes}
        labels |= dict.fromkeys(("one-hot", "smoothed"), np.eye(3)[classes])
        return x, labels.get(self.loss, ((signal[:, None] + 1) * self.scale).astype("f4"))

    def build(self, *, may_hide_loss=False):
        keras, layers = self.keras, self.keras.layers
        keras.utils.set_random_seed(self.seed)
        shape, first = self._first_layers()
        hidden = [] if self.is_linear else [layers.Dense(8, "tanh")]
        width = 3 if self.loss in CLASSIFIERS[1:] else 1
        activation = "sigmoid" if self.loss == "binary" else "softmax" if self.loss in CLASSIFIERS[2:] else None
        stack = [*first, *hidden, *self._extra_layers(), layers.Dense(width, activation)]

        def through(x):
            for layer in stack:
                x = layer(x)
            return x

        class Subclass(keras.Model):
            def __init__(self):
                super().__init__()
                self.stack = stack

            def call(self, x):
                return through(x)

        inputs = keras.Input(shape, dtype="string" if self.input == "text" else "float32")
        if self.input == "two inputs":
            inputs = {name: keras.Input((2,), name=name) for name in "ab"}
            model = keras.Model(inputs, through(layers.Concatenate()(list(inputs.values()))))
        elif self.form == "functional":
            model = keras.Model(inputs, through(inputs))
        elif self.form == "train_step":
            model = own_step_class(keras, self._loss())(inputs, through(inputs))
        elif self.form == "subclass":
            model = Subclass()
        else:
            model = keras.Sequential(stack if self.form == "unbuilt" else [inputs, *stack])
        loss = None if may_hide_loss and self.hides_loss else self._loss()
        model.compile(self._optimizer(), loss, metrics=["accuracy"] if self.loss in CLASSIFIERS else None)
        return model

    def _first_layers(self):
        layers = self.keras.layers
        match self.input:
            case "grey images":
                return (4, 4, 1), [layers.Conv2D(3, 2), *self._extra_layers(), layers.Flatten()]
            case "tokens":
                return (3,), [layers.Embedding(len(WORDS), 4), layers.GlobalAveragePooling1D()]
            case "unscaled columns":
                return (4,), [layers.BatchNormalization(momentum=0.8)]
            case "series":
                return (4, 1), [layers.SimpleRNN(4)]
            case "text":
                return (1,), [layers.TextVectorization(vocabulary=WORDS.tolist(), output_mode="count")]
        return (1 if self.input == "one column" else 4,), []

    def _extra_layers(self):
        layers = self.keras.layers

        class Halved(layers.Layer):
            def call(self, x):
                return x / 2

        return {
            "none": [],
            "batch norm": [layers.BatchNormalization(momentum=0.8)],
            "dropout": [layers.Dropout(0.1)],
            "layer norm": [layers.LayerNormalization()],
            "regulariser": [layers.Dense(4, kernel_regularizer="l2")],
            "lambda": [layers.Lambda(lambda x: x * 1.5)],
            "own layer": [Halved()],
            "no get_config": [scaled_dense(self.keras, 4, factor=0.5)],
            "global lambda": [layers.Lambda(lambda x: x * FACTOR)],
        }[self.extra]

    def _optimizer(self):
        optimizers = self.keras.optimizers
        return {
            "sgd": lambda: optimizers.SGD(0.05),
            "momentum": lambda: optimizers.SGD(0.02, momentum=0.5),
            "adam": lambda: optimizers.Adam(0.02),
            "rmsprop": lambda: optimizers.RMSprop(0.01),
            "adamw": lambda: optimizers.AdamW(0.02),
            "adagrad": lambda: optimizers.Adagrad(0.1),
            "nesterov": lambda: optimizers.SGD(0.02, momentum=0.5, nesterov=True),
            "clipnorm": lambda: optimizers.Adam(0.02, clipnorm=1.0),
            "schedule": lambda: optimizers.SGD(optimizers.schedules.ExponentialDecay(0.1, 10, 0.5)),
            "nadam": lambda: optimizers.Nadam(0.02),
        }[self.optimizer]()

    def _loss(self):
        return {
            "binary": "binary_crossentropy",
            "logits": self.keras.losses.SparseCategoricalCrossentropy(from_logits=True),
            "sparse": "sparse_categorical_crossentropy",
            "one-hot": "categorical_crossentropy",
            "smoothed": self.keras.losses.CategoricalCrossentropy(label_smoothing=0.1),
            "own loss": lambda y, predicted: (y - predicted) ** 2 / 2,
        }.get(self.loss, self.loss)


def float_weights(model):
    """Return a model's weights without its vocabularies."""
    return [weight for weight in model.weights if hasattr(weight, "assign")]


def values(variables):
    return [np.array(variable.numpy()) for variable in variables]


def assign(variables, arrays):
    for variable, array in zip(variables, arrays, strict=True):
        variable.assign(array)


def plain_fedavg(model, parts, counts, steps, *, keeps_optimizer):
    """Train a model in place with Keras's `fit`, on so many examples of each part."""
    weights = float_weights(model)
    model.optimizer.build(model.trainable_variables)
    states = [values(model.optimizer.variables)] * len(parts)
    for _ in range(ROUNDS):
        start, trained = values(weights), []
        for number, ((x, y), count) in enumerate(zip(parts, counts, strict=True)):
            rows = np.resize(np.random.permutation(count), steps * BATCH_SIZE if steps else count)
            features = {name: each[rows] for name, each in x.items()} if isinstance(x, dict) else x[rows]
            assign(weights, start)
            assign(model.optimizer.variables, states[number])
            model.fit(features, y[rows], batch_size=BATCH_SIZE, verbose=0)
            trained.append(values(weights))
            if keeps_optimizer:
                states[number] = values(model.optimizer.variables)
        assign(weights, [np.average(arrays, 0, counts).astype("f4") for arrays in zip(*trained, strict=True)])
