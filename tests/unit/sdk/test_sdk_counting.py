"""Only a container whose `len` is known to count records is counted."""

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.learning.own_code.examples import unknown_length

X, Y = np.zeros((12, 2)), np.zeros(12)


class Loader:
    """Its `len` counts batches."""

    def __init__(self, values, size):
        self.batches = np.reshape(values, (-1, size))

    def __len__(self):
        return len(self.batches)

    def __iter__(self):
        return iter(self.batches)


def zeros():
    return {"w": np.zeros(1)}


def mean(_model, job):
    return {"w": np.full(1, np.mean(list(job.data)))}


def test_members_with_own_loaders_are_asked_for_their_examples_and_then_weigh_the_same(tmp_path):
    data = {
        name: Loader(np.full(120, value), size)
        for name, value, size in zip(NAMES, (1, 1, 2.5), (60, 30, 10), strict=True)
    }
    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("task", fl.weights_of(zeros), rounds=1, masking=False)
        with pytest.raises(fl.FabricFLError, match=r"(?s)in this Loader, whose `len` may count batches.*examples="):
            network.train("task", data, model=zeros, fit=mean)
        assert network["North"].latest("task").number == 0

        assert network.train("task", data, model=zeros, fit=mean, examples=120).model["w"] == pytest.approx([1.5])


@pytest.mark.parametrize("masking", [False, True])
def test_a_holdout_with_an_unknown_length_has_no_count_but_its_len_can_withhold_metrics(tmp_path, masking):
    task = OwnTask(tmp_path, zeros, masking=masking)

    trainer = task.trainer(X, Loader(np.ones(4000), 2), model=zeros, fit=mean, evaluate=lambda *_: 1.0)

    assert trainer.holdout_examples(task.training, task.initial) is None
    assert trainer.uncounted_holdout_length() == 2000


@pytest.mark.parametrize(
    ("data", "is_doubted"),
    [
        ([(X[:3], Y[:3])] * 4, True),
        ([{"x": X[:5], "y": Y[:5]}] * 5 + [{"x": X[:2], "y": Y[:2]}], True),
        (list(zip(X, Y, strict=True)), False),
        ([(X[0], np.eye(3)[0])] * 12, False),
        ([(X[0], np.eye(2)[n % 2]) for n in range(12)], False),
        ([(Y[:3], np.array([0, 1, 0])), (Y[:3], np.array([1, 1, 0]))], True),
        (list(X), False),
        ([X, Y], False),
    ],
)
def test_a_list_whose_entries_look_like_batches_gets_a_warning(tmp_path, caplog, data, is_doubted):
    OwnTask(tmp_path, zeros).trainer(data, model=zeros, fit=mean)

    assert ("FL-WARN-EXAMPLE-COUNT" in caplog.text) == is_doubted


@pytest.mark.parametrize("lookup", [dict.get, dict.__getitem__])
def test_a_record_with_any_attribute_is_no_data_set(lookup):
    record = type("Record", (dict,), {"__getattr__": lookup})(x=X[0], y=1)

    assert unknown_length([record] * 4) == ""
