"""Which folders a new cache of blobs removes from the temporary directory."""

from fabric_fl.blobs.cache import RefCountedCache


def test_a_new_cache_leaves_the_folder_of_a_running_local_network(tmp_path):
    lock = tmp_path / "fabric-fl-a1b2c3d4" / ".lock"  # A network holds its lock only while it starts or stops.
    lock.parent.mkdir()
    lock.touch()

    RefCountedCache(tmp_path)

    assert lock.exists()
