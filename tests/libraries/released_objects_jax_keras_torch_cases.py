"""A program's models and data of PyTorch, Keras 3 and JAX are treated as earlier releases treated them."""

import pytest
from release_variants import variants
from released_objects import check_row, rows_of

OWN = rows_of("jax", "torch", "keras3")
IN_CI = (
    "jax/dict",
    "torch/dict of tensors",
    "torch/module",
    "torch/hook",
    "torch/new head",
    "torch/unfrozen layer",
    "torch/builder of one object",
    "torch/lambda that calls the original",
    "torch/own loop on DataLoader",
    "keras3/fit on num_batches",
)


@pytest.mark.parametrize("row", variants(OWN, in_ci=IN_CI))
def test_a_row_ends_as_in_an_earlier_release(row):
    check_row(row, OWN, IN_CI)
