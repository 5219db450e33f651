"""Notes, the tiny files that a store's owner overwrites: in a directory, behind a web server and in a bucket."""

import functools
import http.server
import os
import threading

import pytest
import s3

from fabric_fl.blobs import BlobStore, notes

FIRST, SECOND = b"1" * 32, b"2" * 32


class Files(http.server.SimpleHTTPRequestHandler):
    """Serves a folder, and ignores ranges."""

    def log_message(self, *_):
        self.server.asked.append((self.headers["Authorization"], self.headers["Cache-Control"]))

    def do_GET(self):
        if self.path.endswith("stalls"):
            self.server.released.wait(60)
        else:
            super().do_GET()


@pytest.fixture
def web(tmp_path):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Files, directory=tmp_path)) as server:
        server.asked, server.released = [], threading.Event()
        server.handle_error = lambda *_: None  # A reader closes the connection once it has enough.
        server.store = BlobStore(f"http://me:secret@127.0.0.1:{server.server_port}")
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.released.set()
        server.shutdown()
        thread.join()


@pytest.fixture(params=["directory", "web server", "bucket"])
def stores(request, tmp_path, monkeypatch):
    """One store, as its owner and as another organisation open it."""
    if request.param == "bucket":
        s3.prepare(monkeypatch)
        monkeypatch.setattr(notes, "_TIMEOUT_S", 100.0)
        with s3.serving(s3.application(), "bucket") as server:
            yield [BlobStore("s3://bucket/a", endpoint_url=server.url, key="key", secret="secret") for _ in range(2)]
            server.empty()
    else:
        reader = BlobStore(tmp_path) if request.param == "directory" else request.getfixturevalue("web").store
        yield BlobStore(tmp_path), reader


def test_another_organisation_reads_each_version_of_a_note(stores):
    own, read = (store.note("alive") for store in stores)
    seen = [read.read()]
    for change in (lambda: own.write(FIRST), lambda: own.write(SECOND), own.delete, own.delete):
        change()
        seen.append(read.read())

    assert seen == [None, FIRST, SECOND, None, None]


def test_a_web_server_in_the_owners_group_may_read_a_note_whatever_the_umask(tmp_path):
    before = os.umask(0o077)
    try:
        BlobStore(tmp_path).note("alive").write(FIRST)
    finally:
        os.umask(before)

    assert (tmp_path / "alive").stat().st_mode & 0o777 == 0o640


def test_a_reader_sends_its_password_bypasses_caches_and_takes_no_more_than_a_note(web, tmp_path):
    (tmp_path / "alive").write_bytes(FIRST + bytes(1 << 20))

    assert web.store.note("alive").read() == FIRST
    assert web.asked[-1] == ("Basic bWU6c2VjcmV0", "no-cache")


def test_a_note_that_times_out_does_not_keep_blobs_from_being_read(web, tmp_path, monkeypatch):
    blob = BlobStore(tmp_path).put(b"a model")
    assert web.store.has(blob.digest)
    monkeypatch.setattr(notes, "_TIMEOUT_S", 0.1)

    assert web.store.note("stalls").read() is None
    assert web.store.has(blob.digest)
