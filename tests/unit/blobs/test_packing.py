"""Packed transfers: the format, and what a reader does with a store that sends wrong or slow frames."""

import hashlib
import http.server
import io
import random
import struct
import threading
import tracemalloc
from contextlib import contextmanager, suppress

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from network_in_memory import NAMES, network_in_memory
from waiting import wait_for

from fabric_fl import weights_of
from fabric_fl.blobs import BlobCorruptError, BlobReader, BlobStore, packing
from fabric_fl.blobs.packing import zstd

UPDATE = np.random.default_rng(1).normal(0, 3000, 300_000).astype("<i4").tobytes()
DIGEST, SIZE = hashlib.sha256(UPDATE).hexdigest(), len(UPDATE)
PACKED = packing.pack(UPDATE, 0)


def frame(content, **options):
    compressed = zstd.compress(content, **options)
    return struct.pack("<I", len(compressed)) + compressed


def test_a_frame_has_the_byte_planes_of_folded_integers_and_then_the_odd_bytes():
    data = struct.pack("<3i", 1, -1, -(2**31)) + b"xy"  # Folded, they are 2, 1 and 2^32 - 1.
    content = bytes([2, 1, 255, 0, 0, 255, 0, 0, 255, 0, 0, 255]) + b"xy"
    packed = packing.pack(data, 0)

    assert (struct.unpack("<I", packed[:4])[0], zstd.decompress(packed[4:])) == (len(packed) - 4, content)
    assert list(packing.unpack([frame(content)], 14)) == [data]


@settings(max_examples=40, deadline=None)
@given(st.integers(0, 600_000), st.integers(0, 7), st.integers(0, 300_000), st.integers(500, 400_000))
def test_any_bytes_come_back_from_any_position_in_any_pieces(size, position, sent, piece):
    data = random.Random(size).randbytes(size)
    packed = packing.pack(data, position, sent)

    assert b"".join(packing.unpack((packed[at : at + piece] for at in range(0, len(packed), piece)), size)) == data


@pytest.mark.parametrize("position", range(4))
def test_an_update_shrinks_to_under_half_from_any_position(position):
    assert len(packing.pack(UPDATE[position:], position, 0)) < 0.47 * SIZE  # Its entropy is 13.6 of 32 bits.


def test_only_a_large_blob_that_shrinks_is_worth_packing():
    def is_worthwhile(data):
        return packing.is_worthwhile(io.BytesIO(data), len(data))

    assert is_worthwhile(UPDATE)
    assert not is_worthwhile(UPDATE[:200_000])
    assert not is_worthwhile(b" " * 50_000 + random.Random(1).randbytes(SIZE))


def test_a_masked_update_is_not_packed_even_if_only_one_weight_has_changed(tmp_path):
    def model():
        return [np.zeros(140_000, np.float32)]

    def fit(weights, _job):
        weights[0][0] += 1

    packed = {}
    with network_in_memory(tmp_path, []) as network:
        creator = network["North"]
        for task, fields in {"plain": {"masking": False}, "masked": {}, "narrow": {"bits": 16}}.items():
            creator.create_task(task, weights_of(model()), rounds=2, scoring={"rule": "none"}, **fields)
            network.train(task, dict.fromkeys(NAMES, np.zeros(20)), model=model, fit=fit)
            _, reveal = creator.ledger.updates(task, 2)[0]
            with next(tmp_path.rglob(reveal.digest)).open("rb") as file:
                packed[task] = packing.is_worthwhile(file, reveal.size)

    assert packed == {"plain": True, "masked": False, "narrow": False}


def streamed(content):
    """Return a frame that does not state its size, and asks for a window of 128 MiB."""
    compressor = zstd.ZstdCompressor(options={zstd.CompressionParameter.window_log: 27})
    compressed = compressor.compress(content) + compressor.flush()
    return struct.pack("<I", len(compressed)) + compressed


@contextmanager
def store_that_sends(write, size=SIZE):
    """Yield a store whose packed response `write` sends to a file."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("FL-Packing", "1")
            self.send_header("FL-Blob-Size", str(size))
            self.end_headers()
            with suppress(ConnectionError):
                write(self.wfile)

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield BlobStore(f"http://127.0.0.1:{server.server_port}")
        finally:
            server.shutdown()


WRONG = {
    "a changed bit": lambda: PACKED[:1000] + bytes([PACKED[1000] ^ 1]) + PACKED[1001:],
    "no Zstandard": lambda: PACKED[:4] + b"junk" + PACKED[8:],
    "an incomplete frame": lambda: PACKED[:-1],
    "too few frames": lambda: packing.pack(UPDATE[:500_000], 0),
    "too many frames": lambda: PACKED + frame(bytes(2**18)) * 2000,
    "a frame of 50 MB": lambda: frame(bytes(50_000_000)),
    "a large window": lambda: streamed(bytes(8)) + PACKED,
    "a length of 4 GB": lambda: b"\xff" * 4 + bytes(30_000_000),
    "an empty frame": lambda: frame(b"") + PACKED,
}


@pytest.mark.parametrize("fault", WRONG)
def test_wrong_frames_are_a_damaged_blob_take_little_memory_and_the_next_store_is_asked(fault, tmp_path):
    body, own, good = WRONG[fault](), BlobStore(tmp_path / "own"), BlobStore(tmp_path / "good")
    good.put(UPDATE)
    with store_that_sends(lambda file: file.write(body)) as bad:
        with pytest.raises(BlobCorruptError):
            own.copy_from(bad, DIGEST, SIZE)
        received = 0
        tracemalloc.start()
        try:
            with suppress(BlobCorruptError):
                for chunk in bad.chunks(DIGEST, SIZE):
                    received += len(chunk)
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        fetched = BlobReader(own, {"Bad": bad, "Good": good}).fetch(DIGEST, SIZE, ["Bad", "Good"])

    assert received <= SIZE
    assert peak < 10_000_000
    assert fetched.read_bytes() == UPDATE


def padded(size):
    """Return a frame of `size` bytes with one zero byte, after empty blocks of three bytes each (RFC 8878)."""
    body = b"\x28\xb5\x2f\xfd\x00\x40" + bytes(size - 14) + b"\x09\0\0\0"
    return struct.pack("<I", len(body)) + body


def test_frames_may_exceed_their_content_by_4_kib_in_all():
    assert list(packing.unpack([padded(2048)] * 2, 10)) == [b"\0"] * 2
    with pytest.raises(BlobCorruptError, match="4099 bytes hold only 2 bytes"):
        list(packing.unpack([padded(2048), padded(2051)], 10))


def test_frames_may_exceed_their_content_by_a_further_2_percent():
    noise = frame(random.Random(1).randbytes(100_000))  # Its headers have fewer than 30 bytes.

    assert len(b"".join(packing.unpack([noise, padded(6065)], 200_000))) == 100_001
    with pytest.raises(BlobCorruptError, match="hold only 100001 bytes"):
        list(packing.unpack([noise, padded(6098)], 200_000))


def test_a_blob_of_another_size_is_not_unpacked():
    with (
        store_that_sends(lambda file: file.write(PACKED), SIZE + 1) as store,
        pytest.raises(BlobCorruptError, match=f"has {SIZE + 1} bytes under {DIGEST}, not {SIZE}"),
    ):
        next(store.chunks(DIGEST, SIZE))


def test_progress_shows_after_a_few_kilobytes_and_counts_the_blobs_own_bytes(tmp_path):
    packed, own, seen = packing.pack(UPDATE, 0, 0), BlobStore(tmp_path), []

    def write(file):
        rest = io.BytesIO(packed)
        file.write(rest.read(2000))
        wait_for(lambda: file.write(rest.read(1)) and own.downloads()[0].done)
        seen.extend((download.done, download.size) for download in own.downloads())
        file.write(rest.read())

    with store_that_sends(write) as store:
        own.copy_from(store, DIGEST, SIZE)

    assert seen == [(4096, SIZE)]
