"""Serve the contract under the level of rules that a file names at the time of each call.

    python chaincode_of_level.py LEVEL_FILE

A level above the newest stands for a later release: every call then reads its key, and follows the newest rules.
"""

import sys
from pathlib import Path

from fl_chaincode import server
from fl_chaincode.__main__ import main
from fl_chaincode.dispatching import dispatch
from fl_chaincode.levels import NEWEST_LEVEL, level_key


def dispatch_at_level(state, *call):
    level = int(Path(sys.argv[1]).read_text())
    if level > NEWEST_LEVEL:
        state.get(level_key(level))
    return dispatch(state, *call, level=level)


server.dispatch = dispatch_at_level
sys.exit(main([]))
