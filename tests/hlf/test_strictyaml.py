"""YAML that is endless, or has characters that YAML forbids."""

import pytest

from hlf.osutil.strictyaml import Field, loads

TEN_LEVELS = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{', '.join([f'*a{n}'] * 10)}]\n" for n in range(10))


@pytest.mark.parametrize("convert", [Field.json, Field.plain])
@pytest.mark.parametrize("text", [TEN_LEVELS, "a: &a [*a]", "&a {b: *a}"], ids=["ten levels", "list", "mapping"])
def test_aliases_cannot_expand_without_end(convert, text):
    with pytest.raises(ValueError, match=r"task.yaml, line 1: aliases .* repeat more than 100,000 values"):
        convert(loads(text, "task.yaml", ValueError))


def test_ordinary_aliases_are_expanded():
    assert loads("a: &a {b: [1, 2]}\nc: *a", "task.yaml", ValueError).json() == {"a": {"b": [1, 2]}, "c": {"b": [1, 2]}}


def test_a_forbidden_character_is_named_with_its_line():
    with pytest.raises(ValueError, match=r"schema.yaml, line 2: .* U\+009B"):
        loads('a: 1\nb: "x\x9b"', "schema.yaml", ValueError)
