"""`python -m examples.demo`: the entry point, which handles Ctrl-C cleanly even while the modules are loading."""

import atexit
import gc
import sys

from . import interrupt

# Collect garbage less often, and not at exit: a collection mostly walks through the objects of the imported libraries.
gc.set_threshold(100_000)
atexit.register(gc.freeze)

try:
    interrupt.listen()
    from .run import main

    code = main()
except KeyboardInterrupt:
    print("interrupted; everything that was started has been ended")
    code = 130
sys.exit(code)
