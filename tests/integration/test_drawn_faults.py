"""Drawn faults of one site's disk in the middle of a task: an older or lost folder, a second copy, a damaged file.

The jobs, their files and the contract are real; the ledger is in memory. Undisturbed tasks show which kinds of file a
job keeps, and each kind is damaged. The kind of task, the step and the bit are drawn. The site's operator restarts a
job that fails, and puts a file back only if a message names it.
"""

import hashlib
import json
import os
import random
import re
import shutil
import threading
from collections import Counter, defaultdict
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

import numpy as np
import pytest
from agreeing import Agreeing
from network_in_memory import NAMES, network_in_memory
from shared_worker import shared_worker
from soaking import times

from fabric_fl._util.waivers import CHECKS, HOLDOUT_SHARE
from fabric_fl.audit import replay_task
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.privacy_budget import SpentFile
from fabric_fl.jobs.waiting import stored_waits
from fabric_fl.learning import describe_mlp

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]
each_seed = pytest.mark.parametrize("seed", range(times(1, 10)))

WHOLE_BATCH = {"batch_size": 1000, "learning_rate": 0.5}  # A repeated round then gives the same update.
TASKS = {
    "plain": {"training": WHOLE_BATCH},
    "masked": {"training": WHOLE_BATCH, "masking": True},
    "narrow": {"training": WHOLE_BATCH, "masking": True, "bits": 16},
    "noisy": {"privacy": {"epsilon": 8}, "purpose": "trial"},
    "scaffold": {"training": WHOLE_BATCH | {"algorithm": "scaffold"}},
    "own": {"training": WHOLE_BATCH, "own": ["*1*"]},
}
STEPS = ("journaled", "submitted", "aggregated", "attested")
NO_CHECKSUM = ("private/t/own/N.safetensors", "private/t/scaffold/N.safetensors")  # Training uses a wrong value.
ROUNDS, LIMIT_S = 3, 120
X = np.random.default_rng(0).normal(size=(450, 4)).astype(np.float32)
DATA = {name: (X[n::3], (X[n::3, 0] + n * X[n::3, 1] > 0).astype(int)) for n, name in enumerate(NAMES)}


class Crash(BaseException):
    """Ends a job without its handling of errors."""


def files_of(folder):
    """Return the content of each file, oldest first, without the signs of life and what a job is just writing."""
    found = []
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names if not re.search(r"alive-|\.(partial|tmp)$", name)):
            with suppress(FileNotFoundError):
                found.append((path.stat().st_mtime_ns, path.relative_to(folder), path.read_bytes()))
    return {path: content for _, path, content in sorted(found)}


def write_files(folder, files):
    for path, content in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(content)


def facts_of(blob):
    return json.loads(blob[8 : 8 + int.from_bytes(blob[:8], "little")])["__metadata__"]


def newest_by_kind(files):
    def kind(path):
        is_blob = re.fullmatch("[0-9a-f]{64}", path.name)
        return f"store/{facts_of(files[path])['kind']}" if is_blob else re.sub(r"[0-9a-f]{8,}|\d+", "N", str(path))

    # Only a long wait is stored, so another run of the same task may lack that file.
    return {kind(path): path for path, content in files.items() if content and not path.match(stored_waits.PATTERN)}


def flipped(content, rng):
    """Return a file with one wrong bit. JSON keeps its syntax if it has a digit, which is harder to notice."""
    digits = [found.start() for found in re.finditer(rb"[2-9]", content)] if content.startswith(b"{") else []
    at = rng.choice(digits or range(len(content))[-40:])
    return content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]


class Trial:
    """A task in which South's job crashes at a step of the second round, and starts again after a fault."""

    def __init__(self, folder, task, fault="", step="", kind="", rng=None):
        self.folder, self.site = folder, folder / "Org2MSP"
        self.task, self.fault, self.step, self.kind, self.rng = task, fault, step, kind, rng
        self.files_at, self.backup, self.originals = {}, {}, {}
        self.notices, self.updates = [], set()
        self.stop = threading.Event()

    def run(self):
        with network_in_memory(self.folder, []) as self.network, ThreadPoolExecutor(4) as self.pool:
            creator = self.network["North"]
            if self.task == "noisy":
                self.network.declare("trial", DATA, epsilon=100)
            fields = {"rounds": ROUNDS, "budget": 120, "seed": 1, "min_updates": 3, "patience_s": 3, "masking": False}
            creator.create_task("t", describe_mlp([4, 3, 1]), accept=True, **fields | TASKS[self.task])
            jobs = [self.pool.submit(self.train, self.network[name], name) for name in ("North", "East")]
            jobs.append(self.pool.submit(self.suffer))
            try:
                ended, running = wait(jobs, LIMIT_S, FIRST_EXCEPTION)
            finally:
                self.stop.set()
            models = [job.result() for job in ended]
            assert not running
            assert {model.digest for model in models} == {creator.ledger.model("t", ROUNDS).digest}
            assert sum(map(creator.balance, NAMES)) == 100_000
            self.note_updates()
            assert set(Counter(each[:2] for each in self.updates).values()) == {1}, "two updates for one round"
            reader = BlobReader(BlobStore(self.folder / "audit"), self.stores())
            assert replay_task(creator.ledger, reader, "t", self.folder / "audit").identical
            self.weights = creator.latest("t").tensors.flat()
        return self

    def stores(self):
        return {me.msp_id: BlobStore(self.folder / me.msp_id / "store") for me in self.network.values()}

    def train(self, me, name):
        accepted = (*CHECKS, HOLDOUT_SHARE)
        options = {"accept": accepted, "without_noise": self.task != "noisy", "model_only": True}
        return me.train("t", DATA[name], holdout=0.2, stop=self.stop, **options)

    def operate(self, site, on_step=None):
        """Run South's job from nothing but its files, and restart it as its operator would."""
        while True:
            stores = self.stores()
            try:
                with Agreeing(
                    "Org2MSP",
                    self.network["South"].ledger,
                    private=site / "private",
                    store=stores["Org2MSP"],
                    others=stores,
                    worker=shared_worker(),
                    spent=SpentFile(site / "spent.json", site / "private"),
                    on_step=on_step,
                    on_wait=self.heed,
                ) as me:
                    return self.train(me, "South")
            except FabricFLError as error:
                self.heed(f"{error} {error.remedy}")
                if self.stop.wait(0.2):
                    raise

    def heed(self, message):
        print(f"  {message}")
        self.notices.append(message)
        write_files(self.site, {path: content for path, content in self.originals.items() if str(path) in message})

    def at_step(self, step, _task, number):
        if step == "submitted" and not self.backup:
            self.backup = files_of(self.site)
        if step in STEPS and number >= 2 and step not in self.files_at:
            self.files_at[step] = files_of(self.site)
            if step == self.step:
                raise Crash

    def suffer(self):
        with suppress(Crash):
            model = self.operate(self.site, self.at_step)
            assert not self.fault, "the job never reached the step"
            return model
        self.note_updates()
        if self.fault == "second copy":
            write_files(self.folder / "copy", self.backup)
            second = self.pool.submit(self.operate, self.folder / "copy")
            assert self.operate(self.site).digest == second.result().digest
            return second.result()
        if self.fault == "older folder":
            for path in files_of(self.site).keys() - self.backup.keys():
                (self.site / path).unlink()
            write_files(self.site, self.backup)
        elif self.fault == "lost folder":
            shutil.rmtree(self.site / "private" / "t")
            self.originals = self.backup
        else:
            files = self.files_at[self.step]
            path = newest_by_kind(files)[self.kind]
            self.originals = {path: files[path]}
            write_files(self.site, {path: flipped(files[path], self.rng) if self.fault == "flipped bit" else b""})
        return self.operate(self.site)

    def note_updates(self):
        for store in self.folder.glob("Org*/store"):
            for path, content in files_of(store).items():
                if hashlib.sha256(content).hexdigest() == path.name and "participant" in (facts := facts_of(content)):
                    self.updates.add((facts["participant"], facts["round"], path.name))


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    return {task: Trial(tmp_path_factory.mktemp(task), task).run() for task in TASKS}


def check(trial, undisturbed):
    print(trial.fault, trial.kind, trial.task, trial.step, sep=", ")
    trial.run()
    has_lost_state = any("your private folder lacks" in notice for notice in trial.notices)
    if not (trial.task == "noisy" or has_lost_state or (trial.fault == "flipped bit" and trial.kind in NO_CHECKSUM)):
        np.testing.assert_array_equal(trial.weights, undisturbed[trial.task].weights)


@each_seed
@pytest.mark.parametrize("fault", ["flipped bit", "empty file"])
def test_a_task_survives_damage_to_every_kind_of_file(undisturbed, tmp_path, fault, seed):
    moments = defaultdict(list)
    for task, trial in undisturbed.items():
        for step, files in sorted(trial.files_at.items()):
            for kind in newest_by_kind(files):
                moments[kind].append((task, step))
    assert len(moments) >= 20

    for number, kind in enumerate(sorted(moments)):
        rng = random.Random(f"{fault} {kind} {seed}")
        task, step = rng.choice(moments[kind])
        check(Trial(tmp_path / str(number), task, fault, step, kind, rng), undisturbed)


@each_seed
@pytest.mark.parametrize("fault", ["older folder", "lost folder", "second copy"])
def test_a_task_survives_a_fault_of_the_whole_folder(undisturbed, tmp_path, fault, seed):
    rng = random.Random(f"{fault} {seed}")
    for task in rng.sample(list(TASKS), times(3, len(TASKS))):
        check(Trial(tmp_path / task, task, fault, rng.choice(STEPS)), undisturbed)


@pytest.mark.parametrize(
    "moment",
    [
        ("masked", "flipped bit", "submitted", "private/t/N/update.safetensors"),
        ("noisy", "empty file", "journaled", "private/t/N/update.safetensors"),
        ("own", "older folder", "aggregated", ""),
    ],
)
def test_a_task_survives_a_fault_that_shows_only_in_the_next_round(undisturbed, tmp_path, moment):
    check(Trial(tmp_path, *moment, random.Random(0)), undisturbed)
