"""A clock that tests turn forward, for behaviour that depends on how long a job has waited."""

import sys
import time


class Clock:
    """Stand in for the module `time` in all of `fabric_fl.jobs`. It runs as usual, and jumps when it is turned."""

    def __init__(self, monkeypatch):
        self._ahead = 0.0
        for name, module in list(sys.modules.items()):
            if name.startswith("fabric_fl.jobs.") and getattr(module, "time", None) is time:
                monkeypatch.setattr(module, "time", self)

    def monotonic(self):
        return time.monotonic() + self._ahead

    def turn(self, seconds):
        self._ahead += seconds

    def __getattr__(self, name):
        return getattr(time, name)
