"""Each file of tests is in one part, and each part is short enough, by durations that include all processes."""

import os
import subprocess
import sys
from collections import Counter
from types import SimpleNamespace

import parts
import pytest
from durations import converted
from process_time import Family

REMEDY = "Run the parts of the new files with TEST_OPTIONS=--note-durations, and then `make test-durations`."


def test_the_quick_tests_name_only_files_that_exist():
    assert [name for name in parts.NETWORKS if name not in parts.files()] == []


def test_measured_durations_decide_which_files_are_slow(monkeypatch):
    monkeypatch.setattr(parts, "measured", lambda: {"unit/test_a.py": 1.6, "unit/test_b.py": 0.3})
    names = ("unit/test_a.py", "unit/test_b.py", "unit/test_new.py", "integration/test_new.py", parts.NETWORKS[0])

    assert [parts.kind_of(name) for name in names] == ["rest", "quick", "quick", "rest", "quick"]


@pytest.mark.parametrize("names", [parts.PARTS, ("quick", *parts.COUNTS)], ids=["by number", "by kind"])
def test_each_file_runs_in_exactly_one_part(names):
    configs = [SimpleNamespace(option=SimpleNamespace(part=name)) for name in names]

    for file in parts.files():
        assert sum(not parts.pytest_ignore_collect(parts.TESTS / file, config) for config in configs) == 1, file


def test_the_core_has_slower_files_than_the_quick_tests(monkeypatch):
    file, config = "unit/test_parts.py", SimpleNamespace(option=SimpleNamespace(part="core"))
    parts.divided()  # It is cached, and must not see the times below.

    for seconds, is_ignored in ((3.9, None), (4.1, True)):
        monkeypatch.setattr(parts, "measured", {file: seconds}.copy)
        assert parts.pytest_ignore_collect(parts.TESTS / file, config) is is_ignored


def test_processor_time_is_sampled_only_if_durations_are_noted(pytestconfig):
    assert (f"TIMED_BY_TESTS_{os.getpid()}" in os.environ) == pytestconfig.option.note_durations


def test_nearly_every_file_has_a_measured_duration():
    missing = [file for file in parts.files() if file not in parts.measured()]

    assert len(missing) <= len(parts.files()) // 20, REMEDY


def test_no_part_takes_longer_than_its_limit():
    load = Counter()
    for file, part in parts.divided().items():
        load[part] += parts.seconds(file)

    assert max(load.values()) <= parts.LIMIT_S, "Add a part in tests/support/parts.py and in the Makefile's help."


def test_all_files_together_take_no_longer_than_the_limit():
    total = sum(map(parts.seconds, parts.files()))

    assert total <= parts.TOTAL_LIMIT_S, 'Save as much time as you add: see "Keep CI short" in tests/README.md.'


def test_times_of_a_faster_machine_are_converted_and_a_file_that_has_grown_still_counts():
    kept = dict.fromkeys("abcdefghij", 6.0)
    noted = dict.fromkeys(kept, 3.0) | {"a": 30.0, "new": 5.0}

    assert converted(noted, kept) == kept | {"a": 60.0, "new": 10.0}
    assert converted(noted, {}) == noted
    with pytest.raises(SystemExit, match="Too few files"):
        converted({"a": 30.0, "new": 5.0}, kept)


@pytest.mark.skipif(sys.platform != "linux", reason="detached processes are timed only on Linux")
def test_a_detached_process_is_timed_once_also_after_it_has_ended():
    detached = """
import os, sys, time
if os.fork() == 0:
    os.setsid()
    while time.process_time() < 0.5:
        pass
    print(flush=True)
    sys.stdin.read()
"""
    command, pipes = [sys.executable, "-I", "-S", "-c", detached], dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
    mark = f"MARK_{os.getpid()}"
    with subprocess.Popen(["cat"], **pipes) as root, subprocess.Popen(command, env={mark: "1"}, **pipes) as parent:
        family = Family(root.pid, mark)
        parent.wait()
        parent.stdout.readline()
        while_it_runs = family.ticks()
        parent.communicate()  # The output is closed when the detached process ends.

        assert 0.45 <= while_it_runs / os.sysconf("SC_CLK_TCK") < 0.9
        assert while_it_runs <= family.ticks() <= family.ticks() < 1.5 * while_it_runs
