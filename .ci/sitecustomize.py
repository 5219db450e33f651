"""Make CI's Pythons collect garbage less often, and not at their exit.

The tests start many short processes, and each full collection walks through all imported modules.
"""

import atexit
import gc

gc.set_threshold(50_000, 20, 20)
atexit.register(gc.freeze)
