"""A loop that Opacus has made private takes part as own code."""

import numpy as np
import torch
from opacus import GradSampleModule
from opacus.optimizers import DPOptimizer
from own_tasks import OwnTask
from torch import nn

X = torch.tensor([[3.0, 4.0], [0.0, 0.5]])


def fit(net, job):
    wrapped = GradSampleModule(net)
    optimizer = DPOptimizer(
        torch.optim.SGD(net.parameters(), 1), noise_multiplier=0, max_grad_norm=1, expected_batch_size=len(X)
    )
    wrapped(job.data[0]).mean().backward()
    optimizer.step()
    wrapped.to_standard_module()


def test_the_update_is_the_mean_of_the_gradients_that_opacus_has_clipped(tmp_path):
    net = nn.Linear(2, 1, bias=False)

    update = OwnTask(tmp_path, net).update((X, torch.zeros(2)), model=net, fit=fit)

    # Each record's gradient is the record: (3, 4) is clipped to (0.6, 0.8), and (0, 0.5) is short enough.
    np.testing.assert_allclose(update.delta.flat(), [0.3, 0.65], atol=1e-5)  # weights before, minus after
