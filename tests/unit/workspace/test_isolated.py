"""`run_in_subprocess`: tables are read in a separate process, with limits on memory and time."""

import os
import resource
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from fabric_fl.data.errors import TableError
from fabric_fl.workspace.isolated import run_in_subprocess
from hlf.osutil.portability import limit_memory


def refuse(message):
    raise TableError(message, code="FL-DATA-HEADER", remedy="Write names above the columns.")


def test_subprocess_returns_the_result_or_raises_the_error_of_the_function():
    assert run_in_subprocess(divmod, 17, 5) == (3, 2)
    with pytest.raises(TableError, match="no header") as error:
        run_in_subprocess(refuse, "no header")
    assert (error.value.code, error.value.remedy) == ("FL-DATA-HEADER", "Write names above the columns.")


def test_subprocess_is_stopped_at_its_memory_or_time_limit():
    with pytest.raises(TableError, match="too much memory"):
        run_in_subprocess(bytearray, 8 << 30)
    with pytest.raises(TableError, match="it took longer than"):
        run_in_subprocess(time.sleep, 3600, seconds=0.5)


def test_temporary_files_are_deleted_whatever_the_process_did():
    assert not os.path.lexists(run_in_subprocess(tempfile.mkdtemp))


@pytest.mark.parametrize(
    ("folder", "meanwhile"), [("t" * 110, "pass"), ("t", "shutil.rmtree(multiprocessing.util.get_temp_dir())")]
)
def test_tables_are_read_if_the_temporary_folder_has_a_long_path_or_was_emptied(tmp_path, folder, meanwhile):
    (tmp_path / folder).mkdir()
    program = f"""
import multiprocessing.util, shutil
from fabric_fl.workspace.isolated import run_in_subprocess
print(run_in_subprocess(abs, -1))
{meanwhile}
print(run_in_subprocess(abs, -2))
"""

    environment = os.environ | {"TMPDIR": str(tmp_path / folder)}
    ended = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, check=True)

    assert ended.stdout.split() == [b"1", b"2"]


def busy(seconds):
    began = time.time()
    time.sleep(seconds)
    return began, time.time()


def test_no_more_than_two_tables_are_read_at_once():
    with ThreadPoolExecutor(4) as pool:
        spans = list(pool.map(lambda _: run_in_subprocess(busy, 0.3), range(4)))

    assert max(sum(start <= moment < end for start, end in spans) for moment, _ in spans) <= 2


def test_a_refused_memory_limit_is_no_error(monkeypatch):
    def as_on_macos(*_):
        raise ValueError("current limit exceeds maximum limit")

    monkeypatch.setattr(resource, "setrlimit", as_on_macos)
    limit_memory(3 << 30)
