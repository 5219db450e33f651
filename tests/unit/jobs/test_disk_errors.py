"""A fault of a job's disk is an error of fabric-fl, and still the `OSError` that programs catch."""

import errno
import pickle

import numpy as np
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl
from fabric_fl.blobs import BlobStoreError


def test_a_fault_of_the_store_has_both_types_and_can_be_pickled(tmp_path):
    def block_the_model(step, *_):
        if step == "attested":
            digest = me.ledger.status("t").attestations[me.msp_id].model
            (tmp_path / me.msp_id / "store" / digest / "obstacle").mkdir(parents=True)

    with network_in_memory(tmp_path, [], names=["North"], on_step=block_the_model) as network:
        me, first = network["North"], {"w": np.zeros(2)}
        me.create_task("t", fl.weights_of(first), rounds=1)
        with pytest.raises(IsADirectoryError) as raised:
            me.train("t", np.zeros((20, 2)), model=first, fit=lambda model, _: {"w": model["w"] + 1})

    for error in (raised.value, pickle.loads(pickle.dumps(raised.value))):
        assert isinstance(error, BlobStoreError)
        assert isinstance(error, IsADirectoryError)
        assert (error.errno, error.filename) == (errno.EISDIR, raised.value.__cause__.filename)
        assert str(error).startswith("FL-STORE-FAILED: the blob store")
        assert error.__notes__ == [BlobStoreError.remedy]
