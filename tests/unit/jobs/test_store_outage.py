"""For how long a job waits for stores, and what it says."""

import pytest

from fabric_fl.blobs import BlobUnavailableError, StoreWaitError
from fabric_fl.jobs import retry
from fabric_fl.jobs.retry import StoreOutage

MISSING = BlobUnavailableError("0" * 64, {"own": "FL-BLOB-MISSING"})
AWAY = BlobUnavailableError("0" * 64, {"Org2MSP": "FL-BLOB-UNREACHABLE"}, away=True)
FULL = StoreWaitError("s3://fl answers with InternalError")


@pytest.fixture
def clock(monkeypatch):
    now = [0.0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    monkeypatch.setattr("time.sleep", lambda seconds: now.__setitem__(0, now[0] + seconds))
    return now


def test_missing_blob_is_waited_for_as_long_as_the_tasks_patience(clock):
    told = []
    waiting = StoreOutage(300, told.append)
    waiting.raise_unless_transient(MISSING)
    clock[0] = 299
    waiting.raise_unless_transient(MISSING)
    clock[0] = 300
    with pytest.raises(BlobUnavailableError):
        waiting.raise_unless_transient(MISSING)
    assert len(told) == 1


@pytest.mark.parametrize("error", [AWAY, FULL], ids=["read", "write"])
def test_call_is_retried_until_the_store_is_back_after_an_hour(clock, error):
    told = []
    waiting = StoreOutage(300, told.append)

    def call():
        if clock[0] < 3600:
            raise error
        return "a model"

    assert waiting.call_with_retry(call, None) == "a model"
    assert 3600 <= clock[0] <= 3600 + retry._LOOK_S
    assert [error.message in sentence and error.remedy in sentence for sentence in told] == [True]


def test_each_store_outage_gets_the_full_waiting_time(clock):
    waiting = StoreOutage(300, print)
    for _ in range(3):
        waiting.raise_unless_transient(FULL)
        clock[0] += 80_000
        waiting.end()
    waiting.raise_unless_transient(FULL)
    clock[0] += 86_400
    with pytest.raises(StoreWaitError):
        waiting.raise_unless_transient(FULL)
