"""PyTorch in tasks."""

import copy
import dataclasses
import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import onnxruntime
import pytest
import torch
from click.testing import CliRunner
from devnet_tasks import three_organisations
from organisations import ORGANISATIONS, Consortium
from safetensors.torch import load_file
from sklearn.datasets import load_digits
from specifications import specification
from torch import nn
from torch.utils.data import DataLoader, Dataset, Subset, TensorDataset
from torch_network import LOSS, bits_of_an_update, described, network, task_of

from fabric_fl import Participant
from fabric_fl.aggregation import ModelBlob, Tensors, decode_model, write
from fabric_fl.blobs import BlobStore
from fabric_fl.cli import main
from fabric_fl.coordinator import read_task_file
from fabric_fl.data import DataSpec, read_schema
from fabric_fl.exports.model_file import add_label
from fabric_fl.learning import (
    DataError,
    ModelError,
    NumpyTrainer,
    TrainingError,
    TrainingTask,
    describe_mlp,
    training_seed,
)
from fabric_fl.learning.import_allowlist import allowing
from fabric_fl.learning.torch.data import TorchData
from fabric_fl.learning.torch.export import save_onnx, save_state
from fabric_fl.learning.torch.model import describe_torch_model
from fabric_fl.learning.torch.trainer import TorchTrainer
from fl_chaincode.records import PrivacySpec
from hlf.profile import ConnectionProfile


def digits():
    x, y = load_digits(return_X_y=True)
    return (x / 16).astype(np.float32).reshape(-1, 1, 8, 8), y


X, Y = digits()


def after(model, result):
    return ModelBlob(
        Tensors({n: a - b for (n, a), b in zip(model.tensors.items(), result.delta.arrays(), strict=True)})
    )


def furthest(one, other):
    return max(float(np.abs(a - b).max()) for a, b in zip(one.tensors.arrays(), other.tensors.arrays(), strict=True))


def by_hand(net, data, order, rate=0.1):
    """The loop that everybody writes."""
    optimizer = torch.optim.SGD(net.parameters(), lr=rate)
    net.train()
    for batch in order:
        optimizer.zero_grad()
        nn.functional.cross_entropy(net(torch.tensor(data[0][batch])), torch.tensor(data[1][batch])).backward()
        optimizer.step()
    return net


def test_a_masked_task_gives_the_federated_average(tmp_path, worker):
    """Three hospitals with unequal data; beside them the same average as Flower's strategy computes it."""
    shares = dict(zip(ORGANISATIONS, np.split(np.arange(320), [60, 160]), strict=True))
    consortium = Consortium(tmp_path, task="scans", worker=worker)
    description, rounds = described(), 3
    file = write(description.initial, tmp_path / "initial.safetensors")
    consortium.stores["Org1MSP"].put(file.path, file.digest)
    consortium.ledgers["Org1MSP"].init_consortium()
    for name, ledger in consortium.ledgers.items():
        ledger.register(name)
    spec = specification(
        id="scans", rounds=rounds, min_updates=3, masking={"groups": 1}, scoring={"rule": "none"},
        quantisation={"f": 24, "bound": 2**30}, training__learning_rate="0.1", model=description.to_spec(file),
    )  # fmt: skip
    consortium.ledgers["Org1MSP"].create_task(spec, [])
    trainers = {
        name: TorchTrainer((X[share], Y[share]), holdout=(X[1000:1100], Y[1000:1100]), model=network())
        for name, share in shares.items()
    }

    participants = [
        Participant(name, consortium.ledgers[name], private=tmp_path / name / "private", store=consortium.stores[name],
                    others=consortium.stores, trainer=trainer, worker=worker)
        for name, trainer in trainers.items()
    ]  # fmt: skip
    consortium.run(participants)

    models = consortium.models.values()
    assert len({model.digest for model in models}) == 1
    average = network()
    for number in range(1, rounds + 1):
        states = []
        for name, share in shares.items():
            order = TorchData((X[share], Y[share])).shuffled(16, training_seed("scans", number, name), 1)
            states.append((len(share), by_hand(copy.deepcopy(average), (X[share], Y[share]), order).state_dict()))
        total = sum(weight for weight, _ in states)
        average.load_state_dict(
            {name: sum(weight * state[name].double() for weight, state in states) / total for name in states[0][1]}
        )
    committed = next(iter(models))
    mine = participants[0].module(committed).state_dict()
    apart = max(
        float((mine[name] - value).abs().max()) for name, value in average.state_dict().items() if "num_" not in name
    )
    assert apart < 1e-5


PACKAGE = """
from torch import nn

def net(classes, width=8):
    return nn.Sequential(
        nn.Conv2d(1, width, 3), nn.GroupNorm(2, width), nn.ReLU(), nn.Flatten(), nn.Linear(36 * width, classes)
    )
"""
TASK = f"""
id: scans
trainers: [Org1MSP, Org2MSP, Org3MSP]
model:
  kind: torch
  factory: clinic_models:net
  args: {{classes: 10}}
  input: [1, 8, 8]
  loss: {LOSS}
"""


@pytest.fixture
def task_file(tmp_path, monkeypatch):
    (tmp_path / "clinic_models.py").write_text(PACKAGE)
    monkeypatch.syspath_prepend(tmp_path)
    yield lambda **changes: written(tmp_path / "task.yaml", changes)
    sys.modules.pop("clinic_models", None)


def written(path, changes):
    lines = TASK
    for name, value in changes.items():
        head, _, rest = lines.partition(f"  {name}:")
        lines = f"{head}  {name}: {value}\n{rest.partition(chr(10))[2]}" if rest else f"{lines}  {name}: {value}\n"
    path.write_text(lines)
    return path


def test_a_model_factory_is_imported_only_if_its_full_name_is_allowed(task_file):
    with pytest.raises(ModelError, match=r"clinic_models:net, code that is not allowed here") as refused:
        read_task_file(task_file())
    with (
        pytest.raises(ModelError, match="not allowed"),
        allowing("clinic_models", "clinic_models:*", "clinic_models:ne"),
    ):
        read_task_file(task_file())
    assert "clinic_models" not in sys.modules
    assert "--allow" not in refused.value.remedy  # no line to paste
    assert refused.value.code == "FL-MODEL-UNSAFE"

    with allowing("clinic_models:net"):
        draft = read_task_file(task_file())
        again = read_task_file(task_file())
    assert draft.initial == again.initial
    task = TrainingTask("torch", draft.spec["model"]["architecture"], LOSS, "sgd", "0.1", 1, 16, 10_000)
    initial = decode_model(draft.initial)
    data = (X[:64], Y[:64])
    TorchTrainer(data, allow="clinic_models:net").check(task, initial)
    with pytest.raises(ModelError, match="not allowed"):
        TorchTrainer(data).check(task, initial)


SCHEMA = """\
columns:
- {name: age, kind: number, low: 18, high: 100}
- {name: sick, kind: yes-no}
target: sick
"""
COMMANDS = [
    ("participant", "run", "scans", "--data", "new.csv", "--holdout", "0.2"),
    ("models", "predict", "scans", "--data", "new.csv", "--out", "said.csv"),
    ("models", "export", "scans", "--out", "scans.safetensors"),
    ("models", "export", "scans", "--out", "scans.onnx"),
    ("task", "create", "theirs.yaml"),
]


def test_no_command_imports_code_that_another_organisations_task_names(tmp_path, monkeypatch):
    """A task on the ledger, whose sponsor wants `trap` to be imported by whoever touches it."""
    (tmp_path / "trap.py").write_text(f"open({str(tmp_path / 'imported')!r}, 'w')\ndef net(**_): pass\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "theirs.yaml").write_text(TASK.replace("clinic_models:net", "subprocess:run"))
    (tmp_path / "new.csv").write_text("age,sick\n" + "30,yes\n60,no\n" * 20)
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    description = describe_torch_model(nn.Linear(1, 1), "binary_crossentropy_from_logits", (1,), factory="trap:net")
    file = write(description.initial, tmp_path / "initial.safetensors")
    with three_organisations() as tasks:
        BlobStore(ConnectionProfile.load(tasks.folder("Org1MSP")).participant.store).put(file.path, file.digest)
        terms = DataSpec(read_schema(tmp_path / "schema.yaml")).to_text()
        tasks.create("scans", description.to_spec(file), data=terms)
        for command in COMMANDS:
            for allow in ((), ("--allow", "trap"), ("--allow", "subprocess"), ("--allow", "trap:*")):
                result = CliRunner().invoke(main, [*command, *allow, "--profile", str(tasks.folder("Org1MSP"))])
                assert "code that is not allowed here" in result.output, (command, result.output, result.exception)
                assert result.exit_code == 1
    assert not (tmp_path / "imported").exists()
    assert not (tmp_path / "scans.onnx").exists()


def test_only_adapters_and_trained_layers_are_sent(task_file):
    with allowing("clinic_models:net"):
        head = read_task_file(task_file(trained='["4.*"]'))
        adapters = read_task_file(task_file(trained='["4.bias"]', lora='{r: 2, target_modules: ["4"]}'))
    assert decode_model(head.initial).tensors.names == ("000:4.weight", "001:4.bias")
    names = [name.partition(":")[2] for name in decode_model(adapters.initial).tensors.names]
    assert names == ["4.base_layer.bias", "4.lora_A.default.weight", "4.lora_B.default.weight"]


def test_exports_are_the_factorys_own_module_with_the_adapters_in_it(task_file, tmp_path):
    """Whoever loads them knows neither this project nor adapters."""
    with allowing("clinic_models:net"):
        draft = read_task_file(task_file(trained='["4.bias"]', lora='{r: 2, target_modules: ["4"]}'))
        architecture, initial = draft.spec["model"]["architecture"], decode_model(draft.initial)
        task = TrainingTask("torch", architecture, LOSS, "sgd", "0.05", 3, 16, 10_000)
        trainer = TorchTrainer((X[:64], Y[:64]))
        trained = after(initial, trainer.train(task, initial, 1))
        committed = SimpleNamespace(model=SimpleNamespace(architecture=architecture))
        state = save_state(tmp_path / "scans.safetensors", committed, 1, trained, None)
        onnx = save_onnx(tmp_path / "scans.onnx", committed, 1, trained, None)
        expected = trainer.module(task, trained)(torch.tensor(X[:20])).detach().numpy()
        before = trainer.module(task, initial)(torch.tensor(X[:20])).detach().numpy()
    assert np.abs(expected - before).max() > 0.1

    net = sys.modules["clinic_models"].net(10)
    net.load_state_dict(load_file(state))
    np.testing.assert_allclose(net(torch.tensor(X[:20])).detach().numpy(), expected, atol=1e-4)
    add_label(onnx, {"fabric-fl.task": "scans"})
    session = onnxruntime.InferenceSession(onnx, providers=["CPUExecutionProvider"])
    assert session.get_modelmeta().custom_metadata_map["fabric-fl.task"] == "scans"
    np.testing.assert_allclose(session.run(None, {"examples": X[:20]})[0], expected, atol=1e-4)
    for record, alone in zip(X[:20, np.newaxis], expected[:, np.newaxis], strict=True):
        np.testing.assert_allclose(session.run(None, {"examples": record})[0], alone, atol=1e-4)
        np.testing.assert_allclose(net(torch.tensor(record)).detach().numpy(), alone, atol=1e-4)
    assert {file.name for file in tmp_path.iterdir()} >= {"scans.onnx", "scans.safetensors"}
    assert not list(tmp_path.glob("*.data"))  # ONNX in one file


def test_a_supplied_module_gets_the_tasks_adapters():
    lora = {"r": 2, "target_modules": ["4"]}
    description = described(lora=lora)
    trainer = TorchTrainer((X[:64], Y[:64]), model=network())
    task = task_of(description)
    trained = after(description.initial, trainer.train(task, description.initial, 3))
    assert furthest(trained, description.initial) > 1e-4
    assert trained.tensors.size == 2 * (288 + 10)


def test_training_a_head_leaves_a_frozen_normalisation_as_it_is():
    description = described(trained=("4.*",))
    trainer = TorchTrainer((X[:320], Y[:320]), holdout=(X[1000:1100], Y[1000:1100]), model=network())
    task = task_of(description)
    before = trainer.evaluate(task, description.initial)["loss"]
    trainer.train(task, description.initial, 3)
    assert trainer.evaluate(task, description.initial)["loss"] == before


def in_training_mode(net, job):
    """Train the way that many scripts do: with all layers in training mode, also the frozen ones."""
    optimizer = torch.optim.SGD(net.train().parameters(), job.learning_rate)
    for rows in np.arange(64).reshape(4, 16):
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(net(torch.as_tensor(X[rows])), torch.as_tensor(Y[rows]).long()).backward()
        optimizer.step()


def test_a_custom_fit_trains_the_tasks_layers_and_leaves_the_callers_module_unchanged():
    description = described(trained=("4.*",))
    mine = network()
    trainer = TorchTrainer((X[:64], Y[:64]), holdout=(X[64:99], Y[64:99]), model=mine, fit=in_training_mode)
    task = task_of(description, optimizer="lbfgs")  # the loop's own matter
    before = {name: value.clone() for name, value in mine.state_dict().items()}
    trainer.check(task, description.initial)
    assert furthest(after(description.initial, trainer.train(task, description.initial, 1)), description.initial) > 1e-3
    trainer.evaluate(task, description.initial)
    assert all(torch.equal(value, before[name]) for name, value in mine.state_dict().items())


class Files(Dataset):
    """Read single examples, as from a disk."""

    def __init__(self, count, broken=None):
        self.count, self.broken = count, broken

    def __len__(self):
        return self.count

    def __getitem__(self, index):
        if index >= self.count:
            raise IndexError(index)
        image = torch.tensor(X[index])
        return (image * float("nan") if index == self.broken else image), int(Y[index])


def test_data_sets_loaders_and_arrays_give_the_same_update():
    description = described()
    task = replace(task_of(description), named=("batch_size",))
    forms = [(X[:50], Y[:50]), Files(50), DataLoader(Files(50), batch_size=7, shuffle=True)]
    trained = [TorchTrainer(data, model=network()).train(task, description.initial, 5).delta for data in forms]
    assert trained[0] == trained[1] == trained[2]


def test_gradient_accumulation_and_autocast_give_nearly_the_same_update():
    description = described(network(nn.GroupNorm))
    results = []
    for options in ({}, {"accumulate": 4}, {"autocast": "bfloat16"}):
        trainer = TorchTrainer((X[:64], Y[:64]), model=network(nn.GroupNorm), **options)
        results.append(after(description.initial, trainer.train(task_of(description), description.initial, 5)))
    assert furthest(results[0], results[1]) < 1e-6
    assert 0 < furthest(results[0], results[2]) < 2e-2


def test_a_single_example_at_the_end_joins_the_batch_before_it():
    batches = TorchData((X[:33], Y[:33])).shuffled(16, 1, 2)
    assert [len(batch) for batch in batches] == [16, 17, 16, 17]
    assert sorted(np.concatenate(batches[:2])) == list(range(33))


def test_the_gradient_is_that_of_the_holdouts_loss():
    description = described(network(nn.GroupNorm))
    trainer = TorchTrainer((X[:64], Y[:64]), holdout=(X[64:200], Y[64:200]), model=network(nn.GroupNorm))
    task, step = task_of(description), 1e-2
    gradient = trainer.holdout_gradient(task, description.initial)
    downhill = ModelBlob(
        Tensors(
            {
                n: a - np.float32(step) * g
                for (n, a), g in zip(description.initial.tensors.items(), gradient.arrays(), strict=True)
            }
        )
    )
    lower = trainer.evaluate(task, description.initial)["loss"] - trainer.evaluate(task, downhill)["loss"]
    expected = step * sum(float((g.astype(np.float64) ** 2).sum()) for g in gradient.arrays())
    assert lower == pytest.approx(expected, rel=0.05)


def test_a_custom_loss_is_the_only_metric_and_must_be_supplied():
    def loss(net, batch):
        images, labels = batch
        return nn.functional.multi_margin_loss(net(images), labels)

    description = described(loss="own")
    task = task_of(description)
    trainer = TorchTrainer((X[:64], Y[:64]), holdout=(X[64:99], Y[64:99]), model=network(), loss=loss)
    trainer.check(task, description.initial)
    trainer.train(task, description.initial, 1)
    assert list(trainer.evaluate(task, description.initial)) == ["loss"]
    with pytest.raises(ModelError, match="each trainer computes its own loss"):
        TorchTrainer((X[:64], Y[:64]), model=network()).check(task, description.initial)


def test_segmentation_is_trained_and_measured_per_pixel():
    """Segmentation: a class for each pixel, in the axes in which PyTorch has them."""
    torch.manual_seed(1)
    net = nn.Conv2d(1, 3, 3, padding=1)
    masks = np.digitize(X[:40, 0], [0.3, 0.7])
    description = described(copy.deepcopy(net))
    trainer = TorchTrainer((X[:20], masks[:20]), holdout=(X[20:40], masks[20:40]), model=net)
    task = task_of(description, epochs=30, learning_rate="0.5")
    trained = after(description.initial, trainer.train(task, description.initial, 1))
    measured = trainer.evaluate(task, trained)
    with torch.no_grad():
        chosen = trainer.module(task, trained)(torch.tensor(X[20:40])).argmax(1).numpy()
    assert measured["accuracy"] == pytest.approx((chosen == masks[20:40]).mean())
    assert measured["accuracy"] > 0.8


REFUSED = [
    (lambda: network(activation=nn.GELU), r"outputs differ by .*%"),
    (lambda: nn.Linear(64, 10), r"it trains weight \[10, 64\], where the task has 0.weight \[8, 1, 3, 3\]"),
    (lambda: "resnet18", "the model is a str, not a torch.nn.Module"),
]


@pytest.mark.parametrize(("make", "message"), REFUSED)
def test_another_module_is_refused_with_the_first_difference(make, message):
    description = described()
    with pytest.raises(ModelError, match=message) as refused:
        TorchTrainer((X[:64], Y[:64]), model=make()).check(task_of(description), description.initial)
    assert refused.value.code == "FL-MODEL-SHAPE"


def test_other_pretrained_weights_are_refused():
    description = described(trained=("4.*",))
    other = network()
    with torch.no_grad():
        other[0].weight[0, 0, 0, 0] += 1e-6
    with pytest.raises(ModelError, match="frozen weights are not those of the task"):
        TorchTrainer((X[:64], Y[:64]), model=other).check(task_of(description), description.initial)


UNFIT = [
    ((X[:9].reshape(9, 64), Y[:9]), "FL-DATA-SHAPE", "does not take examples of the shape"),
    ((X[:9], Y[:9] + 9), "FL-DATA-LABELS", "the labels run from"),
    ((X[:9], np.zeros((9, 2))), "FL-DATA-SHAPE", "labels have"),
    (Files(9, broken=1), "FL-DATA-NOT-FINITE", "example 1 of the data set"),
    (TensorDataset(torch.tensor(X[:9])), "FL-DATA-SHAPE", "not pairs"),
    ([], "FL-DATA-EMPTY", "no examples"),
    (iter(Files(9)), "FL-DATA-TYPE", "cannot be indexed"),
    ((X[:9] * np.nan, Y[:9]), "FL-DATA-NOT-FINITE", "9 examples"),
]


@pytest.mark.parametrize(("data", "code", "message"), UNFIT)
def test_data_that_do_not_fit_are_refused_before_the_first_round(data, code, message):
    description = described()
    with pytest.raises(DataError, match=message) as refused:
        TorchTrainer(data, model=network()).check(task_of(description), description.initial)
    assert refused.value.code == code
    assert refused.value.remedy


class Scans(Files):
    """A data set with one odd example, which says what its classes are called."""

    def __init__(self, odd=lambda image: image, classes=None):
        super().__init__(40)
        self.odd, self.classes = odd, classes

    def __getitem__(self, number):
        image, label = super().__getitem__(number)
        return (self.odd(image) if number == 25 else image), label


def lost(_image):
    raise FileNotFoundError("scan-25.png")


@pytest.mark.parametrize(
    ("odd", "message"),
    [
        (
            lambda image: image[:, :4],
            r"example 25 of the data set has the shape \[1, 4, 8\], and others have \[1, 8, 8\]",
        ),
        (lambda image: image.expand(3, 8, 8), r"example 25 of the data set has the shape \[3, 8, 8\]"),
        (lost, "example 25 of the data set cannot be read: FileNotFoundError: scan-25.png"),
        (lambda image: image * torch.nan, "example 25 of the data set holds NaN"),
    ],
    ids=["another size", "colours among gray", "lost", "not a number"],
)
def test_an_invalid_example_is_named_before_the_first_round(odd, message):
    description = described()
    with pytest.raises(DataError, match=message) as refused:
        TorchTrainer(Scans(odd), model=network()).check(task_of(description, batch_size=16), description.initial)
    assert refused.value.remedy


def test_classes_have_the_numbers_that_the_task_gives_them(caplog):
    names = ("zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine")
    description = described(classes=names)
    task = task_of(description)
    TorchTrainer(Scans(classes=list(names)), model=network()).check(task, description.initial)
    with pytest.raises(
        DataError, match="the data set's classes are one, zero, and the task's are zero, one"
    ) as refused:
        TorchTrainer(Scans(classes=["one", "zero"]), model=network()).check(task, description.initial)
    assert "target_transform=[1, 0].__getitem__" in refused.value.remedy
    renumbered = Scans(classes=["one", "zero"])
    renumbered.target_transform = [1, 0].__getitem__
    TorchTrainer(Subset(renumbered, range(9)), model=network()).check(task, description.initial)

    unnamed = described()
    assert "classes" not in json.loads(unnamed.architecture)
    TorchTrainer(Scans(classes=["one", "zero"]), model=network()).check(task_of(unnamed), unnamed.initial)
    assert "2 classes (one, zero), and the task's model has 10" in caplog.text


def test_uint8_pixels_train_like_the_same_values_as_floats():
    description = described()
    pixels, labels = (X[:40] * 15).astype(np.uint8), Y[:40]
    forms = [TensorDataset(torch.from_numpy(pixels), torch.tensor(labels)), (pixels.astype(np.float32), labels)]
    trained = [
        TorchTrainer(data, model=network()).train(task_of(description), description.initial, 1) for data in forms
    ]
    assert trained[0].delta == trained[1].delta


@pytest.mark.parametrize("wrap", [nn.DataParallel, lambda net: torch.compile(net, backend="eager")])
def test_a_module_wrapped_for_speed_trains_like_the_plain_one(wrap):
    description = described()
    trainers = [TorchTrainer((X[:40], Y[:40]), model=net) for net in (network(), wrap(network()))]
    trainers[1].check(task_of(description), description.initial)
    trained = [
        after(description.initial, trainer.train(task_of(description), description.initial, 1)) for trainer in trainers
    ]
    assert furthest(*trained) < 1e-6


def test_gradient_accumulation_never_gives_batch_normalisation_a_single_example():
    description = described()
    trainer = TorchTrainer((X[:21], Y[:21]), model=network(), accumulate=4)
    assert trainer.train(task_of(description, batch_size=16), description.initial, 1).num_examples == 21


def test_a_late_nan_example_or_divergence_stops_training():
    description = described()
    with pytest.raises(DataError, match="example 40 of the data set holds NaN"):
        TorchTrainer(Files(50, broken=40), model=network()).train(task_of(description), description.initial, 1)
    with pytest.raises(TrainingError, match="diverged"):
        TorchTrainer((X[:64], Y[:64]), model=network()).train(
            task_of(description, learning_rate="1e30", epochs=3), description.initial, 1
        )


PLACES = ["https://models.example/net.pt", "../net.pt", "/tmp/net", "a b", "x" * 65, "C:net"]


@pytest.mark.parametrize("place", PLACES)
def test_factory_arguments_that_could_be_a_path_or_url_are_rejected(task_file, place):
    with allowing("clinic_models:net"), pytest.raises(ModelError, match="could be a path or a URL") as refused:
        read_task_file(task_file(args=json.dumps({"classes": 10, "weights": [place]})))
    assert refused.value.code == "FL-MODEL-UNSAFE"
    assert "clinic_models" not in sys.modules


def test_the_same_call_in_a_new_process_gives_the_same_bits():
    program = "import torch_network; print(torch_network.bits_of_an_update())"
    command, folder = [sys.executable, "-c", program], Path(__file__).parent
    there = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True).stdout.strip()
    assert there == bits_of_an_update()


def spec(noise="0.000001", clip="1", batches=1):
    return PrivacySpec(batches=batches, clip=clip, noise=noise)


def alike_networks():
    """The same network for NumpyTrainer and for PyTorch, with its weights."""
    written = describe_mlp([4, 5, 3], loss="sparse_categorical_crossentropy", seed=3)
    net = nn.Sequential(nn.Linear(4, 5), nn.Tanh(), nn.Linear(5, 3))
    with torch.no_grad():
        for parameter, array in zip(net.parameters(), written.initial.tensors.arrays(), strict=True):
            parameter.copy_(torch.tensor(array.T))
    return written, net


def test_dp_sgd_takes_the_same_steps_as_numpy_trainer():
    random = np.random.default_rng(1)
    x, y = (random.normal(size=(50, 4)) * 3).astype(np.float32), random.integers(0, 3, 50)
    written, net = alike_networks()
    description = describe_torch_model(copy.deepcopy(net), LOSS, (4,))
    task = task_of(description, epochs=3, privacy=spec())
    trainer = TorchTrainer((x, y), model=net)
    assert trainer.adds_noise
    trainer.check(task, description.initial)
    update = trainer.train(task, description.initial, 1).delta.arrays()
    theirs = dataclasses.replace(task, kind="numpy-mlp", architecture=written.architecture, loss=written.loss)
    expected = NumpyTrainer((x, y)).train(theirs, written.initial, 1).delta.arrays()
    assert max(np.abs(part).max() for part in expected) > 0.01
    for mine, other in zip(update, expected, strict=True):
        np.testing.assert_allclose(mine, other.T, atol=1e-5)


def test_dp_sgd_noise_is_fresh_and_has_the_expected_deviation():
    x, y = np.zeros((100, 400), np.float32), np.zeros(100, np.int64)
    net = nn.Linear(400, 10, bias=False)
    description = describe_torch_model(copy.deepcopy(net), LOSS, (400,))
    task = task_of(description, learning_rate="0.5", privacy=spec(noise="2", clip="3", batches=4))
    trainer = TorchTrainer((x, y), model=net)
    first, second = (trainer.train(task, description.initial, 1).delta.flat() for _ in range(2))
    assert not np.array_equal(first, second)
    steps = 4  # each adds noise of noise * clip, by the 25 examples that it has on average
    assert first.std() == pytest.approx(0.5 * 2 * 3 / 25 * steps**0.5, rel=0.1)


def test_dp_sgd_rejects_running_statistics_other_optimizers_and_a_custom_fit():
    description = described()
    with pytest.raises(ModelError, match="running statistics"):
        TorchTrainer((X[:64], Y[:64]), model=network()).check(task_of(description, privacy=spec()), description.initial)
    head = described(trained=("4.*",))
    with pytest.raises(ModelError, match="optimizer sgd"):
        TorchTrainer((X[:64], Y[:64]), model=network()).check(
            task_of(head, optimizer="adam", privacy=spec()), head.initial
        )
    TorchTrainer((X[:64], Y[:64]), model=network()).check(task_of(head, privacy=spec()), head.initial)
    assert not TorchTrainer((X[:64], Y[:64]), model=network(), fit=in_training_mode).adds_noise
