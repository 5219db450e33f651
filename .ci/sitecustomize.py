"""Make CI's Pythons collect garbage less often.

The tests start many short processes, and each full collection walks through all imported modules.
"""

import atexit
import gc
import sys

gc.set_threshold(50_000, 20, 20)
# Skip the collection at exit, but not on Python 3.13: PyTorch's tests run there, and Triton would report leaks.
if sys.version_info[:2] == (3, 11):
    atexit.register(gc.freeze)
