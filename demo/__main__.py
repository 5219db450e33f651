"""`python -m demo`: the entry point, which handles Ctrl-C cleanly even while the modules are loading."""

import sys

from demo import interrupt

try:
    interrupt.listen()
    from demo.run import main

    code = main()
except KeyboardInterrupt:
    print("interrupted; everything that was started has been ended")
    code = 130
sys.exit(code)
