"""Each recipe of the guide runs as three jobs, of which one is killed twice, and gives the model of plain FedAvg.

The oracle has no fabric-fl, no trainer object and no checkpoint: its optimizers stay in memory. It takes the model
from the recipe, and the batches from the jobs, whose seeds are secret.
"""

import math
import runpy
from pathlib import Path

import numpy as np
import pytest
import torch
from flax.traverse_util import flatten_dict, unflatten_dict
from pages import Page, Shell, own_network
from sklearn.datasets import load_digits
from torch.nn.functional import cross_entropy

IMAGES, LABELS = load_digits(return_X_y=True)
ROWS = {"North": range(300), "South": range(300, 800), "East": range(800, 1500)}
ROUNDS = range(1, 5)
LIBRARIES = {
    "lightning": ("lightning", "torch._dynamo"),
    "transformers": ("transformers.trainer", "transformers.models.vit.modeling_vit"),
    "jax": ("flax.linen", "optax"),
}
RESTARTING = f"""
python() {{
    local start=forked
    [ "$4" != East ] || start="command python"  # One job imports its libraries itself.
    while $start {Path(__file__).with_name("watched_recipe.py")} "$@"; [ $? = 137 ]; do :; done
}}
"""


class TorchSite:
    def __init__(self, recipe, _examples):
        self.net = recipe["build"]()

    def weights(self):
        return {name: value.numpy().copy() for name, value in self.net.state_dict().items()}

    def train(self, weights, batches):
        self.net.load_state_dict({name: torch.tensor(value) for name, value in weights.items()})
        for x, y in batches:
            self.optimizer.zero_grad()
            self.step(torch.tensor(x), torch.tensor(y))


class LightningSite(TorchSite):
    def __init__(self, recipe, examples):
        super().__init__(recipe, examples)
        self.optimizer, self.rates = torch.optim.Adam(self.net.parameters()), iter([0.01, 0.01, 0.005, 0.005])

    def train(self, weights, batches):
        self.optimizer.param_groups[0]["lr"] = next(self.rates)
        super().train(weights, batches)

    def step(self, x, y):
        cross_entropy(self.net.layers(x), y).backward()
        self.optimizer.step()


class TransformersSite(TorchSite):
    def __init__(self, recipe, examples):
        super().__init__(recipe, examples)
        steps = len(ROUNDS) * math.ceil(examples / 16)  # the default `batch_size` of a task
        self.optimizer = torch.optim.AdamW(self.net.parameters())
        self.rates = iter(np.interp(range(steps), [0, 5, steps], [0, 0.003, 0]))

    def step(self, x, y):
        cross_entropy(self.net(x).logits, y).backward()
        torch.nn.utils.clip_grad_norm_(self.net.parameters(), 1.0)  # as the Trainer does by default
        self.optimizer.param_groups[0]["lr"] = next(self.rates)
        self.optimizer.step()


class JaxSite:
    """It uses the recipe's step, because Adam can magnify another library's rounding of a tiny first gradient."""

    def __init__(self, recipe, _examples):
        self.params, self.step = recipe["build"](), recipe["step"]
        self.state = recipe["optimizer"].init(self.params)

    def weights(self):
        return flatten_dict(self.params, sep=".")

    def train(self, weights, batches):
        self.params = unflatten_dict(weights, sep=".")
        for x, y in batches:
            self.params, self.state = self.step(self.params, self.state, x, y)


def batches_of(folder, name, number):
    """Return the batches of an organisation's last `fit` in a round. They must hold each of its records once."""
    with np.load(max(folder.glob(f"{name}-{number}-*.npz"))) as file:
        arrays = list(file.values())
    seen = np.column_stack([16 * np.concatenate(arrays[::2]).reshape(-1, 64), np.concatenate(arrays[1::2])])
    assert sorted(seen.tolist()) == sorted(np.column_stack([IMAGES, LABELS])[ROWS[name]].tolist())
    return zip(arrays[::2], arrays[1::2], strict=True)


def plain_fedavg(sites, folder):
    weights, sizes = sites["North"].weights(), [len(ROWS[name]) for name in sites]
    for number in ROUNDS:
        for name, site in sites.items():
            site.train(weights, batches_of(folder, name, number))
        trained = [site.weights() for site in sites.values()]
        weights = {key: np.average([own[key] for own in trained], 0, sizes).astype("float32") for key in weights}
    return weights


@pytest.mark.parametrize(
    ("task", "site"),
    [
        ("lightning", LightningSite),
        pytest.param("transformers", TransformersSite, marks=pytest.mark.release),
        pytest.param("jax", JaxSite, marks=pytest.mark.release),
    ],
)
def test_a_recipe_gives_plain_fedavg_although_a_job_is_killed_twice(tmp_path, monkeypatch, task, site):
    page = Page.read("recipes.md")
    page.save_files(tmp_path)
    (jobs,) = (step for step in page.steps if f"job.py {task}" in step.text)

    with own_network(tmp_path), Shell(tmp_path) as shell:
        shell.preload("sklearn.datasets", *LIBRARIES[task])
        shell.run(page.steps[0].text + RESTARTING)
        printed = shell.follow([jobs])[jobs.text]

    repeated = sorted(path.stem for path in tmp_path.glob("*-2.npz"))
    assert repeated == ["North-2-2", "North-3-2"]
    assert "`fit`" not in printed.errors, "a job has warned of the recipe"
    assert sorted(path.name for path in (tmp_path / "checkpoints/North").iterdir()) == ["3.ckpt", "4.ckpt"]
    monkeypatch.syspath_prepend(tmp_path)
    recipe = runpy.run_path(tmp_path / f"with_{task}.py")
    expected = plain_fedavg({name: site(recipe, len(rows)) for name, rows in ROWS.items()}, tmp_path)
    with np.load(tmp_path / f"{task}-North.npz") as model:
        assert model.keys() == expected.keys()
        difference = max(np.abs(model[name] - expected[name]).max() for name in expected)
    print(f"{task}: the largest difference from plain FedAvg is {difference:.1e}")
    assert difference < 1e-5
