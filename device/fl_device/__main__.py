"""The command `fl-device`: train on this machine for its organisation until it is stopped."""

from __future__ import annotations

import argparse
import logging
import signal
import sys
from pathlib import Path

from fl_device.client import Device, Identity
from fl_device.data import OwnData
from fl_device.errors import DeviceError


def main(arguments: list[str] | None = None) -> int:
    """Run the `fl-device` command, which trains on this machine's data until stopped; return its exit status."""
    parser = argparse.ArgumentParser(
        prog="fl-device", description="Train on this machine's own data, which never leaves it, for its organisation."
    )
    parser.add_argument("file", type=Path, help="the file that `fabric-fl device add` wrote for this machine")
    parser.add_argument("data", type=Path, help="a table in a text file (CSV), or an .npz file with x and y")
    parser.add_argument("--decimal", choices=("point", "comma"), help="the decimal mark of the table's numbers")
    parser.add_argument("--encoding", help="the table's encoding, such as cp1250; default: detected")
    given = parser.parse_args(arguments)
    logging.basicConfig(level=logging.INFO, format="%(message)s", stream=sys.stderr)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        Device(Identity.load(given.file), OwnData(given.data, given.decimal, given.encoding)).run()
    except DeviceError as error:
        sys.stderr.write(f"fl-device: {error}\n  {error.remedy}\n")
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
