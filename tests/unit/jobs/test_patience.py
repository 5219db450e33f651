"""When a wait for other organisations ends, on a clock that the tests turn; and when a job shows signs of life."""

import math
import secrets
import threading
import time
from contextlib import suppress
from types import SimpleNamespace

import pytest
from clock import Clock
from waiting import wait_for

from fabric_fl.blobs import BlobStore
from fabric_fl.blobs.notes import note_name
from fabric_fl.blobs.progress import Progress
from fabric_fl.jobs.failed_attempts import FailedAttempts
from fabric_fl.jobs.waiting import signs_of_life
from fabric_fl.jobs.waiting.patience import Patience
from fabric_fl.jobs.waiting.signs_of_life import Lookout, SignOfLife, WatchedMember
from fabric_fl.learning.seeding import GLOBAL_RNG_LOCK
from fabric_fl.tasks.taskfields import FIELDS

DEFAULT = FIELDS["patience_s"].default
OTHER, STEP_S = "Org2MSP", 10


def task(patience_s=DEFAULT, size=0):
    return SimpleNamespace(
        id="t",
        patience_s=patience_s,
        masking=None,
        k=3,
        model=SimpleNamespace(size=size),
        trainers=[OTHER],
        validators=[],
    )


class Scene:
    """A validator that waits for one other organisation. Time passes only in steps of ten seconds."""

    def __init__(self, folder, monkeypatch, task):
        self.clock, self.now = Clock(monkeypatch), 0
        monkeypatch.setattr(self.clock, "monotonic", lambda: self.now)
        look = WatchedMember.look
        monkeypatch.setattr(WatchedMember, "look", lambda member, note, _wait_s=0: look(member, note, 60))
        self.own, self.other = BlobStore(folder / "own"), BlobStore(folder / "other")
        self.lookout = Lookout(task, {OTHER: self.other}.get)
        self.patience = Patience(task, self.own, self.lookout, lambda: (-math.inf, -math.inf))
        self.step = None  # Earlier releases do not mark their steps.

    def sign(self):
        self.other.note(note_name("t", OTHER)).write((self.step or secrets.token_bytes(16)) + secrets.token_bytes(16))

    def observe(self, status, submitted=(), attested=()):
        shown = {"submitted": submitted, "attestations": attested, "reveals": {}, "votes": {}, "unsettled": ()}
        self.lookout.observe(SimpleNamespace(round=SimpleNamespace(number=1, status=status), **shown))

    def wait(self, phase=1, *, signs_until=-1, restart_at=math.inf, most=20_000):
        """Return the seconds that a wait lasts, if the other shows signs of life for the first of them."""
        for seconds in range(0, most, STEP_S):
            if seconds <= signs_until:
                self.sign()
            if self.patience.has_run_out([OTHER], phase, stage=seconds >= restart_at):
                return seconds
            self.now += STEP_S
        return math.inf


@pytest.fixture
def scene(tmp_path, monkeypatch):
    return lambda **fields: Scene(tmp_path, monkeypatch, task(**fields))


def test_by_default_a_member_is_waited_for_until_three_minutes_after_its_last_sign(scene):
    assert scene().wait(signs_until=3600) == 3600 + 180


def test_a_member_that_was_waited_for_in_vain_gets_one_minute_until_it_shows_a_sign_again(scene):
    waits = scene()

    assert [waits.wait(1, signs_until=10), waits.wait(2), waits.wait(3, signs_until=10)] == [190, 60, 190]


@pytest.mark.parametrize(("restart_at", "seconds"), [(20, 310), (600, 310), (290, 290 + 180)])
def test_a_version_without_signs_gets_the_five_minutes_that_it_always_got(scene, restart_at, seconds):
    waits = scene()

    assert [waits.wait(phase, restart_at=restart_at) for phase in (1, 2)] == [seconds, seconds]


@pytest.mark.parametrize(("patience_s", "seconds"), [(DEFAULT, 7200), (300, 300)])
def test_feigned_work_gains_no_more_than_the_limit_and_a_minute_for_each_megabyte(scene, patience_s, seconds):
    assert scene(patience_s=patience_s, size=5_000_000).wait(signs_until=math.inf) == seconds + 5 * 60


@pytest.mark.parametrize("step", [b"s" * 16, None], ids=["this release", "an earlier one"])
def test_a_hung_member_gets_the_longest_wait_once_and_then_a_minute_until_it_acts_on_the_ledger(scene, step):
    waits, seconds = scene(), []
    waits.step = step
    for phase, attested in enumerate([(), (), (), [OTHER], [OTHER]]):
        waits.observe(phase, submitted=[OTHER], attested=attested)  # An act counts only when it first shows.
        seconds.append(waits.wait(phase, signs_until=math.inf))

    assert seconds == [7200, 60, 60, 7200, 60]
    assert not waits.patience.is_at_work([OTHER], "checkers")


def test_if_all_need_longer_than_the_longest_wait_the_last_one_still_gets_it_after_the_others(scene):
    waits = scene()
    waits.observe("open")
    assert waits.wait("too few updates", signs_until=math.inf) == 7200
    waits.observe("open", submitted=["Org3MSP"])

    assert waits.wait("enough updates", signs_until=600) == 600 + 180


def test_a_hung_job_that_is_started_again_is_waited_for_although_it_cannot_act_before_it_has_trained(scene):
    waits = scene()
    waits.step = b"h" * 16
    assert waits.wait(1, signs_until=math.inf) == 7200
    waits.observe("sealed")
    assert waits.wait(2, signs_until=math.inf) == 60
    waits.step = b"n" * 16

    assert waits.wait(3, signs_until=3600) == 3600 + 180


def test_the_signs_of_one_step_share_their_first_half_and_those_of_the_next_step_do_not(tmp_path, monkeypatch):
    monkeypatch.setattr(signs_of_life, "INTERVAL_S", 0.01)
    store = BlobStore(tmp_path)
    note, halves = store.note(note_name("t", OTHER)), []

    def next_sign():
        last = note.read()
        return wait_for(lambda: (new := note.read()) != last and new)

    with SignOfLife(task(), OTHER, store, FailedAttempts(tmp_path)) as sign:
        for _ in range(2):
            with sign.step():
                next_sign()  # This one may have been made before the step.
                halves.append({next_sign()[:16] for _ in range(3)})

    assert [len(halves[0]), len(halves[1]), len(halves[0] | halves[1])] == [1, 1, 2]


def test_a_deadline_starts_again_and_is_not_shortened_by_silence(scene):
    waits = scene(patience_s=1000, size=5_000_000)

    assert waits.wait(signs_until=10, restart_at=700) == 1700


def test_a_deadline_counts_from_the_end_of_the_others_transfer(scene):
    assert scene(patience_s=60, size=100_000_000).wait(signs_until=500) == 560


def test_a_validator_that_was_busy_looks_before_it_calls_a_member_silent(scene):
    waits = scene()
    assert waits.wait(signs_until=20, most=30) == math.inf
    waits.now += 900
    waits.sign()

    assert waits.wait() == 180


@pytest.mark.parametrize(("done", "seconds"), [(1, 490 + 60), (0, 60)], ids=["with bytes", "without"])
def test_own_downloads_extend_a_deadline_only_if_they_gain_bytes(scene, monkeypatch, done, seconds):
    waits = scene(patience_s=60, size=100_000_000)
    attempt = lambda: (Progress("digest", 9, done, waits.now, waits.now),) if waits.now < 500 else ()  # noqa: E731
    monkeypatch.setattr(waits.own, "downloads", attempt)

    assert waits.wait() == seconds


def test_a_short_wait_reads_no_store(scene, monkeypatch):
    waits, asked = scene(), []
    monkeypatch.setattr(waits.other, "note", asked.append)
    for waits.now in (0, 5, 9):
        assert not waits.patience.has_run_out([OTHER], 1)

    assert asked == []


def test_a_commit_waits_for_a_validator_only_while_its_signs_keep_coming(scene):
    waits, at_work = scene(), []
    for waits.now in range(0, 150, STEP_S):
        if waits.now <= 100:
            waits.sign()
        at_work.append(waits.patience.is_at_work([OTHER], 1))

    assert at_work == [True] * 13 + [False] * 2


@pytest.mark.parametrize(("is_here", "seconds"), [(True, math.inf), (False, 60)])
def test_no_time_counts_while_the_awaited_member_takes_turns_in_this_process(scene, tmp_path, is_here, seconds):
    waits, training, done = scene(patience_s=60), threading.Event(), threading.Event()

    def train():
        with GLOBAL_RNG_LOCK:
            training.set()
            done.wait(60)

    thread = threading.Thread(target=train)
    thread.start()
    training.wait(60)
    store = waits.other if is_here else BlobStore(tmp_path / "another network")
    try:
        with SignOfLife(task(60), OTHER, store, FailedAttempts(tmp_path)) as sign, sign.step():
            assert waits.wait(most=1000) == seconds
    finally:
        done.set()
        thread.join()


@pytest.mark.parametrize("patience_s", [DEFAULT, 300])
def test_a_job_shows_signs_while_it_works_and_under_a_deadline_only_while_it_transfers(
    tmp_path, monkeypatch, patience_s
):
    monkeypatch.setattr(signs_of_life, "INTERVAL_S", 0.01)
    store, looks, uploads = BlobStore(tmp_path), [], []
    monkeypatch.setattr(store, "uploads", lambda: looks.append(1) or tuple(uploads))
    note = store.note(note_name("t", OTHER))

    def changes():
        seen = []
        for _ in range(2):
            count = len(looks)
            wait_for(lambda count=count: len(looks) > count + 3)
            seen.append(note.read())
        return seen[0] != seen[1]

    with SignOfLife(task(patience_s), OTHER, store, FailedAttempts(tmp_path)) as sign:
        idle, introduced = changes(), note.read() is not None
        with sign.step():
            working = changes()
        uploads.append(Progress("digest", 9, 0, 0, time.monotonic()))
        uploading = changes()
        sign.remove()

    has_no_deadline = patience_s == DEFAULT
    assert (introduced, idle, working, uploading) == (has_no_deadline, False, has_no_deadline, True)
    assert list(tmp_path.iterdir()) == []


def test_a_member_whose_store_goes_down_with_it_is_known_to_give_signs(scene):
    waits = scene()
    waits.sign()
    waits.now += STEP_S
    waits.lookout.look_for_first_signs()
    waits.other.note(note_name("t", OTHER)).delete()
    waits.now += STEP_S

    assert waits.wait() == 180


def test_a_commit_waits_for_the_answer_of_a_validators_slow_store(scene, monkeypatch):
    waits = scene()
    monkeypatch.setattr(WatchedMember, "look", lambda member, note, _wait_s=0: None)

    assert waits.patience.is_at_work([OTHER], 1)


def test_a_long_step_is_no_work_while_the_ledger_has_not_answered(tmp_path, monkeypatch):
    monkeypatch.setattr(signs_of_life, "INTERVAL_S", 0.03)
    store, looks = BlobStore(tmp_path), []
    note = store.note(note_name("t", OTHER))
    note.write(earlier := bytes(32))

    def awaits_ledger():
        looks.append(note.read())
        return len(looks) < 4

    with SignOfLife(task(), OTHER, store, FailedAttempts(tmp_path), awaits_ledger) as sign, sign.step():
        wait_for(lambda: note.read() != earlier)

    assert looks[:4] == [earlier] * 4


def test_a_job_that_only_retries_a_store_shows_no_further_signs(tmp_path, monkeypatch):
    monkeypatch.setattr(signs_of_life, "INTERVAL_S", 0.03)
    store, clock = BlobStore(tmp_path), SimpleNamespace(now=0.0)
    monkeypatch.setattr(Clock(monkeypatch), "monotonic", lambda: clock.now)
    note, sign = store.note(note_name("t", OTHER)), SignOfLife(task(), OTHER, store, FailedAttempts(tmp_path))
    with suppress(OSError), sign.step():
        clock.now += 10
        raise OSError

    with sign, sign.step():
        clock.now += 10
        wait_for(note.read)
        first = note.read()
        time.sleep(0.3)
        assert note.read() == first
        clock.now += 10  # This step has got further than the last.
        wait_for(lambda: note.read() != first)
