"""Run one schedule: create its task, start the jobs, and cause and heal its faults until all jobs have returned."""

from __future__ import annotations

import json
import os
import sys
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

import fabric_fl as fl
from chaos import job, oracle
from chaos.companies import Companies
from chaos.faults import caused
from chaos.processes import Process
from chaos.schedule import COMPANIES, Fault, Schedule

LIMIT_S = 240.0
"""Seconds after the last change of faults, within which the task must end, or make the model that a fault awaits."""


@dataclass
class Outcome:
    """What a history has shown.

    Attributes:
        findings: What went wrong; empty if the task has ended correctly.
        faults: The faults that were caused.
        model_after_s: Seconds from a fault that did not heal, until the other companies had made a model.
    """

    findings: list[str] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    model_after_s: float | None = None


@dataclass
class _Timed:
    """A fault of a burst that has begun."""

    fault: Fault
    start: float
    awaited_model: int
    healing: ExitStack | None = None


class History:
    """One run of a schedule. Its folder gets the jobs' logs, and the times of the faults."""

    def __init__(self, companies: Companies, schedule: Schedule, logs: Path) -> None:
        self._companies = companies
        self._schedule = schedule
        self._folder = logs / schedule.task
        self._jobs = [self._job(company) for company in COMPANIES]
        self._faults: list[_Timed] = []
        self._outcome = Outcome()
        self._changed_at = self._queried_at = time.monotonic()

    def run(self) -> Outcome:
        """Return the outcome, with all faults healed and no job left."""
        companies, schedule = self._companies, self._schedule
        self._folder.mkdir()
        self._note(str(schedule))
        before = oracle.balances(companies)
        self._create_task()
        for index, burst in enumerate(schedule.bursts):
            (self._folder / f"{index}.burst").write_text(json.dumps([burst.companies, burst.step, burst.round]))
        companies.processes += self._jobs
        try:
            has_ended = self._run_jobs()
        finally:
            for process in self._jobs:
                process.kill()
                companies.processes.remove(process)
            for timed in self._faults:
                if timed.healing is not None:
                    timed.healing.close()
        companies.wait_until_healthy()
        logs = {process.company: process.log.read_text() for process in self._jobs}
        self._outcome.findings += oracle.check_jobs(logs, self._outcome.faults)
        if has_ended:
            self._outcome.findings += oracle.check_task(companies, schedule, logs, before)
        else:
            self._note(repr(companies.call(1, lambda ledger: ledger.status(schedule.task))))
        return self._outcome

    def _job(self, company: int) -> Process:
        arguments = (self._companies.profile(company), company, self._schedule.task, self._folder)
        command = [sys.executable, "-m", "chaos.job", *map(str, arguments)]
        return Process(company, "job", command, self._folder, os.environ, self._folder / f"job-org{company}.log")

    def _create_task(self) -> None:
        task = self._schedule.task
        with self._companies.member(1) as me:
            me.create_task(task, fl.weights_of(job.initial_model(task)), **self._schedule.settings)
        for company in COMPANIES:  # Another company's peer has the block a little later.
            self._companies.call(company, lambda ledger: ledger.task(task))

    def _run_jobs(self) -> bool:
        """Return whether all jobs have returned in time."""
        while not all(process.has_finished for process in self._jobs):
            begun = list(self._folder.glob("*.begun"))
            for file in begun:
                burst = self._schedule.bursts[int(file.stem)]
                now = time.monotonic()
                self._faults += [_Timed(fault, now + fault.after_s, burst.round + 1) for fault in burst.faults]
            self._cause_and_heal()
            for file in begun:
                file.unlink()
            self._companies.tend()
            if time.monotonic() > self._changed_at + LIMIT_S:
                waiting = ", ".join(f"org{each.company}" for each in self._jobs if not each.has_finished)
                remaining = "".join(f", with {timed.fault}" for timed in self._faults)
                self._outcome.findings.append(f"after {LIMIT_S:.0f} s, the jobs of {waiting} still run{remaining}")
                return False
            time.sleep(0.05)
        return True

    def _cause_and_heal(self) -> None:
        for timed in list(self._faults):
            if timed.healing is None and time.monotonic() >= timed.start:
                timed.healing = ExitStack()
                timed.healing.enter_context(caused(timed.fault, self._companies))
                timed.start = self._changed_at = time.monotonic()
                self._outcome.faults.append(timed.fault)
                self._note(f"caused: {timed.fault}")
            elif timed.healing is not None and self._is_over(timed):
                timed.healing.close()
                self._faults.remove(timed)
                self._changed_at = time.monotonic()
                self._note(f"healed: {timed.fault}")

    def _is_over(self, timed: _Timed) -> bool:
        if timed.fault.lasts_s is not None:
            return time.monotonic() >= timed.start + timed.fault.lasts_s
        # A question to a frozen peer would delay the other faults.
        if len(self._faults) > 1 or time.monotonic() < self._queried_at + 1:
            return False
        self._queried_at = time.monotonic()
        others = (company for company in COMPANIES if company != timed.fault.company)
        if all(self._newest_model(company) >= timed.awaited_model for company in others):
            self._outcome.model_after_s = time.monotonic() - timed.start
            return True
        return False

    def _newest_model(self, company: int) -> int:
        """Return the number of the newest model at a company's peer; 0 if that does not answer."""
        with suppress(fl.FabricFLError), self._companies.ledger(company, patience_s=0) as ledger:
            return ledger.head(self._schedule.task).j
        return 0

    def _note(self, text: str) -> None:
        with (self._folder / "faults.log").open("a") as log:
            print(time.strftime("%H:%M:%S"), text, file=log)
