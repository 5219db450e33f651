"""Run the histories in separate namespaces, so that no rule, mount or process affects the machine or remains."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from chaos import recovery
from chaos.companies import Companies
from chaos.history import History
from chaos.schedule import draw_schedule
from fabric_fl.network.engine import missing_programs
from hlf.osutil import child_process

_TESTS = Path(__file__).resolve().parents[1]
_TOOLS = ("ip", "mkfs.ext4", "mount", "nft", "setpriv", "unshare")
# The shell is the namespace's first process: it reaps orphans, and when it ends, the kernel ends all the others.
_ISOLATED = ("unshare", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", '"$@"; exit $?', "sh")
_INTERFACES = (  # A peer needs an address besides loopback's.
    "link set lo up",
    "link add near type veth peer name far",
    "address add 192.0.2.1/24 dev near",
    "link set near up",
    "link set far up",
)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m chaos", description="Combine faults on Hyperledger Fabric.")
    parser.add_argument("part", nargs="?", choices=("histories", "recovery"), default="histories")
    parser.add_argument("--seed", type=int, default=1, help="the first history's seed")
    parser.add_argument("--histories", type=int, default=30, help="how many seeds to try")
    parser.add_argument("--isolated-in", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.isolated_in is not None:
        return _run(options)
    missing = [*missing_programs(os.environ), *(tool for tool in _TOOLS if shutil.which(tool) is None)]
    if missing or os.geteuid():
        lack = f"{', '.join(missing)} not found on PATH or in FABRIC_BIN" if missing else "you are not root"
        print(f"make chaos cannot run: {lack}. tests/README.md says what it needs.", file=sys.stderr)
        return 2
    return _run_isolated()


def _run_isolated() -> int:
    with tempfile.TemporaryDirectory(prefix="chaos-") as folder:
        search_path = os.pathsep.join(filter(None, (str(_TESTS), os.environ.get("PYTHONPATH"))))
        variables = os.environ | {"PYTHONPATH": search_path, "XDG_STATE_HOME": folder, "OMP_NUM_THREADS": "1"}
        variables |= {"FABRIC_RUNTIME": "native", "TMPDIR": folder}
        command = [*_ISOLATED, sys.executable, "-m", "chaos", *sys.argv[1:], "--isolated-in", folder]
        child = child_process.start(command, env=variables, as_group=True)
        try:
            return child.wait()
        except KeyboardInterrupt:
            return 130
        finally:
            child_process.end(child)


def _run(options: argparse.Namespace) -> int:
    if os.getppid() != 1:
        raise SystemExit("--isolated-in is only for a run in its own namespaces: leave it out.")
    for command in _INTERFACES:
        subprocess.run(["ip", *command.split()], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700", "tmpfs", options.isolated_in], check=True)
    logs = _TESTS.parent / "build" / "chaos" / time.strftime("%Y%m%d-%H%M%S")
    logs.mkdir(parents=True)
    print(f"The logs are in {logs}.", flush=True)
    companies = Companies(options.isolated_in, logs)
    companies.register()
    companies.wait_until_healthy()
    if options.part == "recovery":
        findings = list(recovery.measure(companies, logs))
    else:
        findings = list(_run_histories(companies, range(options.seed, options.seed + options.histories), logs))
    print("", *findings or ["All tasks have ended correctly."], sep="\n")
    return 1 if findings else 0


def _run_histories(companies: Companies, seeds: range, logs: Path) -> Iterator[str]:
    """Print each seed's schedule and outcome, and yield what has gone wrong."""
    for seed in seeds:
        schedule = draw_schedule(seed)
        print(schedule, flush=True)
        began = time.monotonic()
        outcome = History(companies, schedule, logs).run()
        if not outcome.faults:
            outcome.findings.append("no fault was caused")
        verdict = "; ".join(outcome.findings) or "correct"
        print(f"  {len(outcome.faults)} faults, {time.monotonic() - began:.0f} s: {verdict}", flush=True)
        yield from (f"`make chaos SEED={seed} HISTORIES=1`: {finding}" for finding in outcome.findings)


if __name__ == "__main__":
    sys.exit(main())
