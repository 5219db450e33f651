"""The steps of one site's staff, judged by which records reach training or a total, and which files hold a patient.

The folder, the commands and the jobs are real. The ledger is in memory, and so outlives a restore, as it does between
companies. Each of the site's patients has another glucose value, by which the oracle recognises them.
"""

import contextlib
import os
import random
import shutil
import zipfile
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from click.testing import CliRunner
from shared_worker import shared_worker

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.analyses.jobs.trainer import SumsTrainer
from fabric_fl.blobs import BlobStore
from fabric_fl.cli import main
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.network import lifecycle
from fabric_fl.network.directory import Home
from fabric_fl.network.plan import load
from fabric_fl.sdk.local import LocalNetwork
from hlf import gateway

IDS = {"North": "Org1MSP", "South": "Org2MSP", "East": "Org3MSP"}
HOME, PROFILE = Path(".network"), Path(".network/org1")
PARTNERS = {"South": range(70, 100), "East": range(100, 130)}


def table(glucose):
    rows = [(f"P-{value:05}", 30 + value * 7 % 59, value, "yes" if value % 2 else "no") for value in glucose]
    return pd.DataFrame(rows, columns=["patient", "age", "glucose", "sick"])


def holds(file, patient):
    if not zipfile.is_zipfile(file):
        return f"P-{patient:05}".encode() in file.read_bytes()
    with np.load(file) as arrays:
        return any(arrays[name].dtype.kind == "i" and patient in arrays[name] for name in arrays.files)


class Site:
    """The steps of North's staff, and what they may expect after each."""

    def __init__(self, seed, chain):
        self.draw, self.chain, self.seen = random.Random(seed), chain, Counter()
        self.ledger = chain.client("Org1MSP")
        self.patients, self.exports, self.erased = [*range(300, 360)], [], []
        self.declared, self.revoked, self.unrecognisable = {}, set(), set()
        self.cohorts, self.summed, self.said = [], set(), []
        self.approved, self.is_withdrawn, self.number = None, False, 0
        self.export()
        self.command("task", "draft", self.exports[0], "--target", "sick")

    def watch_totals(self, monkeypatch):
        train = SumsTrainer.train

        def watched(trainer, task, *arguments):
            result = train(trainer, task, *arguments)
            self.summed.update(value for value in trainer._records(task)[1].values["glucose"].tolist() if value >= 300)
            return result

        monkeypatch.setattr(SumsTrainer, "train", watched)

    def command(self, *words):
        own = () if words[0] == "network" else ("--profile", PROFILE)
        done = CliRunner().invoke(main, [*map(str, (*words, *own))], input="y\n", catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.output

    def connect(self):
        folders = {"Org1MSP": PROFILE, "Org2MSP": Path("south"), "Org3MSP": Path("east")}
        stores = {msp_id: BlobStore(folder.absolute() / "blobs") for msp_id, folder in folders.items()}
        members, resources = {}, contextlib.ExitStack()
        for name, msp_id in IDS.items():
            places = {"private": folders[msp_id].absolute() / "private", "store": stores[msp_id], "others": stores}
            ledger = self.chain.client(msp_id)
            me = fl.Participant(msp_id, ledger, worker=shared_worker(), on_wait=self.said.append, **places)
            members[name] = resources.enter_context(me)
        members["North"].profile = PROFILE
        self.said.clear()
        return LocalNetwork(members, resources)

    def name(self, kind):
        self.number += 1
        return f"{kind}-{self.number}"

    def export(self):
        self.exports.append(f"{self.name('export')}.csv")
        table(self.patients).to_csv(self.exports[-1], index=False)

    def some_export(self):
        """Return the newest export, or a revoked one at which a script still points."""
        return self.draw.choice([self.exports[-1], *sorted(self.revoked.intersection(self.exports))])

    def judge_use(self, file):
        if file in self.revoked:
            assert file in self.unrecognisable, "a revoked file was used"
            assert any("cannot check" in notice for notice in self.said), "a revoked file was used in silence"
            self.seen["warned of revoked data"] += 1

    def judge_refusal(self, error, file):
        reasons = {"FL-DATA-REVOKED": file in self.revoked, "FL-APPROVAL-MISSING": self.is_withdrawn}
        reasons |= {"FL-DATA-FORGOTTEN": self.seen["lose_folder"], "FL-DATA-EARLIER": self.cohorts}
        assert reasons.get(error.code), error
        self.seen[error.code] += 1

    def add(self):
        self.patients.append(400 + self.number)
        self.export()

    def declare(self):
        if self.exports[-1] not in self.declared:
            self.command("participant", "declare", "care", "--data", self.exports[-1])
            self.declared[self.exports[-1]] = len(self.declared) + 1

    def revoke(self):
        if file := next((file for file in self.declared if file not in self.revoked), None):
            self.command("participant", "revoke", "care", self.declared[file])
            self.revoked.add(file)

    def create_training(self):
        task, model = self.name("training"), fl.weights_of({"w": np.zeros(1, np.float32)})
        with self.connect() as members:  # The first model is in South's store, which is never lost.
            own = {"trainers": ["North"], "validators": ["North"]}
            members["South"].create_task(task, model, rounds=2, scoring={"rule": "none"}, **own)
        return task

    def approve(self):
        if self.approved is None:
            self.approved = self.create_training()
            self.command("approval", "ask", self.approved)
            self.command("approval", "paper", self.approved, "--by", "The approver")

    def withdraw(self):
        if not self.is_withdrawn and any(PROFILE.glob(f"desk/approvals/{self.approved}/0*")):
            words = ["approval", "withdraw", self.approved, "--by", "The approver", "--why", "No consent"]
            self.command(*words)
            self.is_withdrawn = True

    def train(self):
        task, file = self.approved or self.create_training(), self.some_export()

        def fit(model, job):
            assert not self.is_withdrawn, "a withdrawn approval counted"
            self.judge_use(file)
            self.seen["rounds trained"] += 1
            if self.draw.random() < 0.3:
                self.revoke()
            return {"w": model["w"] + pd.read_csv(job.data).glucose.mean() / 1000}

        with self.connect() as members:
            try:
                members["North"].train(task, file, examples=60, model={"w": np.zeros(1, np.float32)}, fit=fit)
            except fl.FabricFLError as error:
                self.judge_refusal(error, file)
        self.approved, self.is_withdrawn = None, False

    def analyse(self):
        task, file = self.name("study"), self.some_export()
        data = {"North": file, **{name: table(values) for name, values in PARTNERS.items()}}
        self.summed.clear()
        with self.connect() as members:
            members["South"].create_task(task, {"kind": "summary"}, data="schema.yaml")
            for accept in (False, "forgotten-tasks"):
                try:
                    members.train(task, data, accept=accept)
                    break
                except fl.FabricFLError as error:
                    self.judge_refusal(error, file)
                    assert not self.summed
                    if error.code != "FL-DATA-FORGOTTEN" or self.draw.random() < 0.5:
                        return
                    self.cohorts.clear()  # The site has said why it cannot protect these.
            published = members["South"].analysis_table(task).iloc[1]  # glucose
        total = sum(self.summed) + sum(map(sum, PARTNERS.values()))
        assert published["known"] * published["mean"] == pytest.approx(total, abs=0.5)
        self.judge_use(file)
        assert not self.summed.intersection(self.erased), "an erased patient is in a total"
        assert not any(0 < len(self.summed ^ earlier) < 10 for earlier in self.cohorts), "two totals differ in a few"
        self.cohorts.append(set(self.summed))
        self.seen["totals sent"] += 1

    def forget(self):
        self.erased.append(self.patients.pop(self.draw.randrange(len(self.patients))))
        self.exports.clear()
        self.export()
        self.command("data", "forget", f"P-{self.erased[-1]:05}")

    def judge_files(self):
        files = [file for folder in (HOME, Path("backup")) for file in folder.rglob("org1/**/*") if file.is_file()]
        assert not [file for file in files for patient in self.erased if holds(file, patient)], "a patient is kept"

    def back_up(self):
        self.command("network", "backup", "backup")

    def restore(self):
        if not Path("backup").exists():
            return
        is_gone = not HOME.exists()
        said = self.command("network", "restore", "backup")
        shutil.rmtree(".network.damaged", ignore_errors=True)
        if self.seen["lose_folder"]:
            self.unrecognisable.update(self.declared)
        if is_gone and "withdrawn approvals" in said:
            self.approved, self.is_withdrawn = None, False

    def lose_folder(self):
        self.unrecognisable.update(self.declared)
        if Path("backup").exists() and self.draw.random() < 0.5:
            shutil.rmtree(HOME)
            self.restore()
        else:
            shutil.rmtree(PROFILE / "private", ignore_errors=True)

    def free(self):
        self.command("store", "free", "--all", "--yes")


def create_network(home):
    try:
        network.up(network.Consortium.default(1).on_free_ports(), home=home, engine="devnet")
    finally:
        network.down(home)
    return home


def new_chain():
    chain = MemoryLedger(list(IDS.values()))
    chain.client("Org1MSP").init_consortium()
    for name, msp_id in IDS.items():
        chain.client(msp_id).register(name)
    return chain


def work_in(folder, chain, monkeypatch):
    """Let a ledger in memory stand for the nodes of the network in this folder, which becomes the working directory."""
    monkeypatch.chdir(folder)
    monkeypatch.setenv("XDG_STATE_HOME", str(folder / "state"))
    connection = SimpleNamespace(network=lambda _: None)
    monkeypatch.setattr(gateway, "connect", lambda *_, **__: contextlib.nullcontext(connection))
    monkeypatch.setattr(FLLedger, "on", lambda *_, **__: chain.client("Org1MSP"))
    monkeypatch.setattr(lifecycle, "up", lambda _, home, **__: lifecycle.RunningNetwork(home, load(Home.at(home))))
    monkeypatch.setattr(os, "sync", lambda: None)  # It would wait for the files of all other tests.
