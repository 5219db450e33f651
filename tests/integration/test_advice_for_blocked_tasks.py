"""If a member is gone for good, the commands that `todo` prints end the task, with a result or with the budget back."""

import json
import re
import shlex
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import numpy as np
import pytest
from click.testing import CliRunner
from simulator import question
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.learning import describe_mlp

BUDGET = 600


class Members(ExitStack):
    """Organisations on devnet, whose jobs run in threads until the block ends."""

    def __init__(self, count, folder, is_analysis):
        super().__init__()
        self.network = self.enter_context(fl.local_network([f"Site {n}" for n in range(count)], tokens=BUDGET))
        self.all, self._folder, self._is_analysis = list(self.network.values()), folder, is_analysis
        self._pool, self._stop = self.enter_context(ThreadPoolExecutor(3 * count)), threading.Event()
        self.callback(self._stop.set)

    def start(self, me, task, **options):
        number = self.all.index(me)
        x = np.random.default_rng(number).normal(size=(60, 2)).astype("float32")
        data = question.write_table(self._folder / f"{number}.csv", number) if self._is_analysis else (x, x[:, 0])
        return self._pool.submit(me.train, task, data, **{"stop": self._stop, "progress": False} | options)

    def type(self, me, line):
        done = CliRunner().invoke(main, [*shlex.split(line)[1:], "--profile", str(me.profile)], input="y\n")
        assert done.exit_code == 0, done.output
        return done.stdout

    def steps_of(self, me):
        steps = json.loads(self.type(me, "fabric-fl todo --json"))
        return [step for step in (steps["steps"] if isinstance(steps, dict) else steps) if step["must"]]


@pytest.mark.parametrize(
    ("count", "is_analysis", "leaving"),
    [
        (3, False, 0),
        (3, True, 2),
        (5, False, 4),
        pytest.param(5, True, 4, marks=pytest.mark.release),
        pytest.param(3, False, 2, marks=pytest.mark.release),
        pytest.param(5, False, 0, marks=pytest.mark.release),
    ],
)
def test_the_advice_after_a_withdrawal_can_be_followed_word_for_word(tmp_path, count, is_analysis, leaving):
    with Members(count, tmp_path, is_analysis) as members:
        creator, gone = members.all[0], members.all[leaving]
        staying, ledger = [me for me in members.all if me is not gone], members.all[1].ledger
        if is_analysis:
            (tmp_path / "schema.yaml").write_text(json.dumps(question.SCHEMA))
            creator.create_task("t", question.MODEL, data=str(tmp_path / "schema.yaml"))
        else:
            creator.create_task("t", describe_mlp([2, 1], "mean_squared_error"), rounds=4, budget=BUDGET, masking=True)
        leaves = threading.Event()
        gone._member.on_step = lambda step, task, _round: leaves.set() if (step, task) == ("attested", "t") else None
        jobs = [members.start(me, "t") for me in staying]
        members.start(gone, "t", stop=leaves).result(200)
        wait_for(lambda: ledger.head("t").j, 100)
        gone.ledger.withdraw()

        typed, then = [], []
        for me in staying:
            for step in members.steps_of(me):
                assert gone.msp_id not in step["who"]
                if me.msp_id in step["who"] and step["command"].startswith("fabric-fl task"):
                    assert "--accept" not in step["command"] + step["why"]
                    then += re.findall("`(fabric-fl task next .*?)`", step["why"])
                    typed.append(step["command"])
                    members.type(me, step["command"])
        for job in jobs:
            job.result(200)

        assert ledger.head("t").status == "cancelled"
        assert typed
        assert bool(then) == (gone is creator and not is_analysis)
        if not is_analysis and gone is not creator:
            assert "--restart" in typed[0]
            assert {job.result(200).number for job in [members.start(me, "t-2") for me in staying]} == {4}
        elif is_analysis:
            assert members.type(creator, "fabric-fl results t").startswith("t was cancelled")
        assert sum(ledger.balance(me.msp_id) for me in members.all) == BUDGET
