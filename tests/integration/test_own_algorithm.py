"""docs/train/own-algorithm.md runs as it is printed, and its tasks work with workers, restarts and earlier audits."""

import runpy
import signal
import subprocess
import sys

import numpy as np
import pytest
from earlier_release import is_in_history, unpack
from fabric_programs import needs_fabric
from pages import Page, Shell, activated
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.audit import verify

PAGE = Page.read("own-algorithm.md")
JOB = """
import sys, time
from common import DATA, build, evaluate, fit
from rules import agreement
import fabric_fl as fl

profile, name = sys.argv[1:]
with fl.connect(profile) as me:
    model = build()
    options = {"holdout": DATA[name], "evaluate": evaluate, "rule": agreement, "accept": "plain-updates"}
    for job in me.rounds("t", model, DATA[name], **options):
        model["w"][:] = fit(model, job)["w"]
        time.sleep(0.2)
"""


@pytest.fixture
def folder(tmp_path):
    PAGE.save_files(tmp_path)
    return tmp_path


def test_the_guide_runs_and_audits_without_the_rule_say_what_they_have_not_checked(folder):
    plain = """
    me.create_task("plain", fl.weights_of(build), rounds=1)
    network.train("plain", DATA, model=build, fit=fit)
    me.export_audit("plain", "plain.tar")
    result.save("agreed.safetensors")
"""
    end = '    me.export_audit("agreed", "agreed.tar")\n'
    with Shell(folder) as shell:
        shell.follow(PAGE.steps)
        without = shell.run("fabric-fl audit verify agreed.tar || echo status $?")
        assert "status 3" in without.out
        assert "each model follows from the recorded factors, but these were not checked" in without.out

        PAGE.replacing({end: plain}).save_files(folder)
        shell.run("python with_rule.py")
        assert "whose factors were not checked" in shell.run("fabric-fl models verify agreed.safetensors").out
        if is_in_history("d5d37d83"):
            earlier = f"PYTHONPATH={unpack('d5d37d83', folder / 'earlier')} python -m fabric_fl.cli"
            said = str(shell.run(f"{earlier} audit verify plain.tar || true"))
            assert "FL-AUDIT-NEWER-RULES" in said
            assert "DOES NOT HOLD" not in said


def test_a_fit_in_a_worker_process_reads_the_same_updates(folder):
    with Shell(folder) as shell:
        alone = shell.run("python neighbours.py")
        PAGE.replacing({"local_network(list(DATA))": "local_network(list(DATA), processes=2)"}).save_files(folder)
        with_workers = shell.run("python neighbours.py")

    assert with_workers.out == alone.out
    assert "NOT-COPIED" not in with_workers.errors


@pytest.mark.parametrize("engine", ["devnet", pytest.param("fabric", marks=needs_fabric)])
def test_separate_jobs_attest_every_round_of_a_rule_with_memory_also_across_a_restart(folder, engine):
    rule = runpy.run_path(str(folder / "rules.py"))["agreement"]
    jobs = {}
    with fl.local_network(["North", "South", "East"], engine=engine) as network:
        me = network["North"]
        me.create_task("t", fl.weights_of({"w": np.zeros(5, np.float32)}), rounds=6, aggregation=rule, q=3)

        def start(name):
            command = [sys.executable, "-c", JOB, network[name].profile, name]
            jobs[name] = subprocess.Popen(command, cwd=folder, env=activated())

        try:
            for name in network:
                start(name)
            wait_for(lambda: me.ledger.head("t").j >= 2, 200)
            jobs["South"].send_signal(signal.SIGKILL)
            jobs["South"].wait()
            start("South")
            assert [job.wait(200) for job in jobs.values()] == [0, 0, 0]
        finally:
            for job in jobs.values():
                job.kill()
                job.wait()
        models = me.ledger.models("t")[1:]
        me.export_audit("t", folder / "t.tar")

    assert [(len(model.attested_by), len(model.rule_output.memory)) for model in models] == [(3, 3)] * 6
    assert verify(folder / "t.tar", rule=rule).verdict.holds
