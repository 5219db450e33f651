"""Another member's store behind a URL, as a driver of fsspec. Jobs read it with their own timeouts and retries."""

import io
import math

import fsspec

from fabric_fl.blobs import BlobStore


class ServedFolder(fsspec.AbstractFileSystem):
    protocol, cachable = "simulated", False

    def __init__(self, reader, owner):
        super().__init__()
        self._reader, self._owner = reader, owner

    def info(self, path, **_):
        return {"name": path, "type": "file", "size": self._file(path).stat().st_size}

    def cat_file(self, path, start=None, end=None, **_):
        return self._file(path).read_bytes()[start:end]

    def open(self, path, mode="rb", **_):
        return io.BytesIO(self.cat_file(path))

    def _file(self, path):
        reader, owner = self._reader, self._owner
        cuts = [*owner.having("store unreachable"), *reader.having("cannot read")]
        cuts = [fault for fault in cuts if fault.concerns(owner.id if fault.member == reader.id else reader.id)]
        if any(fault.is_silent for fault in (*cuts, *owner.having("switched off"))):
            reader.history.clock.spend(math.inf)
        if cuts or owner.having("switched off"):
            raise ConnectionRefusedError
        return owner.store / path.rpartition("/")[2]


def served_store(reader, owner):
    """Return the store of one member as another member's job reads it."""
    fsspec.register_implementation(ServedFolder.protocol, ServedFolder)
    return BlobStore(f"simulated://{owner.id}", scratch=reader.folder / "scratch", reader=reader, owner=owner)
