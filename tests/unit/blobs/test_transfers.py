"""Transfers over lines that are slow and break: their progress, resumed downloads and the upload queue."""

import functools
import hashlib
import http.server
import os
import random
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest
import s3
from waiting import wait_for

from bench.lines import Line, relay
from bench.store_server import serving
from fabric_fl.blobs import (
    BlobCorruptError,
    BlobReader,
    BlobStore,
    BlobUnavailableError,
    BlobUnreachableError,
    Priority,
    StoreWaitError,
    object_stores,
    progress,
    upload_queue,
)
from fabric_fl.blobs.progress import Progress
from fabric_fl.blobs.upload_queue import UploadQueue
from fabric_fl.models import CommittedModels

SIZE = 6_000_000
DATA = random.Random(1).randbytes(SIZE)
DIGEST = hashlib.sha256(DATA).hexdigest()
PARTIAL = f".{DIGEST}.partial"
HEADERS = 10_000  # an allowance for the bytes that are not the blob's


@pytest.fixture
def server(tmp_path, monkeypatch):
    """A server whose store `other` has the blob."""
    s3.prepare(monkeypatch, retries=1)
    BlobStore(tmp_path / "served" / "other" / "blobs").put(DATA)
    with serving(tmp_path / "served") as server:
        yield server


def bucket(port, name="own", **options):
    return BlobStore(f"s3://{name}/blobs", endpoint_url=f"http://127.0.0.1:{port}", key="k", secret="s", **options)


def web(port):
    return BlobStore(f"http://127.0.0.1:{port}/other/blobs")


def failing_after(store, count, monkeypatch):
    """Return a store that falls silent once it has sent `count` bytes."""
    chunks = store._place.chunks

    def first_bytes(digest, size, start):
        yield b"".join(chunks(digest, size, start))[:count]
        raise BlobUnreachableError("it does not answer")

    monkeypatch.setattr(store._place, "chunks", first_bytes)
    return store


# ---------------------------------------------------------------- progress


def test_a_store_reports_the_bytes_of_a_download_while_it_runs(tmp_path, monkeypatch):
    data, other = b"abcdefg", BlobStore(tmp_path / "other")
    digest, seen = hashlib.sha256(data).hexdigest(), []
    own = BlobStore(tmp_path / "own")

    def chunks(*_):
        for chunk in (b"abc", b"defg"):
            yield chunk
            seen.extend((download.digest, download.done) for download in own.downloads())

    monkeypatch.setattr(other._place, "chunks", chunks)
    BlobReader(own, {"Org2MSP": other}).fetch(digest, 7, ["Org2MSP"])
    assert seen == [(digest, 3), (digest, 7)]
    assert not own.downloads()


@pytest.mark.parametrize(
    ("done", "resumed_from", "text"),
    [
        (100_000_000, 0, "100 MB of 328 MB at 2.5 MB/s, about 91 s left"),  # 228 / 2.5
        (100_000_000, 92_000_000, "100 MB of 328 MB at 200 kB/s, about 19 min left"),  # 228 / 0.2 = 1,140 s
        (0, 0, "0 bytes of 328 MB"),
    ],
)
def test_progress_states_bytes_rate_and_time_left(done, resumed_from, text):
    assert str(Progress(DIGEST, 328_000_000, done, 50.0, 10.0, resumed_from)) == text


@pytest.mark.parametrize(("long_s", "count"), [(0.0, 1), (3600.0, 0)])
def test_only_a_long_transfer_is_reported_and_not_at_every_chunk(server, tmp_path, monkeypatch, long_s, count):
    monkeypatch.setattr(progress, "_LONG_S", long_s)
    monkeypatch.setattr(progress, "_REPEAT_S", 3600.0)
    own, notices = BlobStore(tmp_path / "own"), []
    with own.background_uploads(notices.append):
        own.copy_from(web(server.server_port), DIGEST, SIZE)
    assert [notice.partition(":")[0] for notice in notices] == [f"downloads the blob {DIGEST[:12]}"] * count


# ---------------------------------------------------------------- downloads


def test_no_byte_is_fetched_twice_from_a_web_server(server, tmp_path):
    with relay(server.server_port, line := Line()) as port:
        BlobStore(tmp_path / "own").copy_from(web(port), DIGEST, SIZE)
    assert SIZE < line.down.carried < SIZE + HEADERS


@pytest.mark.parametrize("open_store", [web, functools.partial(bucket, name="other")], ids=["web server", "bucket"])
def test_a_download_continues_where_the_line_broke(server, tmp_path, open_store):
    with relay(server.server_port, line := Line(down=2e7, breaks_after=2_500_000)) as port:
        reader = BlobReader(BlobStore(tmp_path / "own"), {"Org2MSP": open_store(port)})
        for _ in range(10):  # A job asks again if a connection breaks before it has brought anything.
            try:
                reader.fetch(DIGEST, SIZE, ["Org2MSP"])
            except BlobUnavailableError:
                continue
    assert line.down.breaks >= 2
    assert {path.name: path.read_bytes() for path in (tmp_path / "own").iterdir()} == {DIGEST: DATA}


KILLED = """
import os, sys
from pathlib import Path
from fabric_fl.blobs import BlobStore, progress
progress._LONG_S = progress._REPEAT_S = 0
own = BlobStore(sys.argv[1], scratch=Path(sys.argv[2]))
with own.background_uploads(lambda _: own.downloads()[0].done > 4_000_000 and os.kill(os.getpid(), 9)):
    own.copy_from(BlobStore(sys.argv[3]), sys.argv[4], 6_000_000)
"""


@pytest.mark.parametrize("is_remote", [False, True], ids=["into a folder", "into a remote store"])
def test_a_download_continues_after_its_process_was_killed(server, tmp_path, is_remote):
    own = f"memory://{tmp_path.name}" if is_remote else str(tmp_path / "own")
    source = f"http://127.0.0.1:{server.server_port}/other/blobs"
    killed = subprocess.run([sys.executable, "-c", KILLED, own, tmp_path / "scratch", source, DIGEST], check=False)
    assert killed.returncode == -9
    (partial,) = tmp_path.rglob(PARTIAL)
    left = SIZE - partial.stat().st_size
    store = BlobStore(own, scratch=tmp_path / "scratch")
    with relay(server.server_port, line := Line()) as port:
        store.copy_from(web(port), DIGEST, SIZE)
    assert store.read(DIGEST, SIZE) == DATA
    assert left < line.down.carried < left + HEADERS < SIZE * 0.6
    store.delete(DIGEST)


def test_a_download_continues_from_another_store(server, tmp_path, monkeypatch):
    silent = failing_after(web(server.server_port), 4_000_000, monkeypatch)
    with relay(server.server_port, line := Line()) as port:
        reader = BlobReader(BlobStore(tmp_path / "own"), {"Org2MSP": silent, "Org3MSP": web(port)})
        assert reader.fetch(DIGEST, SIZE, ["Org2MSP", "Org3MSP"]).read_bytes() == DATA
    assert line.down.carried < 2_000_000 + HEADERS


@pytest.mark.parametrize("beginning", [bytes(1000), bytes(SIZE), DATA + b"more"], ids=["short", "whole", "too long"])
def test_a_wrong_beginning_is_not_blamed_on_the_store_that_sends_the_rest(server, tmp_path, beginning):
    (tmp_path / PARTIAL).write_bytes(beginning)
    BlobStore(tmp_path).copy_from(web(server.server_port), DIGEST, SIZE)
    assert (tmp_path / DIGEST).read_bytes() == DATA


@pytest.mark.parametrize(
    ("served", "left"), [(bytes(SIZE), []), (DATA[:-1], [DATA[:1000]])], ids=["other bytes", "other size"]
)
def test_wrong_bytes_are_never_kept(server, tmp_path, served, left):
    (server.root / "other" / "blobs" / DIGEST).write_bytes(served)
    (own := tmp_path / "own").mkdir()
    (own / PARTIAL).write_bytes(DATA[:1000])
    with pytest.raises(BlobCorruptError):
        BlobStore(own).copy_from(web(server.server_port), DIGEST, SIZE)
    assert [path.read_bytes() for path in own.iterdir()] == left


def test_a_download_continues_from_a_server_that_ignores_ranges(server, tmp_path):
    (tmp_path / PARTIAL).write_bytes(DATA[:1_500_000])
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=server.root)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as plain:
        threading.Thread(target=plain.serve_forever, args=(0.01,), daemon=True).start()
        rest = b"".join(web(plain.server_port)._place.chunks(DIGEST, SIZE, 1_500_000))
        plain.shutdown()
    assert rest == DATA[1_500_000:]


def test_the_temporary_file_of_a_killed_process_goes_after_an_hour(tmp_path, monkeypatch):
    left, foreign, store = tmp_path / f".{DIGEST[:16]}-k3_x9abc.part", tmp_path / ".notes.part", BlobStore(tmp_path)
    left.touch()
    foreign.touch()
    os.utime(left, (0, 0))  # A new link to an old file looks like this.

    store.delete_abandoned()
    assert left.exists()

    later = foreign.stat().st_ctime + 3700
    monkeypatch.setattr("time.time", lambda: later)
    store.delete_abandoned()
    assert list(tmp_path.iterdir()) == [foreign]


def test_partial_files_go_with_their_blob_or_after_a_week(server, tmp_path):
    deleted, old, recent = (tmp_path / f".{digit * 64}.partial" for digit in "123")
    for path in (deleted, old, recent):
        path.write_bytes(b"a beginning")
    os.utime(old, (0, old.stat().st_mtime - 8 * 86_400))
    store = BlobStore(tmp_path)
    store.delete("1" * 64)
    store.copy_from(web(server.server_port), DIGEST, SIZE)
    assert list(tmp_path.glob(".*.partial")) == [recent]


def test_trainers_that_do_not_validate_spread_evenly_over_the_validators_stores(server, tmp_path):
    task = SimpleNamespace(id="t", trainers=tuple("ABCDEFG"), validators=tuple("ABC"), horizon_rounds=20)
    task.model = SimpleNamespace(size=SIZE)
    chosen = ""
    for trainer in "DEFG":
        lines = {validator: Line() for validator in task.validators}
        with ExitStack() as stack:
            others = {name: web(stack.enter_context(relay(server.server_port, line))) for name, line in lines.items()}
            models = CommittedModels(None, BlobReader(BlobStore(tmp_path / trainer), others, trainer), task)
            models.cache_record(SimpleNamespace(j=1, digest=DIGEST, attested_by=task.validators))
            models.weights(1)
        chosen += "".join(name for name, line in lines.items() if line.down.carried)
    assert chosen == "ABCA"


# ---------------------------------------------------------------- uploads


def test_a_more_urgent_blob_overtakes_an_upload_between_two_parts():
    queue, sent = UploadQueue(), []

    def add(name, priority):
        def upload():
            sent.append(f"{name} 1")
            yield
            sent.append(f"{name} 2")

        queue.add(name, priority, upload)

    add("state", Priority.SPARE)
    queue.step()
    add("next state", Priority.SPARE)
    for name in ("old copy", "new copy", "old copy"):
        add(name, Priority.COPY)
    add("model", Priority.NEEDED)
    while queue.step():
        pass
    assert ", ".join(sent) == (
        "state 1, model 1, model 2, new copy 1, new copy 2, old copy 1, old copy 2, state 2, next state 1, next state 2"
    )


def keep(store, folder, data, priority=Priority.COPY):
    digest = hashlib.sha256(data).hexdigest()
    (folder / "file").write_bytes(data)
    store.keep(folder / "file", digest, len(data), priority)
    return digest


def uploaded(server):
    return [path.rpartition("/")[2] for path in server.written]


@contextmanager
def in_background(store):
    with store.background_uploads(lambda _notice: None):
        yield store


def test_the_own_update_waits_for_no_queued_blob_and_each_blob_is_uploaded_once(server, tmp_path):
    with in_background(bucket(server.server_port, scratch=tmp_path / "scratch")) as store:
        with store._place._queue.paused():  # as if the line were busy
            state = keep(store, tmp_path, b"state", Priority.SPARE)
            keep(store, tmp_path, b"state", Priority.SPARE)
            BlobReader(store, {"Org2MSP": web(server.server_port)}).fetch(DIGEST, SIZE, ["Org2MSP"])
            store.sync([state, DIGEST])
            (tmp_path / "update").write_bytes(b"update")
            store.adopt(tmp_path / "update", update := hashlib.sha256(b"update").hexdigest())
            assert uploaded(server) == [update]
        wait_for(lambda: len(server.written) == 3, 120)
        keep(store, tmp_path, b"state", Priority.SPARE)
        store.finish_uploads()
    assert uploaded(server) == [update, DIGEST, state]


def test_the_queue_leaves_the_line_to_the_own_update(server, tmp_path, monkeypatch):
    store, paused = bucket(server.server_port), []
    monkeypatch.setattr(store._place, "_pipe", lambda *_: paused.append(store._place._queue._pauses))
    store.put(b"update")
    assert (paused, store._place._queue._pauses) == ([1], 0)


LEFT = """
import os, sys
from pathlib import Path
from fabric_fl.blobs import BlobStore
store = BlobStore("memory://never", scratch=Path(sys.argv[1]))
with store.background_uploads(print), store._place._queue.paused():
    for number in range(8):
        blob = BlobStore(sys.argv[2]).put(bytes([number]))
        store.keep(Path(sys.argv[2], blob.digest), blob.digest, 1)
    if sys.argv[3] == "killed":
        os.kill(os.getpid(), 9)
    store._place._queue.clear()
"""


@pytest.mark.parametrize("how", ["killed", "ended"])
def test_the_next_job_uploads_what_a_process_has_left_unless_it_is_damaged(server, tmp_path, how):
    scratch, digests = tmp_path / "scratch", [hashlib.sha256(bytes([number])).hexdigest() for number in range(8)]
    subprocess.run([sys.executable, "-c", LEFT, scratch, tmp_path / "files", how], check=False)
    next(scratch.rglob(digests.pop())).write_bytes(b"?")
    bucket(server.server_port, "other", scratch=scratch).read(DIGEST, SIZE)  # A command tidies up meanwhile.
    with in_background(bucket(server.server_port, scratch=scratch)) as store:
        store.finish_uploads()
    assert sorted(uploaded(server)) == sorted(digests)
    assert not list(scratch.rglob(".unsent/*"))


def test_a_stopped_job_waits_only_for_blobs_that_others_lack(server, tmp_path, monkeypatch):
    monkeypatch.setattr(UploadQueue, "start", lambda _queue: lambda: None)
    store, stop = bucket(server.server_port, scratch=tmp_path / "scratch"), threading.Event()
    stop.set()
    with in_background(store):
        needed, missed, copy, spare = (keep(store, tmp_path, bytes([each]), each) for each in Priority)
        store.finish_uploads(stop)
    assert uploaded(server) == [needed, missed]
    store.delete(copy)
    with in_background(store):
        store.finish_uploads()
    assert uploaded(server) == [needed, missed, spare]


def test_a_job_learns_that_its_store_is_down_and_the_upload_follows_when_it_is_back(tmp_path, monkeypatch):
    s3.prepare(monkeypatch, retries=1)
    monkeypatch.setattr(upload_queue, "_RETRY_S", 0.01)

    def is_reported():
        try:
            store.sync([])
        except StoreWaitError:
            return True
        return False

    with s3.serving(s3.application(), "own") as moto, in_background(bucket(moto.url.rpartition(":")[2])) as store:
        moto.refuse = lambda *_: (403, "AccessDenied")
        digest = keep(store, tmp_path, b"model")
        wait_for(is_reported, 120)
        moto.refuse = lambda *_: None
        wait_for(lambda: store.has(digest), 120)
        wait_for(lambda: not is_reported(), 120)
        moto.empty()


def test_a_large_blob_goes_to_s3_in_parts_that_show_progress(tmp_path, monkeypatch):
    s3.prepare(monkeypatch)
    monkeypatch.setattr(object_stores, "_UPLOAD_PART", 5 << 20)
    data, seen = DATA * 2, []
    with s3.serving(s3.application(), "own") as moto:
        store = bucket(moto.url.rpartition(":")[2])
        moto.refuse = lambda method, *_: seen.append(store.uploads()[0].done) if method == "PUT" else None
        blob = store.put(data)
        assert store.read(blob.digest, blob.size) == data
        moto.empty()
    assert seen == [0, 5 << 20, 10 << 20]


def test_an_upload_on_a_line_that_breaks_is_an_outage_and_not_a_failure(server):
    with relay(server.server_port, Line(breaks_after=100_000)) as port, pytest.raises(StoreWaitError, match="broke"):
        bucket(port).put(DATA)
