"""Run the demo: four clinics train a birth-weight model with TensorFlow Federated, and an auditor recomputes it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import fabric_fl as fl
from demo import interrupt
from demo.answer import answer
from demo.enrol import enrol
from demo.report import DemoRun, ledger_facts
from fabric_fl import network as networks
from fabric_fl.cli.examples.run import (
    BUDGET,
    HIDDEN,
    HOLDOUT,
    SCHEMA,
    ExampleError,
    RunningExample,
    training_of,
    write_files,
)
from fabric_fl.examples.datasets import EXAMPLES
from fabric_fl.learning.tff.runtime import federated

TASK = "hospital"


def run(home: Path, *, masked: bool) -> DemoRun:
    """Start a local network in `home`, train the clinics' common model on it, audit it, and return the results."""
    if (home / ".network").exists():
        raise ExampleError(f"there is a network in {home} already", remedy="Name another folder with --home.")
    trade = EXAMPLES[TASK]
    print(f"{trade.question} Four clinics train one model, and share no record.\nData: {trade.credit}.", flush=True)
    with ExitStack() as resources:
        files = write_files(trade, home, lambda _: None)
        tables = {site.name: file for site, file in files.values()}
        with ThreadPoolExecutor(1) as loader:
            loader.submit(federated, "learning.models.keras_utils")  # TensorFlow starts while the network does.
            engine = os.environ.get("ENGINE") or "auto"
            network = resources.enter_context(
                fl.local_network(list(tables), tokens=BUDGET, engine=engine, directory=home / ".network")
            )
        interrupt.check()
        engine = networks.status(home / ".network").plan.engine
        print(f"The network runs on {'Hyperledger Fabric' if engine == 'fabric' else 'devnet, the embedded ledger'}.")
        sys.stdout.flush()

        creator, auditor, *_ = network.values()
        creator.create_task(
            TASK,
            {"kind": "keras", "hidden": HIDDEN},
            data=home / SCHEMA,
            rounds=trade.rounds,
            training=training_of(trade),
            budget=BUDGET,
            masking={"groups": 1} if masked else None,
        )
        result = network.train(TASK, tables, holdout=HOLDOUT)

        example = RunningExample(TASK, home, engine, files, lambda _: None)
        with _audit_process(auditor.profile) as audit:
            outcomes = example.compared({me.profile: me.evaluate(result.committed)["loss"] for me in network.values()})
            expected = answer(creator, result.committed, [site for site, _ in files.values()])
            facts = ledger_facts(creator, result, example)
            return DemoRun(engine, result, outcomes, expected, facts, _wait_for_audit_result(audit))


@contextmanager
def _audit_process(folder: Path) -> Iterator[subprocess.Popen[str]]:
    """Yield a running `fabric-fl audit` process that recomputes the demo's task under a newly enrolled identity."""
    enrol(folder)
    command = [str(Path(sys.executable).with_name("fabric-fl")), "audit", TASK, "--profile", str(folder)]
    pipe = subprocess.PIPE
    with subprocess.Popen([*command, "--format", "json"], stdout=pipe, stderr=pipe, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def _wait_for_audit_result(audit: subprocess.Popen[str]) -> dict[str, int | bool]:
    output, errors = audit.communicate()
    if not output:
        raise SystemExit(f"The audit failed: {errors.strip()}")
    verdict = json.loads(output)
    return {"rounds": len(verdict["rounds"]), "identical": verdict["identical"]}
