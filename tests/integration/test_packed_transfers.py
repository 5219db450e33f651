"""Packed downloads and uploads with the real store, beside stores and readers that do not pack."""

from __future__ import annotations

import hashlib
import random
import shutil
import time
from contextlib import contextmanager

import numpy as np
import pytest
from served_store import MB, SHARE, serving
from waiting import wait_for

from bench import lines
from bench.lines import Line, relay
from fabric_fl.blobs import BlobStore, BlobUnreachableError, operator_store, packing
from fabric_fl.jobs.stores import own_store, store_of
from fabric_fl.testing import Network

UPDATE = np.random.default_rng(1).normal(0, 3000, 2_500_000).astype("<i4").tobytes()  # 13.6 of 32 bits
DIGEST, SIZE = hashlib.sha256(UPDATE).hexdigest(), len(UPDATE)
ASK = {"FL_Packing": "1"}


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Network(3) as network, serving(network, tmp_path_factory.mktemp("store")) as started:
        yield started


@pytest.fixture(scope="module")
def not_packing(served, tmp_path_factory):
    """A second store with the same folder, whose Python lacks the library that packs."""
    folder = tmp_path_factory.mktemp("not_packing")
    hide = "import sys; sys.modules['backports.zstd'] = sys.modules['compression.zstd'] = None"
    (folder / "sitecustomize.py").write_text(hide)
    shutil.rmtree(served.blobs)  # Before `consortium init`, only a store that starts empty admits others.
    with serving(served.network, folder, folder) as started:
        yield started


@contextmanager
def reader(served, line):
    with relay(served.port, line) as port:
        yield store_of(served.settings("org1"), "Org2MSP", f"https://localhost:{port}")


def carried_down(served, content):
    with reader(served, line := Line()) as store:
        assert b"".join(store.chunks(served.add(content), len(content))) == content
    return line.down.carried


def carried_up(served):
    (served.blobs / DIGEST).unlink(missing_ok=True)
    with relay(served.port, line := Line()) as port:
        own_store(served.settings("org3", store=f"https://localhost:{port}{SHARE}")).put(UPDATE)
    assert (served.blobs / DIGEST).read_bytes() == UPDATE
    return line.up.carried


@pytest.fixture(autouse=True)
def every_line_is_slow(monkeypatch):
    monkeypatch.setattr(operator_store, "_QUICK_BYTES_PER_S", 1e15)


def test_an_update_travels_in_half_its_bytes_and_the_log_has_its_size(served):
    assert carried_down(served, UPDATE) < 0.5 * SIZE
    assert carried_up(served) < 0.5 * SIZE
    wait_for(lambda: f"GET '/{DIGEST}' 200 {SIZE} bytes" in served.log.read_text())


def test_random_bytes_and_small_blobs_travel_as_they_are(served):
    for content in (random.Random(1).randbytes(MB), bytes(2**18 - 1)):
        assert served.ask("org1", "GET", f"/{served.add(content)}", **ASK) == (200, content)


def test_a_packed_response_depends_on_nothing_but_its_blob(served):
    first = served.ask("org1", "GET", f"/{served.add(UPDATE)}", **ASK)
    served.ask("org3", "GET", f"/{served.add(UPDATE[::-1])}", **ASK)

    assert served.ask("org3", "GET", f"/{DIGEST}", **ASK) == first
    assert b"".join(packing.unpack([first[1]], SIZE)) == UPDATE


def test_other_requests_get_the_plain_answers(served):
    path = f"/{served.add(UPDATE)}"

    assert served.ask("org1", "GET", path) == served.ask("org1", "GET", path, FL_Packing="2") == (200, UPDATE)
    assert served.ask("org1", "GET", path, Range="bytes=5-9", **ASK) == (206, UPDATE[5:10])
    assert served.ask("org1", "GET", path, Range=f"bytes={SIZE}-", **ASK)[0] == 416
    assert served.ask("org1", "GET", f"/{'0' * 64}", **ASK)[0] == 404


class Cut(lines.Direction):
    """A direction that carries so many bytes, and then stays broken."""

    def __init__(self, count):
        super().__init__()
        self._count = count

    def book(self, count):
        if self.carried + count > self._count:
            time.sleep(0 if self.breaks else 0.1)  # The HTTP library discards what was not read before a break.
            self.breaks, self._count = self.breaks + 1, 0
            raise ConnectionError("the line broke")
        return super().book(count)


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.release) for seed in range(2, 11))])
def test_a_download_that_is_cut_ten_times_continues_from_stores_that_pack_and_do_not_in_turns(
    served, not_packing, tmp_path, monkeypatch, seed
):
    served.add(UPDATE)
    own, partial, draw = BlobStore(tmp_path), tmp_path / f".{DIGEST}.partial", random.Random(seed)
    stores, kept = [(not_packing, served)[(seed + turn) % 2] for turn in range(11)], b""
    for store in stores[:-1]:
        monkeypatch.setattr(lines, "_PIECE", draw.randrange(500, 1500))
        line = Line()
        line.down = Cut(draw.randrange(40_000, 500_000))
        with reader(store, line) as source, pytest.raises(BlobUnreachableError):
            own.copy_from(source, DIGEST, SIZE)
        if partial.exists():
            kept = partial.read_bytes()[: -draw.randrange(1, 5)]  # TLS alone would leave only even positions.
            partial.write_bytes(kept)
        assert UPDATE.startswith(kept)
    monkeypatch.setattr(lines, "_PIECE", 2**16)
    with reader(stores[-1], line := Line()) as source:
        own.copy_from(source, DIGEST, SIZE)

    assert own.read(DIGEST, SIZE) == UPDATE
    assert len(kept) > MB
    assert line.down.carried < 1.01 * (SIZE - len(kept)) + 10_000


def test_a_line_that_breaks_before_a_full_frame_has_passed_still_makes_progress(served, monkeypatch):
    monkeypatch.setattr(lines, "_PIECE", 1000)
    line = Line()
    line.down = Cut(40_000)
    with reader(served, line) as store:
        assert UPDATE.startswith(next(store.chunks(served.add(UPDATE), SIZE)))


def put_packed(served, body, size=SIZE):
    return served.ask("org3", "PUT", f"{SHARE}/{DIGEST}", body, Content_Range=f"packed 0-{MB - 1}/{size}")[0]


def test_a_packed_part_that_is_damaged_or_too_large_is_rejected(served):
    (served.blobs / DIGEST).unlink(missing_ok=True)

    assert put_packed(served, packing.pack(UPDATE[:MB], 0)[:-1]) == 422
    assert put_packed(served, packing.pack(bytes(MB), 0), size=MB - 1) == 422
    assert put_packed(served, packing.pack(bytes(9 * MB), 0)) == 422
    assert not list(served.blobs.glob(".guests/*/*.part"))


def test_on_a_quick_line_only_the_first_part_of_an_upload_is_packed(served, monkeypatch):
    monkeypatch.setattr(operator_store, "_QUICK_BYTES_PER_S", 1)

    assert carried_up(served) == pytest.approx(SIZE - 0.56 * 4 * MB, rel=0.03)


def test_without_the_library_a_store_does_not_pack(not_packing):
    assert carried_down(not_packing, UPDATE) > SIZE
    assert carried_up(not_packing) > SIZE
    assert put_packed(not_packing, packing.pack(UPDATE[:MB], 0)) == 422


def test_without_the_library_a_job_does_not_pack(served, monkeypatch):
    monkeypatch.setattr(packing, "IS_AVAILABLE", False)

    assert carried_down(served, UPDATE) > SIZE
    assert carried_up(served) > SIZE
