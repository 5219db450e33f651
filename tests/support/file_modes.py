"""Whether the modes of a file and of its folders admit the machine's other users."""

from pathlib import Path

READ, WRITE, ENTER = 0o044, 0o022, 0o011


def is_open_to_others(path: Path, access: int, top: Path) -> bool:
    """Return whether the group or others have this access, if they can enter `top`, which pytest keeps private."""
    folders = [folder for folder in path.parents if not top.is_relative_to(folder)]
    return bool(path.stat().st_mode & access) and all(folder.stat().st_mode & ENTER for folder in folders)
