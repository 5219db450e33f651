"""Start devnet for `network up`. Each network's supervisord.conf names this module, so it cannot move."""

import sys

from hlf.devnet.__main__ import main

if __name__ == "__main__":
    sys.exit(main())
