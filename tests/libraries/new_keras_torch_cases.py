"""The projects of `fabric-fl new` run as their README says."""

import re
import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl.cli import main


def new_project(folder, library):
    """Write a project, and return its README."""
    assert CliRunner().invoke(main, ["new", str(folder), "--with", library]).exit_code == 0
    return (folder / "README.md").read_text()


def run(command, folder):
    _python, *arguments = shlex.split(command)
    done = subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize("library", ["keras", "pytorch"])
def test_the_simulation_learns_and_pays(tmp_path, library):
    printed = run(new_project(tmp_path, library).split("```")[1], tmp_path)

    assert all(name in printed for name in ("North", "South", "East"))
    assert float(printed.split()[-1]) > 0.8


def test_three_jobs_commit_one_masked_model(tmp_path):
    creating = re.search(r"`(python job\.py .*?)`", new_project(tmp_path, "pytorch"))[1]
    with ThreadPoolExecutor(3) as threads, fl.local_network(["North", "South", "East"]) as network:
        north, *others = network.values()
        jobs = [threads.submit(run, creating.replace(".network/org1", str(north.profile)), tmp_path)]
        while not north.ledger.tasks():
            with pytest.raises(TimeoutError):
                jobs[0].result(0.2)
        jobs += [threads.submit(run, f"python job.py {me.profile} {n}", tmp_path) for n, me in enumerate(others, 1)]

        assert {job.result() for job in jobs} == {f"model 3: {north.latest('digits').digest}\n"}
        assert north.ledger.task("digits").masking is not None
