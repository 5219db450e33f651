"""Parse a header that explains its codes, such as "Sex (1 = male, 2 = female)", into a name and the codes' meanings."""

from __future__ import annotations

import re

from fabric_fl.data.words import folded

_BRACKETED = re.compile(r"[(\[]([^()\[\]]{5,300})[)\]]$")
_BETWEEN = re.compile(r"[,;/]\s*(?=[^\s=,;/]{1,3}\s*=)")
_ENTRY = re.compile(r"([^\s=]{1,3})\s*=\s*([^=]{1,60})")


def split_legend(header: str) -> tuple[str, dict[str, str]]:
    """Split a header such as "Sex (1 = male, 2 = female)" into its name and the meaning of each code, if any."""
    brackets = _BRACKETED.search(header)
    entries = [_ENTRY.fullmatch(part.strip()) for part in _BETWEEN.split(brackets[1])] if brackets else []
    meanings = {folded(entry[1]): entry[2].strip() for entry in entries if entry}
    if brackets is None or len(meanings) < max(2, len(entries)) or not header[: brackets.start()].strip():
        return header, {}
    return header[: brackets.start()].strip(), meanings
