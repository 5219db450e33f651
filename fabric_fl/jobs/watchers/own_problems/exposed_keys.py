"""Find out whether every user of a machine can read an organisation's keys, as on a share with fixed modes."""

from __future__ import annotations

from hlf.osutil.portability import is_readable_by_all
from hlf.profile import ParticipantFile

_IDENTITIES = ("msp/keystore/*", "admin/msp/keystore/*", "reader/msp/keystore/*", "users/*/msp/keystore/*")
_PRIVATE = ("*.key", "studies/key", ".equal-records")  # The last exists before a first masking key, and has its mode.


def exposed_keys(settings: ParticipantFile) -> tuple[str, str] | None:
    """Return the problem and its remedy; None if at most the owner's group can read the keys."""
    places = [] if settings.file is None else [(settings.file.parent, _IDENTITIES)]
    for folder, patterns in (*places, (settings.private, _PRIVATE)):
        if any(is_readable_by_all(file) for pattern in patterns for file in folder.glob(pattern)):
            return (
                f"every user of this machine can read your organisation's keys in {folder}",
                "Run `chmod o-rwx` on that folder. If its file system has fixed modes, mount it for your user only, or "
                "move the folder.",
            )
    return None
