"""Lenient parsing of connection profiles from any tool: unknown fields are ignored, and null counts as absent."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import yaml

from hlf.errors import FabricError
from hlf.osutil.textfile import read_text

_Value = TypeVar("_Value")
_SECRET = re.compile("secret|pass|key|pem|token|registrar", re.IGNORECASE)  # fields that no message quotes
_KINDS = {str: "a text", int: "a number", dict: "an object", list: "a list"}


class ProfileError(FabricError):
    """A file in an organisation's folder is missing or invalid."""

    code = "FL-PROFILE"
    remedy = "Correct the file that the message names."


@dataclass(frozen=True)
class Section:
    """A JSON or YAML object in a connection profile, with type-checked access to its fields.

    `place` is the object's dotted path in the file, for error messages.
    """

    file: Path
    place: str
    values: Mapping[str, Any]

    @classmethod
    def read(cls, file: Path) -> Section:
        """Read a file as YAML if its suffix is .yaml or .yml, and otherwise as JSON.

        Raises:
            ProfileError: The file is missing, unreadable or not an object.
        """
        try:
            content = file.read_bytes()
            values = yaml.safe_load(content) if file.suffix in (".yaml", ".yml") else json.loads(content)
        except yaml.MarkedYAMLError as error:
            # The YAML error's own text quotes the line, which may hold a secret.
            line = f", line {error.problem_mark.line + 1}" if error.problem_mark else ""
            raise ProfileError(f"{file}{line}: not valid YAML: {error.problem or error.context}") from None
        except (OSError, ValueError, RecursionError, yaml.YAMLError) as error:
            raise ProfileError(f"{file}: {error}") from error
        if not isinstance(values, dict):
            raise ProfileError(f"{file}: expected an object, found {type(values).__name__}")
        return cls(file, "", values)

    def error(self, message: str) -> ProfileError:
        """Return a `ProfileError` whose message starts with the file and this section's dotted path."""
        return ProfileError(f"{self.file}: {self.place or 'the file'}: {message}")

    def text(self, key: str) -> str:
        """Return the string under a key, or raise `ProfileError` if it is missing, empty or of another type."""
        value = self._require_value_of_type(key, str)
        if not value:
            raise self.error(f"{key!r} is empty")
        return value

    def optional_text(self, key: str) -> str | None:
        """Return the string under a key, or None if the key is absent or its value is empty."""
        return self.text(key) if self.has(key) else None

    def has(self, key: str) -> bool:
        """Return whether the key has a value. Null and empty values, which other tools write, count as absent."""
        return self.values.get(key) not in (None, "", [], {})

    def texts(self, key: str) -> tuple[str, ...]:
        """Return the list of strings under a key of a profile's section as a tuple, empty if the key is absent."""
        values: list[Any] = self._require_value_of_type(key, list) if self.has(key) else []
        if not all(isinstance(value, str) and value for value in values):
            raise self.error(f"{key!r} is not a list of texts")
        return tuple(values)

    def section(self, key: str) -> Section:
        """Return the nested object under a key, or raise `ProfileError` if it is missing or of another type."""
        return Section(self.file, f"{self.place}.{key}".lstrip("."), self._require_value_of_type(key, dict))

    def optional_section(self, key: str) -> Section:
        """Return the nested object under a key as a `Section`, which is empty if the key is absent."""
        return self.section(key) if self.has(key) else Section(self.file, f"{self.place}.{key}".lstrip("."), {})

    def sections(self, key: str) -> dict[str, Section]:
        """Return the non-empty objects under a key such as ``peers``, by name. An absent key gives none."""
        group = self.optional_section(key)
        return {name: group.section(name) for name in group.values if group.has(name)}

    def certificates(self, key: str) -> bytes | None:
        """Return the PEM certificates that a profile's field gives inline or by path, or None if it is absent."""
        return self.pem(key, "CERTIFICATE")

    def pem(self, key: str, kind: str) -> bytes | None:
        """Return the certificate or private key that a field of a connection profile gives, as PEM bytes.

        The field holds either the text, as ``{"pem": …}``, or a file relative to the profile, as ``{"path": …}``.

        Args:
            key: The field's name. If the field is absent, None is returned.
            kind: What the PEM must hold: CERTIFICATE, or PRIVATE KEY of any format. No error message quotes the PEM.
        """
        if not self.has(key):
            return None
        source = self.section(key)
        if source.has("pem"):
            single = isinstance(source.values["pem"], str)
            pem = source.text("pem") if single else "\n".join(source.texts("pem"))
        else:
            path = self.file.parent / source.text("path")
            try:
                pem = read_text(path)
            except (OSError, ValueError) as error:
                reason = error.strerror if isinstance(error, OSError) else "it is not text"
                raise source.error(f"{path}: {reason}") from None
        if f"{kind}-----" not in pem:
            raise source.error(f"holds no {kind.lower()} in PEM")
        return pem.encode()

    def _require_value_of_type(self, key: str, kind: type[_Value]) -> _Value:
        if key not in self.values:
            raise self.error(f"{key!r} is missing")
        value = self.values[key]
        if not isinstance(value, kind) or isinstance(value, bool):
            shown = "is not" if _SECRET.search(key) else f"is {json.dumps(value, default=str)[:60]}"
            raise self.error(f"{key!r} should be {_KINDS[kind]}, and {shown}")
        return value
