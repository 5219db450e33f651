"""A fault of the disk ends a job with a remedy, but an error of the user's code keeps its type."""

import errno

import pytest
from organisations import TASK

from fabric_fl.blobs import BlobStoreError

ALONE = {"trainers": ["Org1MSP"], "validators": ["Org1MSP"], "k": 1, "q": 1, "rounds": 1, "budget": 0}


def run(consortium, step, action, **settings):
    consortium.create_task(**ALONE, **settings)
    with consortium.participant("Org1MSP", on_step=lambda name, *_: name == step and action()) as me:
        me.run(TASK)


def test_a_file_that_cannot_be_moved_into_the_store_is_explained(consortium):
    folder = consortium.folder / "Org1MSP"

    def block_the_model():
        attested = consortium.ledgers["Org1MSP"].status(TASK).attestations["Org1MSP"]
        (folder / "store" / attested.model / "obstacle").mkdir(parents=True)

    with pytest.raises(BlobStoreError, match=r"the blob store .*store cannot be written: Is a directory"):
        run(consortium, "attested", block_the_model)


def test_a_round_whose_only_update_is_lost_before_its_reveal_is_repeated(consortium):
    update = consortium.folder / "Org1MSP" / "private" / TASK / "00000001" / "update.safetensors"

    run(consortium, "submitted", lambda: update.unlink(missing_ok=True), patience_s=1)

    assert [round_.status for round_ in consortium.ledgers["Org1MSP"].rounds(TASK)] == ["aborted", "committed"]


@pytest.mark.parametrize("in_private_folder", [False, True])
def test_an_error_of_the_users_code_keeps_its_type(consortium, in_private_folder):
    file = [str(consortium.folder / "Org1MSP" / "private" / "checkpoint")] * in_private_folder
    error = OSError(errno.ENOSPC, "No space left on device", *file)

    def save_checkpoint():
        raise error

    with pytest.raises(OSError, match="No space") as raised:
        run(consortium, "trained", save_checkpoint)

    assert raised.value is error
