"""The stores that participant.json names are reloaded when the file is edited."""

import json
import os

import pytest

from fabric_fl.blobs import BlobReader, BlobStore, BlobUnavailableError
from fabric_fl.jobs.stores import NamedStores
from hlf.clientfiles import write_participant_file
from hlf.profile import ParticipantFile

BLOB = b"what Org3MSP has trained"


@pytest.fixture
def file(tmp_path):
    folder = tmp_path / "org1"
    folder.mkdir()
    write_participant_file(folder, "Org1MSP", "fl", "fl", {"Org2MSP": "../org2/blobs"})
    return folder / "participant.json"


def write(file, text):
    """Save a file as an editor does, later than the last time."""
    before = file.stat().st_mtime_ns
    file.write_text(text)
    os.utime(file, ns=(before + 1000, before + 1000))


def test_a_store_that_is_added_to_the_file_is_read_without_a_new_start(file, tmp_path):
    blob = BlobStore(tmp_path / "org3" / "blobs").put(BLOB)
    stores = NamedStores(ParticipantFile.load(file))
    reader = BlobReader(BlobStore(tmp_path / "org1" / "blobs"), stores, "Org1MSP")
    (tmp_path / "org2" / "blobs").mkdir(parents=True)
    sources = ["Org3MSP", "Org1MSP", "Org2MSP"]
    with pytest.raises(BlobUnavailableError, match="names no store of Org3MSP") as refused:
        reader.fetch(blob.digest, blob.size, sources)
    assert "participant.json" in refused.value.remedy
    known = stores["Org2MSP"]

    settings = json.loads(file.read_text())
    settings["stores"]["Org3MSP"] = "../org3/blobs"
    write(file, json.dumps(settings))

    assert reader.fetch(blob.digest, blob.size, sources).read_bytes() == BLOB
    assert stores["Org2MSP"] is known


def test_half_written_participant_file_leaves_the_stores_unchanged(file, caplog):
    stores = NamedStores(ParticipantFile.load(file))
    whole = file.read_text()

    write(file, whole[:40])
    assert list(stores) == ["Org2MSP"]
    assert "the list of stores is unchanged" in caplog.text

    write(file, whole.replace("Org2MSP", "Org4MSP"))
    assert list(stores) == ["Org4MSP"]
