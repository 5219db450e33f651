"""Complex weights train as pairs of real numbers."""

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.learning.errors import TrainerError

DATA = {name: np.tile([1 + 2j, -1j], (20, 1)) * scale for name, scale in zip(NAMES, (1, 1.5, 2), strict=True)}


def fit(model, job):
    return {"taps": model["taps"] + job.data.mean(axis=0), "gain": model["gain"].real + 1}


@pytest.mark.parametrize(("dtype", "masking"), [(np.complex64, False), (np.complex128, True)])
def test_complex_arrays_are_averaged_and_keep_their_type(tmp_path, dtype, masking):
    model = {"taps": np.full(2, 1j, dtype), "gain": 1j}
    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("task", fl.weights_of(model), rounds=2, masking=masking)
        result = network.train("task", DATA, model=model, fit=fit)

    assert result.model["taps"] == pytest.approx([3 + 7j, -2j])
    assert result.model["taps"].dtype == dtype
    assert result.model["gain"] == pytest.approx(2 + 0j)
    assert sorted(result.committed.tensors.shapes) == [(2,), (2, 2)]


def test_a_client_gets_and_returns_complex_arrays(tmp_path):
    class Client:
        def fit(self, parameters, _config):
            return [parameters[0] * 1j], 5, {}

    update = OwnTask(tmp_path, [np.array([1 + 2j])]).update(client=Client())

    assert update.delta.arrays()[0].tolist() == [[3, 1]]  # (1 + 2i) - (-2 + i)


def test_a_real_array_that_fit_makes_complex_is_an_error(tmp_path):
    model = {"taps": np.zeros(2), "gain": 0.0}

    with pytest.raises(TrainerError, match="the weight taps is complex, but the task's is real"):
        OwnTask(tmp_path, model).update(DATA["North"], model=model, fit=fit)
