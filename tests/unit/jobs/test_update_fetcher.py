"""Fetching updates from other members' stores: what is hashed once, what is kept, and stores with wrong bytes."""

import hashlib
import queue
import socket
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest
from rounds_on_disk import make_round, with_bytes

from fabric_fl.aggregation import AggregationError, UpdateInput, aggregate
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.jobs.roles.update_fetcher import UpdateFetcher

NAMES = ("Org1MSP", "Org2MSP", "Org3MSP", "Org4MSP", "Org5MSP")


class Counting:
    """SHA-256 that notes how many bytes went through it."""

    counted = 0

    def __init__(self, data=b""):
        self._hash = hashlib.sha256(data)

    def update(self, data):
        Counting.counted += len(data)
        self._hash.update(data)

    def hexdigest(self):
        return self._hash.hexdigest()


class InThisProcess:
    """A worker that notes how many bytes of updates and base are hashed for a sum."""

    def __init__(self, monkeypatch):
        self.hashed = 0
        self._monkeypatch = monkeypatch

    def aggregate(self, inputs, directory):
        with self._monkeypatch.context() as patch:
            patch.setattr("fabric_fl.aggregation.streams.hashlib", SimpleNamespace(sha256=Counting))
            Counting.counted = 0
            try:
                return aggregate(inputs, directory)
            finally:
                self.hashed = Counting.counted


class Round:
    """A round whose updates are in their authors' stores, with Org9MSP as its validator."""

    def __init__(self, folder, monkeypatch, *, url=None, count=3):
        self.inputs = make_round(folder / "made", count=count, shapes=((300, 500), (5,)), bound=2**20)
        self.inputs = replace(self.inputs, bound=2**20)
        self.expected = aggregate(self.inputs, folder / "made")
        self.base = self.inputs.model.size
        self.folder = folder / "round"
        self.folder.mkdir()
        self.own = BlobStore(folder / "own")
        self.stores = {
            who: BlobStore(
                f"{url}/{who}" if url else folder / who, **({"cache": folder / f"{who}-cache"} if url else {})
            )
            for who in (*NAMES, "Org8MSP")
        }
        for update in self.inputs.updates:
            self.stores[update.participant].put(update.path.read_bytes())
        self.worker = InThisProcess(monkeypatch)
        self.intake = UpdateFetcher(BlobReader(self.own, self.stores), self.worker)

    @property
    def revealed(self):
        return tuple(replace(update, path=None) for update in self.inputs.updates)

    @property
    def size(self):
        return sum(update.size for update in self.inputs.updates)

    def gather(self, updates=None, *, copying=True):
        directory = self.folder if copying else None
        return self.intake.gather(updates or self.revealed, lambda who: (who, "Org8MSP"), directory)

    def sum(self, updates):
        return self.intake.aggregate(replace(self.inputs, updates=updates), self.folder)

    def store_file(self, index):
        update = self.inputs.updates[index]
        return self.stores[update.participant].path(update.digest, update.size)

    def kept(self, index):
        update = self.inputs.updates[index]
        return self.own.nearby(update.digest, update.size)


@pytest.fixture
def round_(tmp_path, monkeypatch):
    return Round(tmp_path, monkeypatch)


def flip(path):
    path.chmod(0o600)
    data = bytearray(path.read_bytes())
    data[-1] ^= 1
    path.write_bytes(bytes(data))


def no_file_is_hashed(monkeypatch):
    monkeypatch.setattr("fabric_fl.blobs.local.file_digest", lambda file: pytest.fail("hashed again"))


def test_updates_in_local_stores_are_hashed_copied_and_summed_in_one_pass(round_, monkeypatch):
    no_file_is_hashed(monkeypatch)
    gathered = round_.gather()
    assert round_.worker.hashed == 0
    assert all(update.path.parent != round_.folder for update in gathered)
    inputs, result = round_.sum(gathered)
    assert result.result == round_.expected.result
    assert round_.worker.hashed == round_.size + round_.base
    for index, update in enumerate(inputs.updates):
        assert update.path == round_.kept(index)
        assert update.path.read_bytes() == round_.inputs.updates[index].path.read_bytes()
    assert sorted(path.name for path in round_.folder.iterdir()) == ["model.safetensors", "state.safetensors"]


def test_second_aggregation_hashes_no_update_again(round_):
    inputs, _ = round_.sum(round_.gather())
    again, result = round_.sum(inputs.updates)
    assert (again, result.result) == (inputs, round_.expected.result)
    assert round_.worker.hashed == round_.base
    assert round_.gather() == inputs.updates  # and a restart finds them in the own store


def test_updates_fetched_early_are_not_hashed_again_when_summed(round_, monkeypatch):
    early = round_.gather(round_.revealed[:2], copying=False)
    assert [update.path for update in early] == [round_.kept(0), round_.kept(1)]
    no_file_is_hashed(monkeypatch)
    gathered = round_.gather()
    assert [update.copy is None for update in gathered] == [True, True, False]
    _, result = round_.sum(gathered)
    assert result.result == round_.expected.result
    assert round_.worker.hashed == round_.revealed[2].size + round_.base


def test_an_own_file_that_changed_after_it_was_verified_is_hashed_and_refused(round_):
    gathered = round_.gather(copying=False)
    flip(gathered[1].path)
    with pytest.raises(AggregationError) as failure:
        round_.sum(gathered)
    assert failure.value.participants == ("Org2MSP",)
    assert round_.gather() == gathered  # from the author's store again
    assert round_.sum(round_.gather())[1].result == round_.expected.result


def test_wrong_bytes_in_a_directory_are_not_kept_and_another_store_is_tried(round_):
    round_.stores["Org8MSP"].put(round_.inputs.updates[1].path.read_bytes())
    flip(round_.store_file(1))
    with pytest.raises(AggregationError) as failure:
        round_.sum(round_.gather())
    assert failure.value.code == "FL-AGGREGATE-UNAVAILABLE"
    assert failure.value.participants == ("Org2MSP",)
    assert [round_.kept(index) is not None for index in range(3)] == [True, False, True]
    assert list(round_.folder.iterdir()) == []
    inputs, result = round_.sum(round_.gather())
    assert result.result == round_.expected.result
    assert round_.worker.hashed == round_.base  # the honest ones were right the first time
    assert inputs.updates[1].path == round_.kept(1)


def test_update_that_is_corrupt_in_every_store_is_not_gathered_again(round_):
    flip(round_.store_file(1))
    with pytest.raises(AggregationError):
        round_.sum(round_.gather())
    assert [update.participant for update in round_.gather()] == ["Org1MSP", "Org3MSP"]


@pytest.mark.parametrize("spoil", ["link", "cut", "gone"])
def test_gather_skips_a_linked_truncated_or_missing_file(round_, spoil, tmp_path):
    path = round_.store_file(0)
    if spoil == "cut":
        path.chmod(0o600)
        path.write_bytes(path.read_bytes()[:-1])
    else:
        path.rename(tmp_path / "elsewhere")
    if spoil == "link":
        path.symlink_to(tmp_path / "elsewhere")
    assert [update.participant for update in round_.gather()] == ["Org2MSP", "Org3MSP"]


def test_a_file_that_is_cut_off_after_it_was_found_is_missing(round_):
    gathered = round_.gather()
    path = round_.store_file(0)
    path.chmod(0o600)
    path.write_bytes(path.read_bytes()[:-4])
    with pytest.raises(AggregationError) as failure:
        round_.sum(gathered)
    assert failure.value.participants == ("Org1MSP",)


def test_stores_behind_urls_are_fetched_at_once_and_before_the_sum(tmp_path, monkeypatch):
    round_ = Round(tmp_path, monkeypatch, url="memory://intake")
    meeting = threading.Barrier(3, timeout=60)
    copy_from = BlobStore.copy_from

    def meet(*arguments, **options):
        meeting.wait()
        copy_from(*arguments, **options)

    monkeypatch.setattr(BlobStore, "copy_from", meet)
    gathered = round_.gather()
    assert [update.path for update in gathered] == [round_.kept(index) for index in range(3)]
    _, result = round_.sum(gathered)
    assert result.result == round_.expected.result
    assert round_.worker.hashed == round_.base


@pytest.mark.parametrize(
    "rule", [{"rule": "krum", "byzantine": 1}, {"rule": "median"}, {"rule": "norm-bound", "norm": "20"}]
)
def test_robust_rules_hash_an_update_once_however_often_they_read_it(tmp_path, monkeypatch, rule):
    round_ = Round(tmp_path, monkeypatch, count=5)
    round_.inputs = replace(round_.inputs, rule=rule)
    expected = aggregate(round_.inputs, tmp_path / "made")
    inputs, result = round_.sum(round_.gather())
    assert result.result == expected.result
    assert round_.worker.hashed == round_.size + round_.base * (2 if rule["rule"] != "median" else 1)
    assert all(update.path == round_.kept(index) for index, update in enumerate(inputs.updates))


def test_invalid_update_is_rejected_but_kept_in_the_own_store(round_):
    path = round_.inputs.updates[1].path
    data = bytearray(path.read_bytes())
    data[-4:] = (2**20 + 1).to_bytes(4, "little")
    round_.inputs = with_bytes(round_.inputs, 1, bytes(data))
    round_.stores["Org2MSP"].put(bytes(data))
    inputs, result = round_.sum(round_.gather())
    assert result.refused == {"Org2MSP": "FL-BLOB-BOUND"}
    assert round_.worker.hashed == round_.size + 2 * round_.base  # the pass is repeated, and hashes no update again
    assert inputs.updates[1].path == round_.kept(1)


@pytest.mark.parametrize("copying", [True, False])
def test_two_participants_who_revealed_the_same_bytes_are_both_read_and_one_of_them_is_refused(round_, copying):
    theirs = round_.inputs.updates[1].path.read_bytes()
    round_.inputs = with_bytes(round_.inputs, 2, theirs)
    round_.stores["Org3MSP"].put(theirs)
    inputs, result = round_.sum(round_.gather(copying=copying))
    assert (result.included, result.refused) == (("Org1MSP", "Org2MSP"), {"Org3MSP": "FL-BLOB-HEADER"})
    assert [update.path for update in inputs.updates] == [round_.kept(0), round_.kept(1), round_.kept(1)]
    assert sorted(path.name for path in round_.folder.iterdir()) == ["model.safetensors", "state.safetensors"]
    assert round_.gather() == inputs.updates
    assert round_.sum(inputs.updates) == (inputs, result)


def test_aggregation_can_be_repeated_after_copying_fails(round_):
    gathered = round_.gather()
    round_.folder.rmdir()
    with pytest.raises(AggregationError) as failure:
        round_.sum(gathered)
    assert failure.value.code == "FL-AGGREGATE-STORAGE"
    round_.folder.mkdir()
    assert round_.sum(round_.gather())[1].result == round_.expected.result


def test_partial_copy_of_a_killed_process_is_overwritten(round_):
    gathered = round_.gather()
    (round_.folder / f".{gathered[0].copy.name}.part").write_bytes(b"x" * (gathered[0].size + 100))
    inputs, _ = round_.sum(gathered)
    assert inputs.updates[0].path.stat().st_size == gathered[0].size


class SlowReader:
    """A reader without blobs of its own, whose store answers when the test says so."""

    def __init__(self, path):
        self.path, self.answers = path, threading.Event()

    def held(self, digest, size):
        return None

    def nearby(self, digest, size, sources):
        return None

    def verified(self, digest):
        return None

    def fetch(self, digest, size, sources):
        self.answers.wait(30)
        return self.path


def test_gather_does_not_block_on_a_slow_store(tmp_path):
    reader = SlowReader(tmp_path / "blob")
    intake = UpdateFetcher(reader, None)
    update = UpdateInput("Org1MSP", None, "0" * 64, 7, 1)

    def gather():
        return intake.gather([update], lambda _: ["Org1MSP"], None, wait_s=0.05)

    assert gather() == ()
    assert intake.fetching
    assert gather() == ()  # and nothing is fetched twice
    reader.answers.set()
    inputs = intake.gather([update], lambda _: ["Org1MSP"], None)
    assert [input_.path for input_ in inputs] == [reader.path]
    assert not intake.fetching


def test_downloads_begin_in_the_given_order_and_four_at_a_time(tmp_path):
    """Each validator has its own order, so that they do not all download from one store at once."""
    reader, begun, may_end = SlowReader(tmp_path / "blob"), queue.SimpleQueue(), threading.Semaphore(0)

    def fetch(digest, size, sources):
        begun.put(digest)
        may_end.acquire(timeout=30)
        return reader.path

    reader.fetch = fetch
    digests = [f"{number:064}" for number in range(100)]
    updates = [UpdateInput(f"Org{number}MSP", None, digest, 7, 1) for number, digest in enumerate(digests)]
    UpdateFetcher(reader, None).gather(updates, lambda who: [who], None, wait_s=0)

    first = {begun.get(timeout=30) for _ in range(4)}
    with pytest.raises(queue.Empty):
        begun.get(timeout=0.1)
    later = []
    for _ in digests[4:]:
        may_end.release()
        later.append(begun.get(timeout=30))
    may_end.release(4)
    assert (first, later) == (set(digests[:4]), digests[4:])


def test_gather_waits_for_a_running_fetch_and_does_not_repeat_it(round_, monkeypatch):
    begun, go_on, copy_from = threading.Event(), threading.Event(), BlobStore.copy_from

    def hold(*arguments, **options):
        begun.set()
        go_on.wait(60)
        copy_from(*arguments, **options)

    monkeypatch.setattr(BlobStore, "copy_from", hold)
    early = round_.intake.gather(round_.revealed[:1], lambda who: (who,), None, wait_s=0)
    assert (early, round_.intake.fetching) == ((), True)
    begun.wait(60)
    threading.Timer(0.2, go_on.set).start()
    gathered = round_.gather()
    assert [update.copy is None for update in gathered] == [True, False, False]
    _, result = round_.sum(gathered)
    assert result.result == round_.expected.result
    assert round_.worker.hashed == round_.size - round_.revealed[0].size + round_.base


def test_a_store_that_cannot_be_read_is_named_once_with_the_reason(round_, tmp_path):
    said = []
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        round_.stores["Org2MSP"] = BlobStore(f"http://127.0.0.1:{closed.getsockname()[1]}", cache=tmp_path / "cache")
        round_.store_file(2).unlink()  # A store that only lacks the update is not named.
        fetcher = UpdateFetcher(BlobReader(round_.own, round_.stores), round_.worker, said.append)
        for _ in range(2):
            fetcher.gather(round_.revealed, lambda who: (who,), None)

    (sentence,) = said
    assert sentence.startswith("cannot read the store of Org2MSP: ")
    assert "connection refused" in sentence
