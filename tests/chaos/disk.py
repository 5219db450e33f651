"""A company's disk for its store and its private folder: a real file system, which can fill up and lose power."""

from __future__ import annotations

import fcntl
import os
import struct
import subprocess
from contextlib import suppress
from pathlib import Path

from hlf.osutil.polling import retry_on

_BYTES = 256 * 2**20
# EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, by which the kernel's own tests imitate a power cut.
_SHUTDOWN = 0x8004587D
_WITHOUT_FLUSH = struct.pack("I", 2)


class Disk:
    """An ext4 file system in a file beside the folder at which it is mounted."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._image = folder.with_suffix(".ext4")
        self._filler = folder / "filler"
        self._fills = 0
        with self._image.open("wb") as image:
            image.truncate(_BYTES)
        subprocess.run(["mkfs.ext4", "-q", "-m", "0", "-b", "4096", self._image], check=True)
        folder.mkdir()
        self._mount()
        folder.chmod(0o700)
        (folder / "blobs").mkdir()
        subprocess.run(["sync", "--file-system", folder], check=True)

    def fill(self) -> None:
        """Take all free space, until `free`."""
        self._fills += 1
        with suppress(OSError), self._filler.open("ab") as filler:
            size = _BYTES
            while size >= 4096:
                try:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, size)
                except OSError:
                    size //= 2

    def free(self) -> None:
        self._fills -= 1
        if not self._fills:
            self._filler.unlink(missing_ok=True)

    def lose_power(self) -> None:
        """Lose all that has not reached the disk, and mount it again. The processes that use it must have ended."""
        descriptor = os.open(self._folder, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, _SHUTDOWN, _WITHOUT_FLUSH)
        finally:
            os.close(descriptor)
        # A killed job's children take a moment to end.
        retry_on(subprocess.CalledProcessError, self._unmount, 0.1, 30)
        self._mount()
        self._filler.unlink(missing_ok=True)  # Its deletion may have been lost.
        if self._fills:
            self._fills -= 1
            self.fill()

    def _mount(self) -> None:
        # By default, ext4 saves a renamed file's data although no program has synced it. Other file systems do not.
        subprocess.run(["mount", "-o", "loop,noauto_da_alloc", self._image, self._folder], check=True)

    def _unmount(self) -> None:
        subprocess.run(["umount", self._folder], check=True, capture_output=True)
