"""What the creator of a task learns about members that have not registered."""

import numpy as np
import pytest

import fabric_fl as fl
from fabric_fl.blobs import BlobStore

MODEL = fl.weights_of([np.zeros(1)])


@pytest.fixture
def notices():
    return []


@pytest.fixture
def north(chain, notices, tmp_path):
    options = {"private": tmp_path / "private", "store": BlobStore(tmp_path / "blobs"), "others": {}}
    with fl.Participant("Org1MSP", chain.client("Org1MSP"), on_wait=notices.append, **options) as me:
        me.ledger.init_consortium()
        me.register("North")
        yield me


@pytest.mark.parametrize("masking", [None, True])
def test_a_masked_task_names_who_is_missing_and_never_advises_to_drop_masks_that_were_asked_for(
    north, chain, notices, masking
):
    for msp_id, missing in ("Org2MSP", "Org2MSP and Org3MSP have"), ("Org3MSP", "Org3MSP has"):
        with pytest.raises(fl.FabricFLError, match=f"need three trainers, but {missing} not registered") as caught:
            north.create_task("t", MODEL, masking=masking)
        assert "`fabric-fl participant register NAME --profile FOLDER`" in caught.value.remedy
        assert ("masking=False" in caught.value.remedy) == (masking is None)
        chain.client(msp_id).register(f"Name of {msp_id}")

    assert len(north.create_task("t", MODEL, masking=True).trainers) == 3
    assert not any("registered" in notice for notice in notices)


def test_registration_is_not_blamed_if_all_members_would_be_too_few(north):
    with pytest.raises(fl.FabricFLError, match="each needs 3 members"):
        north.create_task("t", MODEL, masking={"groups": 2})


def test_a_plain_task_for_all_says_whom_it_lacks(north, notices):
    north.create_task("chosen", MODEL, trainers=["North"], masking=False)
    north.create_task("all", MODEL, masking=False)

    (notice,) = (notice for notice in notices if "registered" in notice)
    assert notice.startswith("Org2MSP and Org3MSP have not registered, and so cannot take part in all.")
