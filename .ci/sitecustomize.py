"""Make CI's Pythons collect garbage less often.

The tests start many short processes, and each full collection walks through all imported modules.
"""

import atexit
import gc
import sys

gc.set_threshold(50_000, 20, 20)


@atexit.register
def _skip_last_collection() -> None:
    if "triton" not in sys.modules:  # PyTorch imports Triton, which would report leaks.
        gc.freeze()
