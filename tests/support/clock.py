"""A clock that tests turn forward, for behaviour that depends on how long a job has waited."""

from loading import modules_of

from fabric_fl import jobs
from hlf.osutil import scheduler


class Clock:
    """Stand in for the module `scheduler` in all of `fabric_fl.jobs`. It runs as usual, and jumps when it is turned."""

    def __init__(self, monkeypatch):
        self._ahead = 0.0
        for module in modules_of(jobs):
            if getattr(module, "scheduler", None) is scheduler:
                monkeypatch.setattr(module, "scheduler", self)

    def monotonic(self):
        return scheduler.monotonic() + self._ahead

    def turn(self, seconds):
        self._ahead += seconds

    def __getattr__(self, name):
        return getattr(scheduler, name)
