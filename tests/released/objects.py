"""Train with each form of a user's model and data, and print what the program can observe of its own objects.

    python tests/released/objects.py LIBRARY_OR_ROW …

A row trains, reads `result.model` twice, and passes it to a second task. Each of these steps prints a line with types,
identities, the calls of the user's code, and the state of the random generators. A last line says what the objects that
these tasks got hold afterwards. Weights only count steps, so that every processor gets the same. The global model takes
half of each update, so that it differs from the local weights. This script must run with every release since 0.7.0.
"""

import hashlib
import logging
import os
import pickle
import random
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from importlib import import_module
from types import FunctionType
from typing import Any

import numpy as np

import fabric_fl as fl

RECORDS, WIDTH, BATCH = 48, 4, 8
X = np.random.default_rng(0).normal(size=(RECORDS, WIDTH)).astype("float32")
Y = np.ones((RECORDS, 1), "float32")
FAR = Y * 1e4
BATCHES = [(X[start : start + BATCH], FAR[start : start + BATCH]) for start in range(0, RECORDS, BATCH)]


class Trace:
    """The calls of a row's own code, and its own random generators."""

    def __init__(self):
        self.calls = Counter()
        self.generators = []

    def count(self, name, value=None):
        self.calls[name] += 1
        return value

    def numpy_generator(self):
        generator = np.random.default_rng(0)
        self.generators.append(lambda: generator.bit_generator.state)
        return generator

    def torch_generator(self):
        generator = import_module("torch").Generator().manual_seed(0)
        self.generators.append(lambda: generator.get_state().numpy().tobytes())
        return generator


@dataclass
class Program:
    """What a row passes to `create_task` and `train`.

    Attributes:
        described: The fields with which a task describes the model; None for a task from `weights_of`.
        change: Changes the first task's model before the second task trains it.
        varies: Whether the calls during training vary, because Keras traces the code, or reads ahead in a thread.
    """

    model: Any
    data: Any = (X, Y)
    options: dict = field(default_factory=dict)
    described: dict | None = None
    change: Any = None
    varies: bool = False


def values_of(model):
    if hasattr(model, "get_weights"):
        return model.get_weights()
    if hasattr(model, "state_dict"):
        return list(model.state_dict().values())
    if isinstance(model, Mapping | list | tuple):
        return [
            value for part in (model.values() if isinstance(model, Mapping) else model) for value in values_of(part)
        ]
    return [model] if hasattr(model, "shape") else sys.modules["jax"].tree.leaves(model)


def numbers_of(model):
    """Return all of a model's weights, sorted; None for a function that builds one."""
    if isinstance(model, FunctionType | partial):
        return None
    return np.sort(np.concatenate([np.ravel(value.tolist()) for value in values_of(model)]))


def weights_held(model, before, committed):
    if before is None:
        return "is a function"
    if np.array_equal(numbers_of(model), before):
        return "is untouched"
    is_global = np.isin(numbers_of(committed.weights.tensors.arrays()), numbers_of(model)).all()
    return "is the global model" if is_global else "has other weights"


def count_in(model, place):
    return round(float(values_of(model)[place].reshape(-1)[0]), 2)


def form_of(model):
    if isinstance(model, Mapping | list | tuple):
        parts = sorted({*map(form_of, model.values() if isinstance(model, Mapping) else model)})
        return f"{type(model).__name__} of {' and '.join(parts)}"
    return type(model).__name__


# Models of arrays


def add_one(trace, model, job):
    """Return nested arrays with 1 added to each value."""
    trace.count("fit", job.data)

    def moved(tree):
        if isinstance(tree, Mapping):
            return type(tree)((name, moved(part)) for name, part in tree.items())
        return type(tree)(map(moved, tree)) if isinstance(tree, list | tuple) else tree + 1

    return moved(model)


def of_arrays(build, trace):
    return Program(build(), options={"fit": partial(add_one, trace)})


def zeros():
    return np.zeros(WIDTH, "float32")


def array_builder(trace):
    return of_arrays(lambda: lambda: trace.count("build", [zeros()]), trace)


def jax_module(build, trace):
    jax = import_module("jax")

    def fit(model, job):
        trace.count("fit", job.data)
        return jax.tree.map(lambda leaf: leaf + 1, model)

    return Program(jax.tree.map(jax.numpy.zeros_like, build(jax.random.key(0))), options={"fit": fit})


def flax_variables(key):
    return import_module("flax.linen").Dense(1).init(key, X)


def equinox_module(key):
    return import_module("equinox").nn.Linear(WIDTH, 1, key=key)


def flax_module(_key):
    nnx = import_module("flax.nnx")
    return nnx.Linear(WIDTH, 1, rngs=nnx.Rngs(0))


# PyTorch


def torch_module(trace, form="module"):
    torch = import_module("torch")

    class Net(torch.nn.Module):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(WIDTH, 1)
            torch.nn.init.zeros_(self.layer.weight)
            torch.nn.init.zeros_(self.layer.bias)
            self.last = torch.nn.Identity()

        def forward(self, x):
            return self.last(self.layer(trace.count("forward", x)))

    net = Net()
    if form == "hook":
        net.layer.register_forward_hook(lambda *_: trace.count("hook"))
    elif form != "module":
        del net.last
        net.last = (lambda x: torch.nn.functional.silu(x)) if form == "lambda" else (lambda x: x + net.layer.bias)  # noqa: PLW0108
    return net


def torch_fit(trace, model, job):
    """Pass the data once through each module, and add 1 to every weight."""
    torch = import_module("torch")
    trace.count("fit")
    modules = list(model.values()) if isinstance(model, dict) else model if isinstance(model, list) else [model]
    data = tuple(job.data.values()) if isinstance(job.data, dict) else job.data
    if isinstance(data, torch.utils.data.Dataset):
        data = torch.utils.data.DataLoader(data, BATCH)
    with torch.no_grad():
        for step, (x, _) in enumerate([data] if isinstance(data, tuple) else data, 1):
            for module in modules:
                module(torch.as_tensor(x))
            if step == job.steps:
                break
        for weight in torch.nn.ModuleList(modules).parameters():
            weight.add_(1)


def of_modules(build, trace):
    return Program(build(partial(torch_module, trace)), options={"fit": partial(torch_fit, trace)})


def with_new_head(trace):
    torch = import_module("torch")

    def change(net):
        net.last = torch.nn.Linear(1, 3)
        torch.nn.init.zeros_(net.last.weight)
        torch.nn.init.zeros_(net.last.bias)

    return replace(of_modules(lambda build: build(), trace), change=change)


def with_unfrozen_layer(trace):
    """The first task trains only the weight, and the second also the bias, whose value the lines show."""
    net = torch_module(trace)
    net.layer.bias.requires_grad_(False)

    def fit(model, job):
        trace.count("fit", job.data)
        for weight in model.parameters():
            weight.data += weight.requires_grad

    return Program(net, options={"fit": fit}, change=lambda model: model.requires_grad_(True))


def one_object_builder(trace):
    net = torch_module(trace)
    return of_modules(lambda _build: lambda: net, trace)


def torch_data(form, trace):
    torch = import_module("torch")
    data, x, y = torch.utils.data, torch.tensor(X), torch.tensor(Y)

    class Augmented(data.Dataset):
        def __init__(self):
            self.generator = trace.numpy_generator()

        def __len__(self):
            return RECORDS

        def __getitem__(self, row):
            return trace.count("read", x[row] + self.generator.normal()), y[row]

    class Stream(data.IterableDataset):
        def __len__(self):
            return RECORDS

        def __iter__(self):
            return trace.count("read", zip(x, y, strict=True))

    return {
        "arrays": lambda: (X, Y),
        "tensors": lambda: (x, y),
        "lists": lambda: (X.tolist(), Y.tolist()),
        "dict": lambda: {"x": x, "y": y},
        "Dataset": Augmented,
        "IterableDataset": Stream,
        "DataLoader": lambda: data.DataLoader(data.TensorDataset(x, y), BATCH, True, generator=trace.torch_generator()),
    }[form]()


def own_torch_loop(form, trace):
    return Program(torch_module(trace, "lambda"), torch_data(form, trace), {"fit": partial(torch_fit, trace)})


def built_in_torch_loop(form, trace):
    return Program(torch_module(trace), torch_data(form, trace), described={"input": (WIDTH,), "loss": "mse"})


# Keras


def keras_of(library):
    return import_module("tensorflow").keras if library == "keras2" else import_module("keras")


def compiled(keras, layer=None, *, is_ragged=False):
    """Return a model whose bias rises by 1 in each step, as long as its outputs are below the labels."""
    given = keras.Input((None,), ragged=True) if is_ragged else keras.Input((WIDTH,), name="x")
    layer = layer or keras.layers.Dense(1, kernel_initializer="zeros")
    model = keras.Model(given, layer(given.to_tensor(shape=(None, WIDTH)) if is_ragged else given))
    model.compile(keras.optimizers.SGD(1.0), "mae")
    return model


def keras_form(library, form, trace):
    keras = keras_of(library)

    class Scaled(keras.layers.Dense):
        """A layer without its own `get_config`."""

        def __init__(self, units, factor=1.0, **settings):
            super().__init__(units, **settings)
            self.factor = factor

        def call(self, x):
            return super().call(trace.count("call", x)) * self.factor

    def fit(model, job):
        trace.count("fit", job.data)
        for each in model.values() if isinstance(model, dict) else [model]:
            each.set_weights([weight + 1 for weight in each.get_weights()])

    return {
        "no get_config": lambda: Program(
            compiled(keras, Scaled(1, 2.0, kernel_initializer="zeros")), (X, FAR), varies=True
        ),
        "described": lambda: Program(compiled(keras), (X, FAR), described={}),
        "own fit": lambda: Program(compiled(keras), options={"fit": fit}),
        "builder": lambda: Program(lambda: trace.count("build", compiled(keras)), (X, FAR)),
        "dict of models": lambda: Program({name: compiled(keras) for name in "ab"}, options={"fit": fit}),
    }[form]()


def keras_data(library, form, trace):
    keras, generator = keras_of(library), trace.numpy_generator()

    class Counted(keras.utils.Sequence):
        def __getitem__(self, number):
            generator.normal()
            return trace.count("read", BATCHES[number])

    class WithLength(Counted):
        def __len__(self):
            return len(BATCHES)

    class WithNumber(Counted):
        num_batches = len(BATCHES)

    def endless():
        while True:
            yield from BATCHES

    def loader():
        torch = import_module("torch")
        records = torch.utils.data.TensorDataset(torch.tensor(X), torch.tensor(FAR))
        return torch.utils.data.DataLoader(records, BATCH, True, generator=trace.torch_generator())

    tf, sparse = partial(import_module, "tensorflow"), partial(import_module, "scipy.sparse")
    data = {
        "arrays": lambda: (X, FAR),
        "weighted arrays": lambda: (X, FAR, np.ones(RECORDS)),
        "lists": lambda: (X.tolist(), FAR.tolist()),
        "dict": lambda: ({"x": X}, FAR),
        "DataFrame": lambda: (import_module("pandas").DataFrame(X), FAR),
        "CSR": lambda: (sparse().csr_matrix(X), FAR),
        "COO": lambda: (sparse().coo_matrix(X), FAR),
        "tensors": lambda: (tf().constant(X), tf().constant(FAR)),
        "RaggedTensor": lambda: (tf().RaggedTensor.from_tensor(X), FAR),
        "SparseTensor": lambda: (tf().sparse.from_dense(X), FAR),
        "tf.data": lambda: tf().data.Dataset.from_tensor_slices((X, FAR)),
        "batched tf.data": lambda: tf().data.Dataset.from_tensor_slices((X, FAR)).batch(BATCH),
        "JAX arrays": lambda: tuple(map(import_module("jax.numpy").array, (X, FAR))),
        "torch tensors": lambda: tuple(map(import_module("torch").tensor, (X, FAR))),
        "DataLoader": loader,
        "Sequence": WithLength,
        "num_batches": WithNumber,
        "generator": endless,
    }[form]()
    model = compiled(keras, is_ragged=form == "RaggedTensor")
    options = {"examples": RECORDS} if form in ("num_batches", "generator") else {}
    return Program(model, data, options, varies=True)


# The table

_KERAS_FORMS = ("described", "own fit", "builder", "no get_config", "dict of models")
_KERAS_DATA = ("arrays", "weighted arrays", "dict", "DataFrame", "CSR", "COO", "Sequence", "generator")
_TORCH_DATA = ("arrays", "tensors", "lists", "Dataset", "DataLoader")
_MODELS = {
    "numpy/list": partial(of_arrays, lambda: [zeros(), zeros()]),
    "numpy/dict": partial(of_arrays, lambda: {"w": zeros()}),
    "numpy/nested": partial(of_arrays, lambda: {"layer": (zeros(), [zeros()])}),
    "numpy/builder": array_builder,
    "jax/dict": partial(of_arrays, lambda: {"w": import_module("jax.numpy").zeros(WIDTH)}),
    "jax/Flax Linen": partial(jax_module, flax_variables),
    "jax/Flax NNX": partial(jax_module, flax_module),
    "jax/Equinox": partial(jax_module, equinox_module),
    "torch/dict of tensors": partial(of_arrays, lambda: import_module("torch").nn.LayerNorm(2).state_dict()),
    "torch/list of tensors": partial(of_arrays, lambda: [import_module("torch").zeros(WIDTH)]),
    "torch/module": partial(of_modules, lambda build: build()),
    "torch/builder": partial(of_modules, lambda build: build),
    "torch/hook": partial(of_modules, lambda build: build("hook")),
    "torch/lambda": partial(of_modules, lambda build: build("lambda")),
    "torch/lambda that calls the original": partial(of_modules, lambda build: build("original")),
    "torch/new head": with_new_head,
    "torch/unfrozen layer": with_unfrozen_layer,
    "torch/builder of one object": one_object_builder,
    "torch/builder of a lambda that calls the original": partial(of_modules, lambda build: partial(build, "original")),
    "torch/list of modules": partial(of_modules, lambda build: [build(), build("hook")]),
    "torch/dict of modules": partial(of_modules, lambda build: {"a": build(), "b": build()}),
    **{f"{name}/{form}": partial(keras_form, name, form) for name in ("keras2", "keras3") for form in _KERAS_FORMS},
}
_DATA = {
    **{
        f"torch/own loop on {form}": partial(own_torch_loop, form) for form in (*_TORCH_DATA, "dict", "IterableDataset")
    },
    **{f"torch/built-in loop on {form}": partial(built_in_torch_loop, form) for form in _TORCH_DATA},
    **{
        f"{name}/fit on {form}": partial(keras_data, name, form)
        for name, own in {
            "keras2": ("lists", "tensors", "RaggedTensor", "SparseTensor", "tf.data", "batched tf.data"),
            "keras3": ("JAX arrays", "torch tensors", "DataLoader", "num_batches"),
        }.items()
        for form in (*_KERAS_DATA, *own)
    },
}
ROWS = _MODELS | _DATA | {f"{name}, steps": row for name, row in _DATA.items()}


def rows_of(*chosen):
    """Return the names of the rows that are named, or whose library is."""
    return [name for name in ROWS if name in chosen or name.partition("/")[0] in chosen]


def global_states():
    torch = sys.modules.get("torch")
    return pickle.dumps((random.getstate(), np.random.get_state(), torch and torch.get_rng_state().tolist()))


def observed(trace, step, *, is_exact=True):
    """Take a step, and return what it says, with the calls and the draws that it has caused."""

    def own_states():
        return hashlib.sha256(repr([state() for state in trace.generators]).encode()).hexdigest()[:8]

    trace.calls.clear()
    own_before, global_before = own_states(), global_states()
    facts = [step()]
    if is_exact:
        facts.append(f"calls {dict(sorted(trace.calls.items()))}")
        facts.append(f"own generators {'stay' if own_states() == own_before else 'move to ' + own_states()}")
    facts.append(f"global generators {'stay' if global_states() == global_before else 'move'}")
    return "; ".join(facts)


def facts_of(me, name):
    trace, results, models, held = Trace(), [], [], []
    program = ROWS[name](trace)
    training = {"batch_size": BATCH} | ({"steps": 2} if name.endswith(", steps") else {})

    def train(model):
        task = f"row-{list(ROWS).index(name)}-{len(results)}"
        created = fl.weights_of(model) if program.described is None else model
        fields = {"rounds": 1, "seed": 1, "training": training, "scoring": {"rule": "none"}}
        fields["server"] = {"step": "fedavg", "learning_rate": "0.5"}
        me.create_task(task, created, **fields, **program.described or {})
        before = numbers_of(model)
        results.append(me.train(task, program.data, model=model, public_seed=True, **program.options))
        held.append(weights_held(model, before, results[-1].committed))
        return f"model {results[-1].number}"

    def summary(model):
        is_counted = program.described is None or name.startswith("keras")  # PyTorch's built-in loop really learns.
        count = f" at {count_in(model, -1)}" if is_counted else ""
        return form_of(model) + count

    def read():
        first, second = results[0].model, results[0].model
        models.append(first)
        return f"{summary(first)}; is the user's: {first is program.model}; is read again: {first is not second}"

    def train_again():
        if program.change:
            with import_module("torch").random.fork_rng():
                program.change(models[0])
        return train(models[0])

    def read_both():
        first = results[0].model
        arrays = f" with {len(values_of(first))} arrays, the first at {count_in(first, 0)}" if program.change else ""
        facts = f"first {summary(first)}{arrays}; is the earlier object: {first is models[0]}"
        second = results[1].model
        return f"{facts}; second {summary(second)}; is the first: {second is first}"

    is_exact = not program.varies
    steps = {
        "1 train": partial(observed, trace, partial(train, program.model), is_exact=is_exact),
        "2 read": partial(observed, trace, read),
        "3 train again": partial(observed, trace, train_again, is_exact=is_exact),
        "4 read both": partial(observed, trace, read_both),
    }
    for label, step in steps.items():
        try:
            yield f"{name} | {label}: {step()}"
        except Exception as error:
            logging.getLogger(__name__).exception(name)
            yield f"{name} | {label}: raises {type(error).__name__}"
            return
    yield f"{name} | 5 afterwards: the user's object {held[0]}; the second task's {held[1]}"


if __name__ == "__main__":
    os.environ |= {"KERAS_BACKEND": "jax", "OMP_NUM_THREADS": "1"}
    with tempfile.TemporaryDirectory() as folder:
        os.environ["XDG_STATE_HOME"] = folder
        with fl.local_network(["North"]) as network:
            for row in rows_of(*sys.argv[1:]):
                print(*facts_of(network["North"], row), sep="\n", flush=True)
