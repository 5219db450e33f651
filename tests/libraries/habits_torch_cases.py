"""Usual habits of PyTorch's users take effect, or get a warning: checkpoints, class weights and evaluation mode."""

import copy
import pickle
from types import SimpleNamespace

import pytest
import torch
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask
from torch import nn
from torch_network import LOSS, task_of

import fabric_fl as fl
from fabric_fl.learning import TorchTrainer
from fabric_fl.learning.own_code.torch_weights import TorchWeights
from fabric_fl.learning.torch.model import describe_torch_model
from fabric_fl.testing import check_private_loop

X = torch.randn(48, 4, generator=torch.Generator().manual_seed(0))
DATA = (X, (X[:, 0] > 0).long())
REPLACED = "has not started from the committed weights"


def build(seed=0):
    torch.manual_seed(seed)
    return nn.Sequential(nn.Linear(4, 4), nn.Linear(4, 4), nn.Linear(4, 4), nn.Linear(4, 2))


def step(net, job, weights=None):
    optimizer = torch.optim.SGD(weights or net.parameters(), 0.1)
    optimizer.zero_grad()
    nn.functional.cross_entropy(net(job.data[0].to(next(net.parameters()).dtype)), job.data[1]).backward()
    optimizer.step()
    return net


def resuming(net, job):
    if job.round > 1:
        net.load_state_dict(build(seed=job.round).state_dict())
    step(net, job)


@pytest.mark.parametrize(
    ("fit", "warnings"),
    [
        pytest.param(resuming, 1, id="load_state_dict"),
        pytest.param(lambda net, job: step(build(seed=1), job), 1, id="load_from_checkpoint"),
        pytest.param(lambda net, job: step(copy.deepcopy(net), job), 0, id="a copy"),
        pytest.param(lambda net, job: step(net.bfloat16(), job), 0, id="bfloat16"),
        pytest.param(lambda net, job: step(net.half().float(), job), 0, id="float16"),
        pytest.param(lambda net, job: step(net.double(), job), 0, id="float64"),
        pytest.param(lambda net, job: (step(build(seed=1), job), step(net, job))[1], 0, id="a personal model first"),
        pytest.param(lambda net, job: step(step(net, job), job), 0, id="two optimizers"),
        pytest.param(lambda net, job: step(net, job, [net[2].weight]), 0, id="one of three equal layers"),
    ],
)
def test_a_fit_that_trains_other_weights_than_the_committed_ones_is_warned_once(tmp_path, caplog, fit, warnings):
    OwnTask(tmp_path, build()).rounds(3, DATA, model=build, fit=fit)

    assert caplog.text.count(REPLACED) == warnings


def test_local_layers_of_the_same_shape_do_not_count_as_replaced(tmp_path, caplog):
    own = build(seed=1)

    OwnTask(tmp_path, build(), {"local": ["1.*", "2.*", "3.*"]}).rounds(2, DATA, model=own, fit=step)

    assert not caplog.text


def test_a_client_and_the_fit_of_a_described_task_are_warned_too(tmp_path, caplog):
    class Forgetful:
        def fit(self, parameters, config):
            net = step(build(seed=1), fl.Job(1, 0.1, 48, "sgd", 0, None, data=DATA))
            return [value.numpy() for value in net.state_dict().values()], 48, {}

    OwnTask(tmp_path, build()).update(client=Forgetful())
    described = describe_torch_model(build(), LOSS, (4,))
    TorchTrainer(DATA, model=build(), fit=resuming).train(task_of(described).for_round(2), described.initial, 1)

    assert caplog.text.count(REPLACED) == 2


def test_the_result_names_each_organisation_that_has_replaced_the_weights_and_whether_it_still_does(tmp_path):
    def corrected(net, job):
        (resuming if job.round == 2 else step)(net, job)

    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("t", fl.weights_of(build), rounds=3, min_updates=3, guard=False)
        fits = {"North": step, "South": resuming, "East": corrected}
        result = network.train("t", dict.fromkeys(NAMES, DATA), model=build, fit=fits)
        own = {name: network[name].result("t").problems for name in NAMES}

    south, east = (problem for problem in result.problems if problem.kind == "replaced-weights")
    assert (south.members, south.is_current, east.members, east.is_current) == (("South",), True, ("East",), False)
    assert f"`fit` of South {REPLACED} in round 2 and 1 more. The usual cause is a checkpoint" in str(south)
    assert [south in own[name] for name in NAMES] == [False, True, False]


def test_a_round_that_is_repeated_after_a_correction_no_longer_counts(tmp_path):
    task = OwnTask(tmp_path, build())
    task.rounds(3, DATA, model=build, fit=resuming)

    task.rounds(2, DATA, model=build, fit=step)

    assert task.site.metrics.replaced_rounds() == [3]


# Buffers that come from an organisation's records


class Weighted(nn.Module):
    def __init__(self, weight=27.5, mean=0.0):
        super().__init__()
        self.layer, self.loss = nn.Linear(4, 1), nn.BCEWithLogitsLoss(pos_weight=torch.tensor([weight]))
        self.register_buffer("mean", torch.full((4,), mean))
        self.used = []

    def fit(self, job):
        self.used.append(self.loss.pos_weight.item())
        optimizer, batches = torch.optim.SGD(self.parameters(), 0.1), [job.data]
        if job.config.get("private"):
            optimizer, batches = job.private(self, optimizer, job.data)
        for x, y in batches:
            optimizer.zero_grad()
            self.loss(self.layer(x - self.mean)[:, 0], y.float()).backward()
            optimizer.step()


def test_class_weights_stay_in_each_organisation_unless_the_creator_sends_them(tmp_path, caplog):
    local, sent = OwnTask(tmp_path, Weighted()), OwnTask(tmp_path, Weighted(), {"send": "loss.*"})
    own = Weighted(4.0)

    for task in (local, sent):
        task.rounds(2, DATA, model=own, fit=Weighted.fit)

    assert own.used == [4.0, 4.0, 27.5, 27.5]
    assert "loss.pos_weight" not in local.names
    assert "27.5" not in local.record.model.architecture
    assert not caplog.text


def test_a_script_whose_task_has_sent_class_weights_since_an_earlier_release_runs_again(tmp_path, monkeypatch):
    with network_in_memory(tmp_path, []) as network:
        me = network[NAMES[0]]
        with monkeypatch.context() as earlier:
            earlier.setattr(TorchWeights, "class_weights", lambda _: [])
            old = me.create_task("old", fl.weights_of(Weighted()))
        new = me.create_task("new", fl.weights_of(Weighted()))

        assert new.model.size < old.model.size
        assert [me.create_task(task.id, fl.weights_of(Weighted())) for task in (old, new)] == [old, new]


def test_a_client_without_its_class_weights_is_told_how_to_send_them(tmp_path):
    client = SimpleNamespace(fit=lambda parameters, config: ([array + 1 for array in parameters], 5, {}))
    with pytest.raises(fl.FabricFLError, match=r'`weights_of\(model, send=\["loss.pos_weight"\]\)`'):
        OwnTask(tmp_path, Weighted()).update(client=client)

    assert OwnTask(tmp_path, Weighted(), {"send": ["loss.pos_weight"]}).update(client=client).num_examples == 5


def test_noise_and_its_checks_ignore_the_default_device(tmp_path):
    def fit(net, job):
        optimizer, batches = job.private(net, torch.optim.SGD(net.parameters(), 0.1), job.data)
        for x, y in batches:
            with torch.device("meta"):  # It stands for a GPU.
                optimizer.zero_grad()
                nn.functional.cross_entropy(net(x), y).backward()
                optimizer.step()

    task = OwnTask(tmp_path, build(), purpose="care", privacy={"noise": 1})

    assert task.update(DATA, model=build(), fit=fit).delta.flat().any()
    assert "changed no other" in check_private_loop(build(), DATA, fit=fit)


def test_the_description_of_a_model_with_class_weights_can_be_pickled():
    described = fl.weights_of(Weighted())

    assert pickle.loads(pickle.dumps(described)).encoded() == described.encoded()


def test_with_noise_the_error_says_how_to_share_constant_class_weights(tmp_path):
    private = {"purpose": "care", "privacy": {"noise": 1}, "config": {"private": True}}
    with pytest.raises(fl.FabricFLError, match=r'constants .* `weights_of\(model, send=\["loss.pos_weight"\]\)`'):
        OwnTask(tmp_path, Weighted(), **private)

    task = OwnTask(tmp_path, Weighted(), {"send": ["loss.pos_weight"]}, **private)

    assert task.update(DATA, model=Weighted(), fit=Weighted.fit).delta.flat().any()
    assert "changed no other" in check_private_loop(Weighted(), DATA, fit=Weighted.fit, config={"private": True})


@pytest.mark.parametrize(
    ("mean", "patterns", "warnings"),
    [(2.0, {}, 1), (1.0 + 1e-6, {}, 0), (2.0, {"local": "mean"}, 0), (2.0, {"send": "mean"}, 0)],
)
def test_another_constant_buffer_that_the_task_replaces_is_reported_once(tmp_path, caplog, mean, patterns, warnings):
    OwnTask(tmp_path, Weighted(mean=1.0), patterns).rounds(2, DATA, model=Weighted(mean=mean), fit=Weighted.fit)

    assert caplog.text.count('`weights_of(model, local=["mean"])`') == len(caplog.records) == warnings


@pytest.mark.parametrize("is_training", [True, False])
def test_running_statistics_that_differ_are_not_reported(tmp_path, caplog, is_training):
    net = nn.Sequential(nn.BatchNorm1d(4), nn.Linear(4, 2))
    task = OwnTask(tmp_path, net)
    net(X)
    net[0].train(is_training)

    task.update(DATA, model=net, fit=step)

    assert "DIFFERENT-ARRAYS" not in caplog.text


# Evaluation mode


def dropouts_in_fit(folder, model):
    """Return whether each dropout is switched on in `fit`. All rounds must agree."""
    seen = set()

    def fit(net, job):
        seen.add(tuple(layer.training for layer in net.modules() if isinstance(layer, nn.Dropout)))
        for weight in net.parameters():
            weight.data += weight.requires_grad
        net.train()

    OwnTask(folder, model).rounds(2, DATA, model=model, fit=fit)
    (modes,) = seen
    return modes


def test_a_layer_stays_in_evaluation_mode_in_later_tasks_and_copies_until_its_owner_switches_it(tmp_path):
    backbone = nn.Sequential(nn.Linear(4, 4), nn.Dropout()).requires_grad_(False).eval()
    net = nn.Sequential(backbone, nn.Dropout(), nn.Linear(4, 2))

    assert dropouts_in_fit(tmp_path, net) == (False, True)
    assert dropouts_in_fit(tmp_path, net) == (False, True)
    assert dropouts_in_fit(tmp_path, pickle.loads(pickle.dumps(net))) == (False, True)
    assert dropouts_in_fit(tmp_path, net.train()) == (True, True)
    assert dropouts_in_fit(tmp_path, net) == (True, True)


def test_the_layers_of_a_result_train_inside_a_new_module_unless_its_owner_chooses(tmp_path, caplog):
    net = nn.Sequential(nn.Dropout().eval(), nn.Dropout(), nn.Linear(4, 4))
    task = OwnTask(tmp_path, net)
    trainer = task.trainer(DATA, model=net, fit=step)
    usual, chosen = (nn.Sequential(*trainer.module(task.training, task.initial), nn.Linear(4, 2)) for _ in range(2))
    chosen.train()[1].eval()

    assert dropouts_in_fit(tmp_path, chosen) == (True, False)
    assert not caplog.text
    assert dropouts_in_fit(tmp_path, usual) == (False, True)
    assert not caplog.text
    frozen = nn.Sequential(*trainer.module(task.training, task.initial).requires_grad_(False), nn.Linear(4, 2))
    assert dropouts_in_fit(tmp_path, frozen) == (False, True)
    assert "such as '1', are in training mode" in caplog.text


def test_a_trained_normalisation_in_evaluation_mode_is_warned_of(tmp_path, caplog):
    net = nn.Sequential(nn.BatchNorm1d(4).eval(), nn.Linear(4, 2))
    task = OwnTask(tmp_path, net)
    assert not caplog.text

    task.update(DATA, model=net, fit=step)

    assert "its running statistics stay as they are" in caplog.text


def test_a_pretrained_model_gets_its_dropout_if_it_has_weights_to_train(tmp_path):
    from peft import LoraConfig, get_peft_model
    from transformers import BertConfig, BertModel

    sizes = {"vocab_size": 8, "hidden_size": 4, "intermediate_size": 4, "num_hidden_layers": 1}
    BertModel(BertConfig(**sizes, num_attention_heads=1)).save_pretrained(tmp_path / "bert")

    def modes(wrap):
        return set(dropouts_in_fit(tmp_path, wrap(BertModel.from_pretrained(tmp_path / "bert"))))

    def with_head(base):
        return nn.Sequential(base, nn.Linear(4, 2))

    def with_adapters(base):
        return get_peft_model(base, LoraConfig(r=1, lora_dropout=0.1))

    for wrap in (lambda base: base, with_head, with_adapters, lambda base: with_head(with_adapters(base))):
        assert modes(wrap) == {True}
    assert modes(lambda base: with_head(base.requires_grad_(False))) == {False}
