"""A damaged JSON file is an error that names it, or an empty cache."""

import stat

import pytest

from hlf.osutil.json_files import DamagedFileError, json_object, json_strings, read_cache, read_json, write_json

DAMAGED = [b"", b'{"names": ["secr', b"\xff\x00\x01", b"null", b"[]", b"{}", b'{"names": "secret"}', b"[" * 100_000]


def names(value):
    return json_strings(json_object(value)["names"])


@pytest.mark.parametrize("content", DAMAGED, ids=range(len(DAMAGED)))
def test_damage_is_never_taken_for_a_missing_file(tmp_path, content):
    (file := tmp_path / "state.json").write_bytes(content)

    with pytest.raises(DamagedFileError) as raised:
        read_json(file, names, missing=[], remedy="Ask again.")

    assert (raised.value.message, raised.value.remedy) == (f"{file} cannot be read: it is damaged", "Ask again.")
    assert read_cache(file, names, ["new"]) == ["new"]


def test_a_missing_file_is_an_error_unless_the_caller_expects_it(tmp_path):
    assert read_json(tmp_path / "state.json", names, missing=None) is None
    with pytest.raises(DamagedFileError, match=r"state\.json cannot be read: No such file"):
        read_json(tmp_path / "state.json", names)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_private_and_can_be_read_after_an_editor_has_saved_it(tmp_path, encoding):
    write_json(file := tmp_path / "state.json", {"names": ["Köln"]}, ensure_ascii=False)
    file.write_text(file.read_text("utf-8"), encoding)

    assert read_json(file, names) == ["Köln"]
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
