"""A masked task with PyTorch on devnet, in an environment without TensorFlow."""

import importlib.util
import threading

import numpy as np
import torch
from devnet_tasks import three_organisations
from organisations import ORGANISATIONS

from fabric_fl.aggregation import write
from fabric_fl.blobs import BlobStore
from fabric_fl.learning import TorchTrainer
from fabric_fl.learning.torch.model import describe_torch_model
from hlf.profile import ConnectionProfile


def network():
    torch.manual_seed(1)
    return torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.Tanh(), torch.nn.Linear(8, 2))


def examples(seed):
    x = np.random.default_rng(seed).normal(size=(200, 4)).astype(np.float32)
    return x, (x[:, 0] > x[:, 1]).astype(np.int64)


def test_three_organisations_train_without_tensorflow(tmp_path):
    assert importlib.util.find_spec("tensorflow") is None
    described = describe_torch_model(network(), "sparse_categorical_crossentropy_from_logits", (4,))
    file = write(described.initial, tmp_path / "initial.safetensors")
    digests, accuracy = {}, {}
    with three_organisations() as tasks:
        BlobStore(ConnectionProfile.load(tasks.folder("Org1MSP")).participant.store).put(file.path, file.digest)
        training = {"optimizer": "sgd", "learning_rate": "0.5", "epochs": 3, "batch_size": 16}
        changes = {"masking": {"groups": 1}, "scoring": {"rule": "none"}, "rounds": 3}
        tasks.create("scans", described.to_spec(file), training=training, **changes)

        def take_part(msp_id, seed):
            trainer = TorchTrainer(examples(seed), holdout=examples(9), model=network())
            with tasks.participant(msp_id, trainer=trainer) as me:
                model = me.run("scans")
                digests[msp_id], accuracy[msp_id] = model.digest, me.evaluate(model)["accuracy"]

        threads = [threading.Thread(target=take_part, args=(name, seed)) for seed, name in enumerate(ORGANISATIONS)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert set(digests) == set(ORGANISATIONS)
    assert len(set(digests.values())) == 1
    assert min(accuracy.values()) > 0.9
