"""A damaged secret is rejected, because others could guess what is derived from it."""

import pytest

from fabric_fl.errors import FabricFLError
from fabric_fl.learning.privacy.keys import own_key
from hlf.osutil.atomic_write import read_or_create_secret


@pytest.mark.parametrize("content", [b"", b"ab", b"g" * 64, bytes(64), b"\xff" * 64])
def test_a_damaged_key_for_records_and_seeds_is_rejected(tmp_path, content):
    own_key(tmp_path)
    (tmp_path / "studies/key").write_bytes(content)

    with pytest.raises(FabricFLError, match="studies/key is damaged"):
        own_key(tmp_path)


def test_an_empty_file_is_no_secret(tmp_path):
    (tmp_path / "session.key").touch()

    with pytest.raises(FabricFLError, match="is damaged"):
        read_or_create_secret(tmp_path / "session.key", lambda: b"new")
