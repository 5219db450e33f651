"""The supervisor of jobs that were started from the web interface: desired jobs, restarts and cleanup."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time

import pytest

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.exit_status import read_exit_status, recording_exit_status
from fabric_fl.jobs.lock import job_lock
from fabric_fl.jobs.supervisor import (
    DONE,
    NEEDS_PERSON,
    RUNNING,
    WAITING,
    JobError,
    JobStore,
    JobSupervisor,
    _outliving,
)
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import TableStore

# takes part until it is told by a file how to end, as `participant run` does with lock and last word
PARTICIPANT = """
import pathlib, sys, time
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.lock import job_lock
from fabric_fl.jobs.exit_status import recording_exit_status
private, task = pathlib.Path(sys.argv[1]), sys.argv[2]
with job_lock(private, task), recording_exit_status(private, task):
    with (private / "starts").open("a") as file:
        print(*sys.argv[3:], file=file)
    while not (private / "end").exists():
        time.sleep(0.02)
    if code := (private / "end").read_text():
        raise FabricFLError("it went wrong", code=code, remedy="Mend it.")
"""


class House:
    """One organisation with a page, of which a test turns the clock."""

    def __init__(self, folder):
        self.private = folder / "private"
        self.private.mkdir(exist_ok=True)
        self.desk = Workspace(folder)
        self.parts, self.files = JobStore(folder, self.private), TableStore(self.desk)
        self.now = 0.0
        self.keeper = self.page()

    def page(self):
        command = (sys.executable, "-c", PARTICIPANT, str(self.private))
        return JobSupervisor(self.parts, self.files.delete, command, lambda: self.now)

    @property
    def starts(self):
        file = self.private / "starts"
        return file.read_text().splitlines() if file.exists() else []

    def await_(self, condition, keeper=None):
        """Look again and again until something is so; no machine is that slow."""
        deadline = time.monotonic() + 60
        while not condition():
            assert time.monotonic() < deadline
            time.sleep(0.02)

    def end(self, code=""):
        (self.private / "end").write_text(code)


@pytest.fixture
def house(tmp_path):
    made = House(tmp_path)
    yield made
    made.end()
    made.await_(lambda: (state := made.parts.state("t1")) is None or state.name != RUNNING)
    for process in _outliving:
        process.wait(60)


def is_running(house):
    state = house.parts.state("t1")
    return state is not None and state.name == RUNNING


def test_a_participation_runs_until_it_has_ended_and_then_its_table_is_deleted(house):
    with house.files.receive("my table.csv", "ann") as coming:
        coming.write(b"a,b\n")
    house.parts.begin("t1", ["--data", str(coming.file.path)], person="ann", file=coming.file.id)

    house.keeper.reconcile()
    house.await_(lambda: is_running(house))
    assert house.starts == [f"--data {coming.file.path}"]
    house.end()
    house.await_(lambda: house.parts.state("t1").name == DONE)
    house.keeper.reconcile()

    assert not coming.file.path.exists()


def test_a_table_stays_as_long_as_another_question_reads_it(house):
    with house.files.receive("my table.csv", "ann") as coming:
        coming.write(b"a,b\n")
    for task in ("t1", "t2"):
        house.parts.begin(task, [], file=coming.file.id)
    with job_lock(house.private, "t1"), recording_exit_status(house.private, "t1"):
        pass

    with job_lock(house.private, "t2"):
        house.keeper.reconcile()
        assert coming.file.path.exists()
        with recording_exit_status(house.private, "t2"):
            pass
    house.keeper.reconcile()

    assert not coming.file.path.exists()


def test_killed_job_is_restarted_with_increasing_delays(house):
    house.parts.begin("t1", [])
    waits = []
    for number in range(1, 4):
        house.keeper.reconcile()
        house.await_(lambda number=number: is_running(house) and len(house.starts) == number)
        os.kill(house.parts.state("t1").job.process, signal.SIGKILL)
        house.await_(lambda: house.parts.state("t1").name == WAITING)
        house.keeper._backoffs["t1"].process.wait()
        waits.append(house.keeper.reconcile())
        house.now += waits[-1]

    assert waits == [5, 10, 10]  # the third begins after 20 s, and the page looks every ten
    assert house.keeper.reconcile() == 10
    assert len(house.starts) == 3


def test_job_outlives_the_web_interface_and_is_not_started_again_by_the_next_one(house):
    house.parts.begin("t1", [])
    program = (
        "import sys, pathlib; from fabric_fl.workspace.folder import Workspace;"
        "from fabric_fl.workspace.table_store import TableStore;"
        "from fabric_fl.jobs.supervisor import JobStore, JobSupervisor;"
        "folder = pathlib.Path(sys.argv[1]); workspace = Workspace(folder);"
        "jobs = JobStore(folder, folder / 'private');"
        "JobSupervisor(jobs, TableStore(workspace).delete,"
        " (sys.executable, '-c', sys.argv[2], str(folder / 'private')))"
        ".reconcile()"
    )
    subprocess.run([sys.executable, "-c", program, str(house.desk.profile), PARTICIPANT], check=True)
    house.await_(lambda: is_running(house))

    house.page().reconcile()
    house.page().reconcile()

    assert len(house.starts) == 1
    assert len(house.parts.desired_job("t1").processes) == 1


def test_two_concurrent_supervisors_start_one_job(house):
    house.parts.begin("t1", [])
    pages = [house.page(), house.page()]
    for page in pages:
        page.reconcile()
    house.await_(lambda: any(page._backoffs["t1"].process.poll() is not None for page in pages))

    assert is_running(house)
    assert len(house.starts) == 1
    assert house.parts.state("t1").exit_status is None  # whoever came second says nothing
    house.parts.end("t1")  # whichever it was
    house.await_(lambda: house.parts.state("t1") is None)


def test_job_started_on_the_command_line_is_left_alone(house):
    with job_lock(house.private, "t1"):
        with pytest.raises(JobError, match="already"):
            house.parts.begin("t1", [])
        assert (house.parts.state("t1").name, house.parts.state("t1").desired) == (RUNNING, None)
        with pytest.raises(JobError, match="did not start"):
            house.parts.end("t1")
    assert house.parts.state("t1") is None


@pytest.mark.parametrize("code", ["FL-DATA-HOLDOUT", "FL-PRIVACY-SPENT", "FL-MASK-SHOWN", "FL-PLAN-CHANGED"])
def test_error_that_needs_a_person_is_not_retried(house, code):
    house.parts.begin("t1", [])
    house.end(code)
    house.keeper.reconcile()
    house.await_(lambda: house.parts.state("t1").name == NEEDS_PERSON)
    house.keeper._backoffs["t1"].process.wait()

    house.now += 10_000
    house.keeper.reconcile()

    assert len(house.starts) == 1
    assert house.parts.state("t1").exit_status.remedy == "Mend it."
    house.parts.begin("t1", [])  # a person has mended it
    house.keeper.reconcile()
    house.await_(lambda: len(house.starts) == 2)


def test_other_errors_are_tried_again(house):
    house.parts.begin("t1", [])
    house.end("FL-GATEWAY")
    house.keeper.reconcile()
    house.await_(lambda: house.parts.state("t1").exit_status is not None)
    house.keeper._backoffs["t1"].process.wait()
    assert house.parts.state("t1").name == WAITING

    house.keeper.reconcile()
    house.now += 5
    house.keeper.reconcile()

    house.await_(lambda: len(house.starts) == 2)


def test_job_that_was_ended_is_not_restarted(house):
    house.parts.begin("t1", [])
    house.keeper.reconcile()
    house.await_(lambda: is_running(house))

    house.parts.end("t1")
    house.await_(lambda: house.parts.state("t1") is None)
    house.now += 10_000
    house.keeper.reconcile()

    assert len(house.starts) == 1


@pytest.mark.parametrize("task", ["../t1", "", "T1", "t1/x", "t1.json"])
def test_supervisor_rejects_a_task_id_that_is_a_path(house, task):
    with pytest.raises(JobError):
        house.parts.begin(task, [])


def test_desired_job_and_exit_status_files_are_owner_only(house):
    house.parts.begin("t1", ["--data", "x"])
    with pytest.raises(FabricFLError), job_lock(house.private, "t1"), recording_exit_status(house.private, "t1"):
        raise FabricFLError("no", code="FL-DATA-X")

    files = [house.desk.jobs / "t1.json", house.private / "t1" / "said.json"]
    assert {file.stat().st_mode & 0o777 for file in files} == {0o600}
    assert json.loads(files[0].read_text())["words"] == ["--data", "x"]
    assert read_exit_status(house.private, "t1").code == "FL-DATA-X"
