"""Companies that found a channel together, as docs/operate/companies.md says, and train on it."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from fabric_protos.common.common_pb2 import Block
from operators_page import blocks
from task_processes import finish
from waiting import wait_for

from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program
from hlf import policydsl
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.policies import SignaturePolicy

HERE = Path(__file__).parent
FOUNDERS = ("org1", "org2", "org3")
NEWCOMER = "org4"
OWN = "--profile .network/$ORG"
MASKED = {"masking": {"groups": 1}, "scoring": {"rule": "none", "cap_percent": 200}, "first_model": 1}
"""Changes for `Companies.create`. From the plain tasks' weights, those with other trainers would reveal an update."""


class Place(Protocol):
    """Where a company's programs run: a machine, or a folder of this one."""

    @property
    def folder(self) -> Path: ...

    def run(self, *arguments: str, check: bool = True, **environment: str) -> subprocess.CompletedProcess[str]: ...

    def start(self, *arguments: str, **environment: str) -> subprocess.Popen[str]: ...


@dataclass(frozen=True)
class Folder:
    """A company's folder, beside others on this machine."""

    folder: Path

    def run(self, *arguments: str, check: bool = True, **environment: str) -> subprocess.CompletedProcess[str]:
        """Run a program to its end."""
        with self.start(*arguments, **environment) as process:
            try:
                printed, errors = process.communicate(timeout=170)
            except subprocess.TimeoutExpired as late:
                raise AssertionError(f"{arguments} did not end: {(late.stderr or b'').decode()}") from None
            finally:
                process.kill()
        assert not (check and process.returncode), f"{arguments}: {errors}"
        return subprocess.CompletedProcess(arguments, process.returncode, printed, errors)

    def start(self, *arguments: str, **environment: str) -> subprocess.Popen[str]:
        """Start a program; the caller ends it."""
        return subprocess.Popen(
            arguments,
            cwd=self.folder,
            env={**os.environ, **environment},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )


@dataclass
class Company:
    """An organisation and its machine."""

    name: str
    machine: Place
    jobs: list[subprocess.Popen[str]] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict)

    def shell(self, script: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.machine.run("bash", "-euc", script, check=check, **self.environment)

    def begin(self, script: str) -> subprocess.Popen[str]:
        """Start a script that the caller waits for, and that `end_jobs` ends otherwise."""
        self.jobs.append(self.machine.start("bash", "-euc", script, **self.environment))
        return self.jobs[-1]

    def doctor(self) -> list[str]:
        """Return the problems and warnings that `doctor` reports."""
        said = self.shell("fabric-fl doctor", check=False)
        assert "ok  " in said.stdout, said.stderr
        return [line for line in said.stdout.splitlines() if line.startswith(("problem", "warning"))]

    @property
    def environment(self) -> dict[str, str]:
        programs = {str(path.parent) for name in FABRIC_PROGRAMS if (path := find_program(name, os.environ))}
        path = os.pathsep.join([str(Path(sys.executable).parent), *sorted(programs), os.environ["PATH"]])
        return {"ENGINE": "fabric", "ORG": self.name, "PATH": path, "FABRIC_LOGGING_SPEC": "error", **self.variables}

    def agree(self, consortium: str) -> None:
        (self.machine.folder / "network").mkdir(exist_ok=True)
        (self.machine.folder / "network" / "consortium.yaml").write_text(consortium)

    def send(self, other: Company, file: str) -> None:
        """What mail does between companies."""
        (other.machine.folder / file).write_bytes((self.machine.folder / file).read_bytes())

    def status(self) -> dict[str, Any]:
        return json.loads(self.shell("fabric-fl network status --format json || true").stdout)

    @property
    def problem(self) -> str:
        (own,) = self.status()["organisations"]
        return own["problem"]

    def query(self, *words: str) -> Any:
        """Return the answer of a query of the contract."""
        call = shlex.quote(json.dumps({"Args": words}))
        query = f". .network/$ORG/env; export FABRIC_LOGGING_SPEC=error; peer chaincode query -C fl -n fl -c {call}"
        return json.loads(self.shell(query).stdout)

    def members(self) -> list[str]:
        """Return who decides with the others, as this company's peer has it."""
        return list(self.query("consortium:Read")["organisations"])

    def channel(self) -> ChannelConfig:
        """Return the channel's configuration, as this company's peer has it."""
        self.shell(". .network/$ORG/env; peer channel fetch config config.block -c fl")
        return ChannelConfig.from_block(Block.FromString((self.machine.folder / "config.block").read_bytes()))

    def lists(self) -> dict[str, tuple[int, list[str]]]:
        """Return those of the channel's busiest policies that are lists: the signatures needed, and the signers."""
        channel = self.channel()
        policies = {name: channel.policy(name) for name in ("Endorsement", "Readers", "Writers")}
        return {
            name: (policy.envelope.rule.n_out_of.n, re.findall(r"'(.*?)'", policydsl.to_string(policy.envelope)))
            for name, policy in policies.items()
            if isinstance(policy, SignaturePolicy)
        }

    @contextmanager
    def serving(self) -> Iterator[None]:
        """Let the others read this company's blobs, as its web server does."""
        script = f"exec python -m http.server 8080 --directory .network/{self.name}/blobs 2> web.log"
        server = self.machine.start("sh", "-c", script, **self.environment)  # nobody reads a pipe meanwhile
        try:
            yield
        finally:
            server.kill()
            server.communicate()

    def takes_part(self, task: str, seconds: int = 0) -> subprocess.Popen[str]:
        """Start this company's training job, which trains for some seconds in each round."""
        index = str(int(self.name[-1]) - 1)
        program = str(HERE / "organisation_process.py")
        command = (sys.executable, program, f".network/{self.name}", index, task)
        self.jobs.append(self.machine.start(*command, TRAINS_S=str(seconds), **self.variables))
        return self.jobs[-1]

    def end_jobs(self) -> None:
        """End what a test has left running, and close the pipes of jobs that have ended by themselves, too."""
        for job in self.jobs:
            with job:
                if job.poll() is None:
                    job.kill()
                    job.communicate()

    def asks(self, msp: str) -> subprocess.CompletedProcess[str]:
        """Have an identity of this company's ask for the chain's height."""
        script = f'. .network/$ORG/env; export CORE_PEER_MSPCONFIGPATH="$PWD/{msp}"; peer channel getinfo -c fl'
        return self.shell(script, check=False)


def finish_all(*processes: subprocess.Popen[str]) -> None:
    """Wait for scripts that must succeed."""
    for process in processes:
        printed, errors = process.communicate(timeout=240)
        assert process.returncode == 0, f"{process.args}\n{printed}\n{errors}"


def lists_of(needed: int, operators: Sequence[int], guests: Sequence[int] = ()) -> dict[str, tuple[int, list[str]]]:
    """Return what `Company.lists` gives for the members with these numbers, of which `needed` must endorse."""
    return {"Endorsement": (needed, [f"Org{number}MSP.peer" for number in operators])}


class Companies(dict[str, Company]):
    """By name."""

    here: Callable[[str], str] = staticmethod(lambda script: script)
    """Makes the addresses of the page those of this machine."""

    def carry_out(self, heading: str, everybody: Sequence[str] = FOUNDERS, **instead: str) -> None:
        """Run the commands under a heading of the page, all who run a block at the same time.

        Whoever is asked says yes. Who joins waits for the others, who go on as soon as the file for them is there.
        `instead` names companies that act in place of those of the page.
        """
        waiting: list[tuple[str, subprocess.Popen[str]]] = []
        for block in blocks(heading, tuple(everybody), instead):
            script = "exec < <(yes)\n" + self.here(block.script)
            running = [(script, self[who].begin(script)) for who in block.who]
            if "fabric-fl join" in script:
                (who,), waiting = block.who, waiting + running
                made = [self[who].machine.folder / file for file, _ in block.sent]
                wait_for(lambda made=made, process=running[0][1]: process.poll() or all(map(Path.exists, made)), 170)
            elif (
                "agree request" in script and "--no-wait" not in script and not block.sent
            ):  # It waits for other votes.
                (who,), waiting = block.who, waiting + running
                wait_for(lambda who=who: any(not each["carried"] for each in self[who].query("consortium:Motions")), 60)
            else:
                self._finish(heading, running)
            for who in block.who:
                for file, receivers in block.sent:
                    for receiver in receivers:
                        if receiver != who:
                            self[who].send(self[receiver], file.replace("$ORG", who))
        self._finish(heading, waiting)

    @staticmethod
    def _finish(heading: str, running: Sequence[tuple[str, subprocess.Popen[str]]]) -> None:
        for script, process in running:
            printed, errors = process.communicate(timeout=240)
            assert process.returncode == 0, f"{heading}: {script}\n{printed}\n{errors}"

    def verdict(self, company: str, file: str, roots: Sequence[str]) -> dict[str, Any]:
        """Return what `models verify` says of a company's file, given the root certificates of these companies."""
        folders = [self[name].machine.folder / ".network" / name / "msp" / "cacerts" for name in roots]
        pems = [root.read_text() for folder in folders for root in folder.iterdir()]
        (self[company].machine.folder / "given.pem").write_text("".join(pems))
        verify = f"fabric-fl models verify {file} --roots given.pem --format json"
        return json.loads(self[company].shell(verify, check=False).stdout)

    def train(self, task: str, members: Sequence[str], **changes: Any) -> set[str]:
        """Have members train a task to its end; return the digests that their jobs give."""
        self.create(task, members, **changes)
        return finish([self[name].takes_part(task) for name in members], 170)

    def create(self, task: str, members: Sequence[str], **changes: Any) -> None:
        """Create a task of these members in the first one's name."""
        msp_ids = [f"Org{name[-1]}MSP" for name in members]
        specified = {
            "trainers": msp_ids,
            "validators": msp_ids[:3],
            "k": len(members),
            "min_updates": len(FOUNDERS),
            **changes,
        }
        program = f"{HERE / 'coordinator_process.py'} .network/{members[0]} {task}"
        self[members[0]].shell(f"python {program} {shlex.quote(json.dumps(specified))}")
        for name in members:  # Their peers have the block a little later.
            shown = f"fabric-fl task show {task} --profile .network/$ORG"
            wait_for(lambda name=name, shown=shown: self[name].shell(shown, check=False).returncode == 0, 60)
