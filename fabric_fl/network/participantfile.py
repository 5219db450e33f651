"""Write and update participant.json, which holds an organisation's SDK settings, such as the members' blob stores."""

from __future__ import annotations

import json
import re
import stat
from collections.abc import Callable, Mapping
from pathlib import Path

from fabric_fl.blobs.drivers import driver_of
from fabric_fl.network.directory import Home, shown
from fabric_fl.network.plan import Plan
from hlf.clientfiles import write_participant_file
from hlf.osutil.atomic_write import write_atomically
from hlf.osutil.textfile import edit_text
from hlf.profile import ParticipantFile, ProfileError

_SEPARATORS = re.compile(r"[\s:,]*")


def write_participant_files(home: Home, plan: Plan, notify: Callable[[str], None] = lambda _: None) -> None:
    """Create each local organisation's participant.json, or add new members' blob stores to an existing one.

    The file names the organisation's own blob store and the other members' stores. An organisation keeps its blobs in
    the bucket that consortium.yaml gives for it, or else in the folder `blobs`. Relative paths are relative to the
    file. The other settings in an existing file are left unchanged.

    Args:
        home: The network's directory.
        plan: The network, and which organisations run on this machine.
        notify: Receives a message if an existing file was changed or could not be read.
    """
    consortium = plan.consortium
    for organisation in plan.organisations:
        path = home.organisation(organisation.name) / "participant.json"
        stores = {
            other.msp_id: other.blobs or f"../{other.name}/blobs"
            for other in consortium.organisations
            if other is not organisation and (other.blobs or other in plan.organisations)
        }
        if path.exists():
            _add_stores(path, stores, notify)
            continue
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        bucket = organisation.blobs if driver_of(organisation.blobs or "") else None  # a web server is read-only
        if bucket is None:  # A web server for the blobs cannot start without the folder.
            (path.parent / "blobs").mkdir(exist_ok=True)
        write_participant_file(
            path.parent, organisation.msp_id, consortium.channel, consortium.chaincode, stores, bucket or "blobs"
        )


def _add_stores(path: Path, stores: Mapping[str, str], notify: Callable[[str], None]) -> None:
    """Add the members' blob store locations that a participant.json does not list yet."""
    try:
        known = ParticipantFile.load(path).stores
    except ProfileError as error:
        notify(f"{error.message}. It stays as it is, and gets no new members. {error.remedy}")
        return
    missing = {msp_id: store for msp_id, store in stores.items() if msp_id not in known}
    if not missing:
        return
    target = path.resolve()  # preserve a symbolic link
    mode = stat.S_IMODE(target.stat().st_mode)
    write_atomically(target, edit_text(target.read_bytes(), lambda text: with_stores(text, missing)), mode=mode)
    notify(f"{shown(path)} names the blob stores of {', '.join(missing)} now.")


def with_stores(text: str, missing: Mapping[str, str]) -> str:
    """Return the text of a participant.json with more entries in `stores`; every other character stays.

    Args:
        text: Content of a valid participant.json.
        missing: Blob store locations to add, by MSP ID.
    """
    start, end = _value_spans(text)["stores"]
    inner = text[start + 1 : end - 1]
    entries = [f"{json.dumps(msp_id)}: {json.dumps(store)}" for msp_id, store in missing.items()]
    if not inner.strip():
        return f"{text[: start + 1]}{', '.join(entries)}{text[start + 1 :]}"
    between = inner[: len(inner) - len(inner.lstrip())] or " "
    last = start + 1 + len(inner.rstrip())
    return text[:last] + "".join(f",{between}{entry}" for entry in entries) + text[last:]


def _value_spans(text: str) -> dict[str, tuple[int, int]]:
    """Return the start and end offsets, in a JSON object's text, of the value of each top-level key."""
    decoder, places = json.JSONDecoder(), {}
    position = _skip_separators(text, text.index("{") + 1)
    while text[position] != "}":
        name, position = decoder.raw_decode(text, position)
        start = _skip_separators(text, position)
        _, end = decoder.raw_decode(text, start)
        places[name] = (start, end)
        position = _skip_separators(text, end)
    return places


def _skip_separators(text: str, position: int) -> int:
    """Return the position in JSON text after any whitespace, commas and colons."""
    match = _SEPARATORS.match(text, position)
    return position if match is None else match.end()
