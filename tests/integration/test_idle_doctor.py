"""`doctor` and `todo` on a devnet whose task stands still. Only a member that is not at work is reported."""

import threading
from contextlib import suppress

import numpy as np
from click.testing import CliRunner
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.cli.todo import todo
from fabric_fl.jobs.waiting import signs_of_life
from fabric_fl.learning import describe_mlp
from fabric_fl.network.doctor.finding import Weakness
from fabric_fl.network.doctor.idle import idle_tasks_in
from fabric_fl.reporting import idle_tasks

DATA = np.random.default_rng(0).normal(size=(60, 4)), np.arange(60) % 2


def test_a_member_is_reported_once_its_job_is_no_longer_at_work(monkeypatch):
    monkeypatch.setattr(signs_of_life, "INTERVAL_S", 2.0)
    is_training, stop = threading.Event(), threading.Event()

    def train_until_stopped(step, *_):
        if step == "trained":
            is_training.set()
            stop.wait(120)
            raise KeyboardInterrupt

    def job(profile):
        with suppress(KeyboardInterrupt), fl.connect(profile, on_step=train_until_stopped) as me:
            me.train("t", DATA, holdout=0.3, accept="plain-updates")

    with fl.local_network(["North", "South", "East"]) as network:
        north, east = network["North"], network["East"]
        north.create_task("t", describe_mlp([4, 3, 1]), rounds=1, trainers=[east.msp_id])
        thread = threading.Thread(target=job, args=(east.profile,))
        thread.start()
        try:
            assert is_training.wait(120)
            wait_for(lambda: list((east.profile / "blobs").glob("alive-*")))
            monkeypatch.setattr(idle_tasks, "IDLE_S", 0.0)
            assert idle_tasks_in([north.profile]) == []
        finally:
            stop.set()
            thread.join()

        (finding,) = idle_tasks_in([north.profile, east.profile])
        listed = CliRunner().invoke(todo, ["--profile", str(north.profile)]).output

    assert isinstance(finding, Weakness)
    assert finding.problem.endswith("It waits for East (Org3MSP) to train")
    assert finding.remedy.startswith("Check the job at East (Org3MSP)")
    assert "find out why t waits" in listed
