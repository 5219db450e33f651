"""Six separate jobs in two masked groups: one is killed for two models and returns, and another loses its key."""

import shutil
import subprocess
import sys
from types import SimpleNamespace

import numpy as np
import pytest
from click.testing import CliRunner
from processor import patience_s
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.cli import main

NAMES = [f"Site{number}" for number in range(1, 7)]
DATA = {name: list(range(100)) for name in NAMES}
ROUNDS = 7

# The program of one organisation. Three minutes of silence last `seconds`, and `fit` returns when the test allows it.
JOB = """
import sys, time
from pathlib import Path
import numpy as np
import fabric_fl as fl
from fabric_fl.jobs.waiting import signs_of_life
from fabric_fl.jobs.waiting import patience

profile, gates, seconds = sys.argv[1], Path(sys.argv[2]), float(sys.argv[3])
patience.SILENCE_S, patience._SILENCE_AGAIN_S, signs_of_life.INTERVAL_S = seconds, seconds / 3, seconds / 18

def fit(weights, job):
    (gates / f"{me.msp_id}-trains-{job.round}").touch()
    while not (gates / f"allow-{job.round}").exists():
        time.sleep(0.1)
    return weights + 0.1

def evaluate(weights, data):
    return {"loss": float(((weights - 1) ** 2).sum())}

with fl.connect(profile) as me:
    me.train("t", list(range(100)), holdout=list(range(50)), model=np.zeros(3), fit=fit, evaluate=evaluate)
"""


def command(me, *words):
    done = CliRunner().invoke(main, [*words, "--profile", str(me.profile)])
    assert done.exit_code == 0, done.output
    return " ".join(done.output.split())


class Jobs:
    """One process for each organisation, which trains each model when it is allowed to."""

    def __init__(self, network, folder, seconds):
        self.members = {me.msp_id: me for me in network.values()}
        self.processes, self._folder, self._seconds = {}, folder, seconds

    def start(self, msp_id):
        arguments = [str(self.members[msp_id].profile), str(self._folder), str(self._seconds)]
        with (self._folder / f"{msp_id}.log").open("a") as log:
            self.processes[msp_id] = subprocess.Popen([sys.executable, "-c", JOB, *arguments], stderr=log)

    def kill(self, msp_id):
        self.processes[msp_id].kill()
        self.processes[msp_id].wait()

    def await_training(self, model, members):
        wait_for(lambda: all((self._folder / f"{each}-trains-{model}").exists() for each in members), 600)

    def allow(self, model):
        (self._folder / f"allow-{model}").touch()

    def log(self, msp_id):
        return (self._folder / f"{msp_id}.log").read_text()


def run(network, folder, seconds):
    """Run the task to its end. Return its groups, the members that fail, the jobs, and two to-do lists."""
    creator, jobs = network[NAMES[0]], Jobs(network, folder, seconds)
    task = creator.create_task("t", fl.weights_of(np.zeros(3)), rounds=ROUNDS, masking={"groups": 2})
    killed, keyless = (group[-1] for group in task.groups)
    training = set(jobs.members)
    try:
        for msp_id in jobs.members:
            jobs.start(msp_id)
        for model in range(1, ROUNDS + 1):
            jobs.await_training(model, training)
            if model == 2:
                jobs.kill(killed)
                training.remove(killed)
            elif model == 4:
                jobs.start(killed)
                training.add(killed)
                jobs.await_training(model, training)
            elif model == 5:
                jobs.kill(keyless)
                shutil.rmtree(jobs.members[keyless].private)
                jobs.start(keyless)
                training.remove(keyless)
            if model >= 5:
                wait_for(lambda: keyless in creator.ledger.status("t").votes.get("close", {}).get(0, ()), 600, 0.3)
            if model == ROUNDS:
                todos = command(creator, "todo"), command(jobs.members[keyless], "todo")
            jobs.allow(model)
        codes = [process.wait(600) for process in jobs.processes.values()]
    finally:
        for msp_id in jobs.processes:
            jobs.kill(msp_id)
    return SimpleNamespace(
        network=network,
        creator=creator,
        groups=task.groups,
        killed=killed,
        keyless=keyless,
        jobs=jobs,
        todos=todos,
        codes=codes,
    )


@pytest.fixture(scope="module")
def story(tmp_path_factory):
    with fl.local_network(NAMES) as network:
        yield run(network, tmp_path_factory.mktemp("jobs"), patience_s(9))


def test_each_absence_costs_only_its_group_and_all_jobs_end(story):
    ledger, (first, second) = story.creator.ledger, story.groups
    both = tuple(sorted(first + second))

    assert story.codes == [0] * 6
    assert [model.included for model in ledger.models("t")[1:]] == [both, second, second, both, first, first, first]
    assert (ledger.head("t").status, ledger.head("t").round, ledger.head("t").unsettled) == ("finished", ROUNDS, ())


def test_only_the_absent_members_are_recorded_as_missing(story):
    killed, keyless = (story.killed,), (story.keyless,)

    assert [each.missed for each in story.creator.ledger.rounds("t")] == [(), killed, killed, (), *[keyless] * 3]


def test_the_member_and_the_creator_learn_of_the_lost_key_and_of_the_way_on(story):
    creators, own = story.todos

    assert "continue t in a new task" in creators
    assert story.keyless in creators
    assert "restore the masking key of t" in own
    assert all("fabric-fl task next t t-2 --profile" in todo for todo in story.todos)
    assert story.jobs.log(story.keyless).count("The task goes on without your group.") == 1
    assert "patience_s" not in story.jobs.log(story.keyless)


def require_audit(me, task, folder):
    command(me, "audit", task)
    command(me, "audit", "export", task, str(folder / "export.zip"))
    verified = CliRunner().invoke(main, ["audit", "verify", str(folder / "export.zip")])
    assert verified.exit_code == 0, verified.output


def test_the_audit_holds(story, tmp_path):
    require_audit(story.creator, "t", tmp_path)


def test_the_printed_command_continues_with_all_six_in_the_same_groups(story):
    command(story.creator, "task", "next", "t", "t-2")
    result = story.network.train("t-2", DATA, model=np.zeros(3), fit=lambda w, _: w + 0.1)

    assert story.creator.ledger.task("t-2").groups == story.groups
    assert (result.left_out, result.model) == ({}, pytest.approx([0.8] * 3, abs=1e-4))


def test_listed_groups_train_and_their_export_verifies(story, tmp_path):
    members = [[f"Org{number}MSP" for number in group] for group in ((6, 1, 2), (3, 4, 5))]
    story.creator.create_task("listed", fl.weights_of(np.zeros(2)), rounds=1, masking={"members": members})
    story.network.train("listed", DATA, model=np.zeros(2), fit=lambda w, _: w + 0.1)

    assert story.creator.ledger.round("listed", 1).groups == tuple(tuple(sorted(group)) for group in members)
    require_audit(story.creator, "listed", tmp_path)
