r"""Validate simple keys, and build and split composite keys of the world state.

A simple key is a non-empty string without U+0000. A composite key is an object type and attributes between
U+0000 separators, as every Fabric shim writes it, so that a query by the first attributes is a range of keys. An
attribute with a separator is rejected, because ``("t1", "1\0mallory")`` would give the same key as
``("t1", "1", "mallory")``. So is text that UTF-8 cannot encode.
"""

from collections.abc import Sequence

from hlf.chaincode.errors import InvalidKeyError

SEPARATOR = "\x00"
LAST = "\U0010ffff"  # sorts after every other character, hence ends a range of composite keys
FIRST_SIMPLE = "\x01"  # where simple keys begin: composite keys all start with U+0000


def check_key(key: str) -> str:
    """Validate a simple or composite world state key, and return it unchanged.

    Raises:
        InvalidKeyError: The key is empty, cannot be encoded as UTF-8, or holds U+0000 without being a well-formed
            composite key.
    """
    if not isinstance(key, str):
        raise InvalidKeyError(f"a key is a string, not {type(key).__name__}")
    if key.startswith(SEPARATOR):
        split_composite_key(key)
    else:
        _check_key_text(key, "a key")
    return key


def create_composite_key(object_type: str, attributes: Sequence[str]) -> str:
    """Join an object type and attributes into one composite world state key.

    Raises:
        InvalidKeyError: The type or an attribute is empty, cannot be encoded as UTF-8, or holds U+0000 or U+10FFFF.
    """
    if isinstance(attributes, str):
        raise InvalidKeyError("the attributes of a composite key are a list of strings, not one string")
    parts = (object_type, *attributes)
    for part in parts:
        _check_composite_key_part(part)
    return SEPARATOR + "".join(part + SEPARATOR for part in parts)


def split_composite_key(key: str) -> tuple[str, list[str]]:
    """Split a composite world state key into its object type and attributes.

    Raises:
        InvalidKeyError: The key is not a well-formed composite key.
    """
    if not key.startswith(SEPARATOR) or not key.endswith(SEPARATOR) or len(key) < 3:
        raise InvalidKeyError("this is not a composite key")
    object_type, *attributes = key[1:-1].split(SEPARATOR)
    for part in (object_type, *attributes):
        _check_composite_key_part(part)
    return object_type, attributes


def simple_range(start: str, end: str) -> tuple[str, str]:
    """Validate and return the start and end keys for a range query over simple keys.

    An empty start is replaced by the first possible simple key, so that composite keys are excluded.
    """
    for bound in (start, end):
        if bound:
            _check_key_text(bound, "the bound of a range")
    return start or FIRST_SIMPLE, end


def composite_range(object_type: str, attributes: Sequence[str]) -> tuple[str, str]:
    """Return the start and end keys of the range of composite keys with this object type and first attributes."""
    prefix = create_composite_key(object_type, attributes)
    return prefix, prefix + LAST


def check_bookmark(bookmark: str, start: str, end: str) -> str:
    """Return a pagination bookmark after checking that it is within the query's key range.

    Fabric starts a page at whatever key the bookmark names, and bookmarks come from clients.

    Raises:
        InvalidKeyError: It would lead out of the range.
    """
    try:
        position = bookmark.encode()
    except UnicodeEncodeError:
        raise InvalidKeyError("a bookmark must be encodable as UTF-8") from None
    if position < start.encode() or (end and position >= end.encode()):
        raise InvalidKeyError("the bookmark lies outside the range")
    return bookmark


def _check_composite_key_part(part: str) -> None:
    """Raise `InvalidKeyError` unless the part is a non-empty string, valid in UTF-8, without U+0000 or U+10FFFF."""
    _check_key_text(part, "a part of a composite key")
    if LAST in part:
        raise InvalidKeyError("a part of a composite key may not hold U+10FFFF")


def _check_key_text(text: str, noun: str) -> None:
    """Raise `InvalidKeyError` unless the text is a non-empty string without U+0000 that UTF-8 can encode."""
    if not isinstance(text, str):
        raise InvalidKeyError(f"{noun} is a string, not {type(text).__name__}")
    if not text:
        raise InvalidKeyError(f"{noun} may not be empty")
    if SEPARATOR in text:
        raise InvalidKeyError(f"{noun} may not hold U+0000")
    try:
        text.encode()
    except UnicodeEncodeError:
        # The codec's error quotes the text, so it is not chained.
        raise InvalidKeyError(f"{noun} must be encodable as UTF-8") from None
