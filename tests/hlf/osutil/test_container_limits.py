"""What a container changes for a process: its processors, and the name of its user."""

import os
import pwd

import pytest

from hlf.osutil import portability


@pytest.mark.parametrize(
    ("contents", "expected"),
    [
        (["200000 100000"], 2),
        (["150000 100000"], 2),
        (["10000 100000"], 1),
        (["1600000 100000"], 8),
        (["max 100000"], 8),
        (["150000", "50000"], 3),
        (["-1", "100000"], 8),
    ],
)
def test_cores_are_at_most_the_containers_limit_rounded_up(contents, expected, tmp_path, monkeypatch):
    files = [tmp_path / str(number) for number in range(len(contents))]
    for file, content in zip(files, contents, strict=True):
        file.write_text(f"{content}\n")
    monkeypatch.setattr(portability, "_CGROUP_CPU_LIMITS", ([tmp_path / "missing"], files))
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)))

    assert portability.cores() == expected


def test_a_user_without_a_name_is_called_by_its_id(monkeypatch):
    nameless = max(user.pw_uid for user in pwd.getpwall()) + 1
    monkeypatch.setattr(os, "getuid", lambda: nameless)
    for variable in ("LOGNAME", "USER", "LNAME", "USERNAME"):
        monkeypatch.delenv(variable, raising=False)

    assert portability.user_name() == str(nameless)
