"""A saved model loads as its library's users load one, gives the committed outputs, and verifies."""

import keras
import numpy as np
import peft
import pytest
import torch
import transformers
from click.testing import CliRunner
from model_changes import Saved
from safetensors.torch import load_file, save_file
from torch import nn

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.exports.verification import verify_model

TOKENS = torch.randint(20, (16, 4), generator=torch.Generator().manual_seed(1))
X = np.random.default_rng(0).normal(size=(16, 3)).astype("f4")


@pytest.fixture(scope="module")
def me():
    with fl.local_network(["North"]) as network:
        yield network["North"]


def trained(me, task, build, fit):
    me.create_task(task, fl.weights_of(build()), rounds=1)
    return me.train(task, model=build, fit=fit, examples=16)


def step(net, loss):
    loss.backward()
    torch.optim.Adam([weight for weight in net.parameters() if weight.requires_grad], 0.05).step()


def tied():
    torch.manual_seed(0)
    net = nn.Sequential(nn.Embedding(20, 4), nn.Linear(4, 4), nn.BatchNorm1d(4), nn.Linear(4, 20, bias=False))
    net[1].requires_grad_(False)
    net[3].weight = net[0].weight
    return net


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16])
def test_a_torch_module_with_frozen_and_tied_weights_loads_strictly(me, tmp_path, dtype):
    def build():
        return tied().to(dtype)

    result = trained(me, f"tied-{dtype.itemsize}", build, lambda net, _: step(net, net(TOKENS[:, 0]).square().mean()))

    loaded = build().eval()
    loaded.load_state_dict(load_file(file := result.save(tmp_path / "net.safetensors")))

    assert torch.equal(loaded(TOKENS[:, 0]), result.model(TOKENS[:, 0]))
    assert not torch.equal(loaded[0].weight, build()[0].weight)
    assert (verify_model(file).failure, verify_model(file).uncovered) == ("", ("2.num_batches_tracked",))


@pytest.mark.parametrize("is_listed", [True, False])
def test_changed_frozen_or_tied_torch_weights_do_not_hold(me, tmp_path, monkeypatch, is_listed):
    if not is_listed:  # The task then is as 0.5.0 creates it.
        monkeypatch.setattr("fabric_fl.learning.own_code.models.MAX_ARCHITECTURE", 0)
    result = trained(me, f"listed-{is_listed:d}", tied, lambda net, _: step(net, net(TOKENS[:, 0]).square().mean()))
    true, file = result.save(tmp_path / "true.safetensors"), tmp_path / "changed.safetensors"

    verdict = CliRunner().invoke(main, ["models", "verify", str(true)])

    assert (verdict.exit_code, "names, types and presence were not checked" in verdict.stdout) == (0, not is_listed)
    for name, complaint in (("1.bias", "frozen weights are not the task's"), ("3.weight", "differs from 0.weight")):
        saved = Saved(true)
        (entry,) = (entry for entry in saved.entries if entry.name == name)
        entry.data = bytes(len(entry.data))
        saved.write(file)
        assert complaint in verify_model(file).failure


def bert():
    torch.manual_seed(0)
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2}
    return transformers.BertForSequenceClassification(transformers.BertConfig(vocab_size=20, **sizes))


def fit_bert(net, _job):
    step(net, net(TOKENS, labels=TOKENS[:, 0] % 2).loss)


def test_torch_adapters_load_in_peft_from_a_folder_and_from_an_export_as_the_command_says(me, tmp_path):
    def build():
        return peft.get_peft_model(bert(), peft.LoraConfig(task_type="SEQ_CLS", r=2))

    result = trained(me, "adapters", build, fit_bert)
    folder, file = result.save(tmp_path / "tuned"), tmp_path / "tuned.safetensors"
    done = CliRunner().invoke(main, ["models", "export", "adapters", "--out", str(file), "--profile", str(me.profile)])

    assert "peft_model.get_base_model().load_state_dict(tensors, strict=False)" in done.stderr
    by_name = build()
    by_name.get_base_model().load_state_dict(load_file(file), strict=False)
    for loaded in (peft.PeftModel.from_pretrained(bert(), folder), by_name):
        assert torch.equal(loaded.eval()(TOKENS).logits, result.model(TOKENS).logits)
    checked = verify_model(folder)
    assert (checked.failure, checked.uncovered, "adapter_config.json" in checked.others) == ("", (), True)
    with pytest.raises(fl.FabricFLError, match="not an empty folder"):
        result.save(folder)


def test_a_torch_model_of_transformers_loads_from_its_folder(me, tmp_path):
    result = trained(me, "whole", bert, fit_bert)

    loaded = transformers.AutoModelForSequenceClassification.from_pretrained(result.save(tmp_path / "whole"))

    assert torch.allclose(loaded(TOKENS).logits, result.model(TOKENS).logits)
    assert verify_model(tmp_path / "whole").failure == ""


def vit():
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2}
    return transformers.ViTForImageClassification(transformers.ViTConfig(image_size=8, patch_size=4, **sizes))


@pytest.mark.parametrize("build", [vit, bert])
def test_a_torch_folder_has_its_proof_although_its_checkpoint_has_older_names(me, tmp_path, build):
    (base := build()).save_pretrained(tmp_path / "base")
    file = tmp_path / "base" / "model.safetensors"
    older = {
        name.replace("LayerNorm.weight", "LayerNorm.gamma"): each.clone() for name, each in load_file(file).items()
    }
    save_file(older, file, {"format": "pt"})
    net = type(base).from_pretrained(tmp_path / "base")
    net.base_model.requires_grad_(False)
    result = trained(me, build.__name__, lambda: net, lambda net, _: step(net, net.classifier.bias.sum()))

    folder = result.save(tmp_path / "tuned")

    torch.testing.assert_close(type(base).from_pretrained(folder).state_dict(), result.model.state_dict())
    verdict = CliRunner().invoke(main, ["models", "verify", str(folder)])
    assert (verdict.exit_code, "`transformers_version`" in verdict.stdout) == (0, True)


def test_a_torch_folder_has_the_frozen_weights_that_transformers_would_compute_again(me, tmp_path):
    def build():
        torch.manual_seed(0)
        sizes = {
            f"{side}_{size}": 1 for side in ("encoder", "decoder") for size in ("layers", "attention_heads", "ffn_dim")
        }
        tokens = {"pad_token_id": 0, "decoder_start_token_id": 0}
        config = transformers.MarianConfig(vocab_size=20, d_model=4, max_position_embeddings=4, **sizes, **tokens)
        return transformers.MarianMTModel(config)

    result = trained(me, "positions", build, lambda net, _: step(net, net(TOKENS, labels=TOKENS).loss))

    loaded = transformers.MarianMTModel.from_pretrained(result.save(tmp_path / "whole"))

    assert torch.equal(loaded(TOKENS, labels=TOKENS).logits, result.model(TOKENS, labels=TOKENS).logits)
    assert "model.encoder.embed_positions.weight" in verify_model(tmp_path / "whole").covered


def test_a_described_torch_module_without_a_factory_is_saved_whole(me, tmp_path):
    net = nn.Sequential(nn.Linear(3, 4), nn.BatchNorm1d(4), nn.Linear(4, 2))
    me.create_task("described", net, loss=nn.CrossEntropyLoss(), input=(3,), rounds=1)
    result = me.train("described", (X, (X[:, 0] > 0).astype(int)))

    net.load_state_dict(load_file(file := result.save(tmp_path / "net.safetensors")))

    assert torch.equal(net.eval()(torch.tensor(X)), result.model(torch.tensor(X)))
    assert verify_model(file).uncovered == ("1.num_batches_tracked",)


def test_a_keras_model_with_a_frozen_layer_loads_from_npz_and_from_its_own_format(me, tmp_path, caplog):
    def build():
        frozen = keras.layers.Dense(3, trainable=False, kernel_initializer="identity")
        model = keras.Sequential([keras.Input((3,)), frozen, keras.layers.BatchNormalization(), keras.layers.Dense(1)])
        model.compile("sgd", "mse")
        return model

    result = trained(me, "keras", build, lambda model, _: model.fit(X, X[:, 0], verbose=0))

    loaded = build()
    with np.load(file := result.save(tmp_path / "model.npz")) as arrays:
        loaded.set_weights(list(arrays.values()))

    for model in (loaded, keras.models.load_model(result.save(tmp_path / "model.keras"))):
        np.testing.assert_array_equal(model(X), result.model(X))
    assert (len(verify_model(file).covered), len(verify_model(file).uncovered)) == (8, 0)
    assert "model.keras carries no proof" in caplog.text
