"""Make CI's Pythons collect garbage less often.

The tests start many short processes, in which a collection would mostly walk through the imported modules.
"""

import atexit
import gc
import sys

gc.set_threshold(1_000_000, 20, 20)


@atexit.register
def _skip_last_collection() -> None:
    if "triton" not in sys.modules:  # PyTorch imports Triton, which would report leaks.
        gc.freeze()
