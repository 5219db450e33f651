"""If a changed model gets the true one's verdict, its recipient's library computes the same outputs from it."""

import random
import shutil
from functools import partial

import keras
import numpy as np
import peft
import pytest
import torch
import transformers
from click.testing import CliRunner
from model_changes import CHANGES, Saved
from safetensors import numpy as safetensors_numpy
from safetensors.torch import load_file
from soaking import times
from torch import nn

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.learning import SavedModel, describe_mlp

TOKENS = torch.randint(8, (16, 4), generator=torch.Generator().manual_seed(1))
X = np.random.default_rng(0).normal(size=(16, 3)).astype("f4")
COUNTER = "num_batches_tracked"


def module(dtype):
    """Return a module with frozen, tied and local weights, and with a frozen and a trained BatchNorm."""
    torch.manual_seed(0)
    linear = partial(nn.Linear, 8, 8)
    net = nn.Sequential(nn.Embedding(8, 8), linear(), nn.BatchNorm1d(8), linear(), nn.BatchNorm1d(8))
    net.extend([linear(), linear(), linear()])
    net[1:4].requires_grad_(False)
    net[5].weight, net[6].weight = net[0].weight, net[1].weight
    return net.to(dtype)


def language_model(dtype=torch.float32):
    torch.manual_seed(0)
    config = transformers.GPT2Config(vocab_size=8, n_positions=8, n_embd=8, n_layer=1, n_head=2)
    net = transformers.GPT2LMHeadModel(config)
    net.transformer.h[0].attn.requires_grad_(False)
    return net.to(dtype)


def adapted():
    return peft.get_peft_model(language_model(), peft.LoraConfig(r=2, target_modules=["c_proj"], fan_in_fan_out=True))


def keras_model():
    keras.utils.set_random_seed(0)
    dense = partial(keras.layers.Dense, 3, bias_initializer="random_normal")
    layers = [dense(trainable=False), keras.layers.BatchNormalization(trainable=False)]
    layers += [keras.layers.BatchNormalization(), dense(), dense(trainable=False), dense(name="head")]
    model = keras.Sequential([keras.Input((3,)), *layers])
    model.compile("sgd", "mse")
    return model


def answers(net):
    return net(TOKENS[:, 0]) if isinstance(net, nn.Sequential) else net(TOKENS).logits


def fit_torch(net, _job):
    answers(net).square().mean().backward()
    torch.optim.Adam([weight for weight in net.parameters() if weight.requires_grad], 0.05).step()


def outputs(net):
    return answers(net.eval()).detach().float().numpy()


def from_state(build, path, *, strict=True):
    net = build()
    if path.suffix == ".npz":
        with np.load(path) as arrays:
            state = {name: torch.tensor(array) for name, array in dict(arrays).items()}
    else:
        state = load_file(path)
    (net.get_base_model() if isinstance(net, peft.PeftModel) else net).load_state_dict(state, strict=strict)
    return outputs(net)


def from_folder(build, path):
    if build is adapted:
        return outputs(peft.PeftModel.from_pretrained(language_model(), path))
    return outputs(transformers.AutoModelForCausalLM.from_pretrained(path))


def from_keras(build, path):
    model = build()
    with np.load(path) as arrays:
        model.set_weights(list(arrays.values()))
    return keras.ops.convert_to_numpy(model(X))


def by_name(_build, path):
    arrays = safetensors_numpy.load_file(path)
    return np.array([f"{name} {array.astype('f8').tolist()}" for name, array in sorted(arrays.items())])


EXPORT = partial(from_state, strict=False)
STATE = {"saved.safetensors": from_state, "saved.npz": from_state, "export.safetensors": EXPORT, "export.npz": EXPORT}
FOLDER = {"saved": from_folder, "saved.safetensors": from_state, "export.safetensors": EXPORT}
# By task: its model, the names of its local arrays, and how the manual loads each format.
TASKS = {
    "torch": (partial(module, torch.float32), ("7.weight", "7.bias"), STATE),
    "torch-bfloat16": (partial(module, torch.bfloat16), (), {"saved.safetensors": from_state}),
    "transformers": (language_model, (), FOLDER),
    "transformers-bfloat16": (
        partial(language_model, torch.bfloat16),
        ("transformer.ln_f.bias",),
        {"saved": from_folder},
    ),
    "lora": (adapted, (), FOLDER),
    "keras": (keras_model, ("head/bias",), {"saved.npz": from_keras, "saved.safetensors": by_name}),
    "described": (None, (), {"saved.flmodel": lambda _, path: SavedModel.load(path).predict(X)}),
}


@pytest.fixture(scope="module")
def me():
    with fl.local_network(["North"]) as network:
        yield network["North"]


def train(me, task):
    build, local, _ = TASKS[task]
    if build is None:
        me.create_task(task, describe_mlp([3, 4, 1], loss="mean_squared_error"), rounds=1)
        return me.train(task, (X, X[:, 0]))
    me.create_task(task, fl.weights_of(build, local=[f"*{name}" for name in local]), rounds=1)
    fit = (lambda model, _: model.fit(X, X, verbose=0)) if build is keras_model else fit_torch
    return me.train(task, model=build, fit=fit, examples=16)


def run(*words):
    done = CliRunner().invoke(main, list(map(str, words)), catch_exceptions=False)
    return done.exit_code, done.stdout


def remove(path):
    shutil.rmtree(path) if path.is_dir() else path.unlink()


def misleading_changes(true, load, spared):
    """Return the changes that keep a model's verdict but not its outputs, and how many changes kept the verdict."""
    path, misleading, kept = true.with_stem("received"), [], 0
    Saved(true).write(path)
    verdict, wanted = run("models", "verify", path), load(path)
    assert verdict[0] == 0, verdict
    for entry in Saved(true).entries:  # The verdict names every array that is spared.
        assert not entry.name.endswith(spared) or entry.name in verdict[1]
    for seed in range(times(3, 100) * len(CHANGES)):
        draw, saved = random.Random(seed), Saved(true, spared)
        changes = [CHANGES[seed % len(CHANGES)], *draw.sample(CHANGES, draw.choice([0, 0, 1]))]
        for change in changes:
            change(saved, draw)
        remove(path)
        saved.write(path)
        if run("models", "verify", path) == verdict:
            kept += 1
            try:
                is_same = np.array_equal(load(path), wanted)
            except Exception:
                is_same = False
            if not is_same:
                misleading.append((true.name, seed, *(change.__name__ for change in changes)))
    remove(path)
    return misleading, kept


@pytest.mark.soak
@pytest.mark.parametrize("task", TASKS)
def test_a_model_with_the_true_verdict_gives_the_true_outputs(me, tmp_path, task):
    (build, local, formats), result, misleading = TASKS[task], train(me, task), []

    for name, load in formats.items():
        true = tmp_path / name
        if true.stem == "saved":
            result.save(true)
        else:
            run("models", "export", task, "--out", true, "--profile", me.profile)
        found, kept = misleading_changes(true, partial(load, build), (COUNTER, *local))
        misleading += found
        assert kept > 0

    assert misleading == []
