"""Read a `tf.data.Dataset` of any structure, such as several inputs or text, into arrays."""

from __future__ import annotations

import sys
from typing import Any

import numpy as np

from fabric_fl.learning.own_code.containers import is_batched
from fabric_fl.learning.own_code.examples import example_digests
from hlf.osutil.portability import memory


def as_constant_arrays(dataset: Any) -> Any:
    """Return a `tf.data.Dataset` as arrays, of which a share can be held out.

    It is returned unchanged if it samples or augments, which two readings show, or does not fit into memory.
    """
    first = _read_arrays(dataset)
    if first is None or (digests := example_digests(first)) is None:
        return dataset
    return first if sorted(digests) == sorted(example_digests(_read_arrays(dataset)) or ()) else dataset


def _read_arrays(dataset: Any) -> Any:
    tf = sys.modules["tensorflow"]
    is_dense = all(isinstance(spec, tf.TensorSpec) for spec in tf.nest.flatten(dataset.element_spec))
    if not is_dense or dataset.cardinality() == tf.data.INFINITE_CARDINALITY:
        return None
    batches, room = [], memory() // 8
    for batch in (dataset if is_batched(dataset) else dataset.batch(1)).as_numpy_iterator():
        room -= sum(part.nbytes for part in tf.nest.flatten(batch))
        if room < 0:
            return None
        batches.append(batch)
    try:
        return tf.nest.map_structure(lambda *parts: np.concatenate(parts), *batches)
    except ValueError:  # There is no batch, or the examples differ in length.
        return None
