"""Polling with a timeout, on a clock that only sleeping moves."""

from unittest.mock import Mock

import pytest

from hlf.osutil import polling
from hlf.osutil.polling import poll_until, retry_on


@pytest.fixture
def pauses(monkeypatch):
    slept = []
    monkeypatch.setattr(polling, "scheduler", Mock(monotonic=lambda: sum(slept), sleep=slept.append))
    return slept


def test_poll_until_returns_as_soon_as_the_condition_holds(pauses):
    assert poll_until(Mock(side_effect=[False, None, True]), 2)
    assert pauses == [2, 2]


def test_poll_until_checks_once_more_after_its_last_pause(pauses):
    assert poll_until(lambda: sum(pauses) >= 6, 2, timeout_s=5)
    assert not poll_until(lambda: False, 2, timeout_s=5)
    assert pauses == [2] * 6


def test_retry_on_returns_the_first_result_and_lets_other_errors_through(pauses):
    assert retry_on(KeyError, Mock(side_effect=[KeyError(), 0]), 2, 5) == 0
    with pytest.raises(ValueError, match="other"):
        retry_on(KeyError, Mock(side_effect=ValueError("other")), 2, 5)
    assert pauses == [2]


def test_retry_on_raises_the_last_error_after_the_timeout(pauses):
    with pytest.raises(KeyError, match="third"):
        retry_on(KeyError, Mock(side_effect=[KeyError("first"), KeyError("second"), KeyError("third"), 0]), 2, 4)
    assert pauses == [2, 2]
