"""BERT, GPT-2 and an LSTM are rejected as people usually write them, and finish a private task as the errors advise."""

import peft
import pytest
import torch
import transformers
from network_in_memory import temporary_network
from sequence_models import CODES, LENGTH, MODELS, codes_of, records
from torch.nn import functional

import fabric_fl as fl
from fabric_fl.learning.errors import TrainerError
from fabric_fl.testing import check_private_loop


def bert():
    sizes = {"hidden_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 16}
    config = transformers.BertConfig(vocab_size=CODES, max_position_embeddings=LENGTH, **sizes)
    return transformers.BertForSequenceClassification(config)


def gpt2():
    sizes = {"vocab_size": CODES, "n_positions": LENGTH, "n_embd": 8, "n_layer": 1, "n_head": 2}
    return transformers.GPT2LMHeadModel(transformers.GPT2Config(bos_token_id=0, eos_token_id=0, **sizes))


def gpt2_with_lora():
    return peft.get_peft_model(gpt2(), peft.LoraConfig(r=2, task_type="CAUSAL_LM", fan_in_fan_out=True))


def inputs(x, *, has_positions):
    positions = {"position_ids": torch.arange(LENGTH).expand(len(x), -1)} if has_positions else {}
    return {"input_ids": codes_of(x), "attention_mask": (codes_of(x) > 0).long(), **positions}


def classifying(*, has_positions):
    return lambda net, x, y: net(**inputs(x, has_positions=has_positions), labels=y).loss


def own_loss(net, x, _y):
    return net(**inputs(x, has_positions=False), labels=codes_of(x)).loss


def predicting(*, has_positions):
    def loss(net, x, _y):
        logits = net(**inputs(x, has_positions=has_positions)).logits[:, :-1].transpose(1, 2)
        return functional.cross_entropy(logits, codes_of(x)[:, 1:], ignore_index=0, reduction="none").mean()

    return loss


def packing(name):
    def loss(net, x, y):
        net.enforce_sorted = MODELS[name].is_sorted
        return functional.cross_entropy(*MODELS[name].outputs_and_labels(net, x, y))

    return loss


def fit_with(loss):
    def fit(net, job):
        weights = [weight for weight in net.parameters() if weight.requires_grad]
        optimizer, batches = job.private(net, torch.optim.Adam(weights, 0.01), job.data)
        for x, y in batches:
            loss(net, x, y).backward()
            optimizer.step()

    return fit


CASES = {
    "bert": (bert, classifying(has_positions=False), "`position_ids=", classifying(has_positions=True)),
    "gpt2": (gpt2, predicting(has_positions=False), "`position_ids=", predicting(has_positions=True)),
    "lora": (gpt2_with_lora, own_loss, 'reduction="none"', predicting(has_positions=False)),
    "lstm": (MODELS["packed"].build, packing("packed"), "Sort the whole batch", packing("sorted, then packed")),
}


@pytest.fixture(scope="module")
def network():
    with temporary_network(["North", "South"]) as local:
        yield local


@pytest.mark.parametrize("name", CASES)
def test_a_sequence_model_finishes_a_private_task_once_it_follows_the_errors_advice(network, caplog, name):
    build, usual, advice, advised = CASES[name]
    net, data, north = build(), {"North": records(30, 1), "South": records(40, 2)}, network["North"]
    network.declare(name, data, epsilon=3)
    fields = {"purpose": name, "privacy": {"epsilon": 3}, "scoring": {"rule": "none"}, "training": {"epochs": 2}}
    north.create_task(name, fl.weights_of(net), rounds=2, **fields)

    with pytest.raises(TrainerError) as caught:
        check_private_loop(net, data["North"], fit=fit_with(usual))
    assert advice in caught.value.remedy

    assert check_private_loop(net, data["North"], fit=fit_with(advised)).startswith("Replacing or removing")
    last = network.train(name, data, model=net, fit=fit_with(advised)).committed
    assert (last.number, (last.tensors.flat() != north.model(name, 0).tensors.flat()).all()) == (2, True)
    assert "job.private" not in caplog.text
