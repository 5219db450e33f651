"""Keep Keras 2 writing its own format into `.keras` files, in every thread.

Keras 2 stores that choice for each thread, but sets it only in the thread that imports it. Any other thread switches to
HDF5 once it has saved, loaded or copied a model. Jobs run in threads, and one of them may be the first to import Keras.
"""

from __future__ import annotations

import sys
import threading

_SWITCH = "_SAVING_V3_ENABLED"


class _OnByDefault(threading.local):
    value = True


def keep_keras_format() -> None:
    """Patch Keras 2 for the rest of this process, if it is loaded. Further calls change nothing."""
    for package in ("keras", "tf_keras"):
        module = sys.modules.get(f"{package}.src.saving.saving_lib")
        if type(getattr(module, _SWITCH, None)) is threading.local:
            setattr(module, _SWITCH, _OnByDefault())
