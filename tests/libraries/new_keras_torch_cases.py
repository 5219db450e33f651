"""The projects of `fabric-fl new` run as their README says."""

import os
import re
import shlex
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest
from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl.cli import main


def new_project(folder, library):
    """Write a project, and return the blocks of its README."""
    assert CliRunner().invoke(main, ["new", str(folder), "--with", library]).exit_code == 0
    return re.findall(r"^```\w+\n(.*?)^```", (folder / "README.md").read_text(), re.MULTILINE | re.DOTALL)


def words_of(command):
    program, *arguments = shlex.split(command.removesuffix("&"))
    return [sys.executable, *([] if program == "python" else ["-m", "fabric_fl.cli"]), *arguments]


def run(command, folder):
    done = subprocess.run(words_of(command), cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize("library", [pytest.param("keras", marks=pytest.mark.release), "pytorch"])
def test_the_simulation_learns_and_pays(tmp_path, library):
    printed = run(new_project(tmp_path, library)[0], tmp_path)

    assert all(name in printed for name in ("North", "South", "East"))
    assert float(printed.split()[-1]) > 0.8


@pytest.mark.soak  # Keras has the same job as PyTorch, and takes a minute.
@pytest.mark.parametrize(
    "library",
    ["flower", pytest.param("pytorch", marks=pytest.mark.release), *(["keras"] if os.environ.get("SOAK") else [])],
)
def test_a_service_and_two_jobs_of_which_the_creator_starts_last_end_with_a_verified_model(tmp_path, library):
    _, registering, jobs, assignments, service = new_project(tmp_path, library)
    north, _, east, _, *afterwards = jobs.splitlines()
    (tmp_path / "assignments.yaml").write_text(assignments)
    names = re.findall(r"register (\w+) --profile .network/org\d", registering)

    with fl.local_network(names, directory=tmp_path / ".network") as network, ExitStack() as processes:

        def start(name, command):
            with (tmp_path / f"{name}.log").open("w") as log:
                options = {"cwd": tmp_path, "stdout": log, "stderr": log}
                process = processes.enter_context(subprocess.Popen(words_of(command), **options))
            processes.callback(process.terminate)
            return process

        def await_line(name, process, line):
            while line not in (text := (tmp_path / f"{name}.log").read_text()):
                assert process.poll() is None, text
                assert "has failed" not in text, text
                time.sleep(0.2)

        serving, waiting = start("south", f"{service} --monitor off"), start("east", east)
        await_line("east", waiting, "Waiting until it is created")
        assert [start("north", north).wait(), waiting.wait()] == [0, 0], (tmp_path / "north.log").read_text()
        await_line("south", serving, "The job for digits has ended.")
        verdict = [run(command, tmp_path) for command in afterwards][-1]
        model = network["North"].latest("digits")

    logs = [(tmp_path / f"{name}.log").read_text() for name in ("north", "south", "east")]
    assert model.task.masking is not None
    assert model.number == model.task.rounds
    assert all(model.digest in log and "accuracy" in log for log in logs)
    assert model.digest[:12] in verdict
