"""A `Participant` that agrees to plain tasks, for tests that need to read or forge single updates."""

from functools import wraps

from fabric_fl import Participant
from fabric_fl._util.waivers import PLAIN_UPDATES, waived

AGREE = ("--accept-only", PLAIN_UPDATES)
"""The same for `participant run`."""


def _agreeing(call):
    @wraps(call)
    def agreeing(me, *arguments, accept=False, **options):
        return call(me, *arguments, accept=(*waived(accept), PLAIN_UPDATES), **options)

    return agreeing


class Agreeing(Participant):
    run = _agreeing(Participant.run)
    train = _agreeing(Participant.train)
