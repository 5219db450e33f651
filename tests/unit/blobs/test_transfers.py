"""Transfers over lines that are slow and break: their progress, resumed downloads and the upload queue."""

import hashlib

from fabric_fl.blobs import BlobReader, BlobStore


def test_a_reader_reports_the_bytes_of_a_download_while_it_runs(tmp_path, monkeypatch):
    data, other = b"abcdefg", BlobStore(tmp_path / "other")
    digest, seen = hashlib.sha256(data).hexdigest(), []
    reader = BlobReader(BlobStore(tmp_path / "own"), {"Org2MSP": other})

    def chunks(*_):
        for chunk in (b"abc", b"defg"):
            yield chunk
            seen.append(reader.progress(digest).done)

    monkeypatch.setattr(other._place, "chunks", chunks)
    reader.fetch(digest, 7, ["Org2MSP"])
    assert (seen, reader.progress(digest)) == ([3, 7], None)
