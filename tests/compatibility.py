"""Run everything on Fabric's own programs and write what happened to docs/compatibility.json: `make test-fabric`.

That file keeps the last run on each minor version of Fabric; FABRIC_BIN leads to the one that is tried. The table on
the page Installing is made from it. `python tests/compatibility.py SUITE…` runs some suites.
Each run records the digest of the contract that it tested. When the contract changes, the page must say that its runs
are of an earlier one: `python tests/compatibility.py --page` writes that.

With --deployment, it runs the units and the images instead, and records that in the same file: `make test-deployment`.
`--deployment image` runs only the images' contents, which need neither systemd nor Fabric.
With --docker, it does so with the tests on a real Docker engine: `make test-docker`.
"""

from __future__ import annotations

import atexit
import datetime
import json
import os
import platform
import shutil
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as ET
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parent.parent
sys.path[:0] = [str(ROOT / "tests" / folder) for folder in ("support", "integration", "deployment")]

from docker_engine import engine_versions, missing_for_docker  # noqa: E402 -- after its directory is known
from fabric_programs import MISSING  # noqa: E402
from hosts import missing_for_hosts, remove_abandoned  # noqa: E402
from images import KEPT_VARIABLE, available_images  # noqa: E402
from torch_program import torch_image  # noqa: E402

from fabric_fl import __version__  # noqa: E402
from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program  # noqa: E402
from fabric_fl.network.fabric.tools import Tools  # noqa: E402
from fl_chaincode.release import rules_digest  # noqa: E402

RECORD = ROOT / "docs" / "compatibility.json"
PAGE = ROOT / "docs/start/installing.md"
SCHEMA = 2
SUPPORTED = {
    "Hyperledger Fabric": "2.5 LTS, 3.0 and 3.1",
    "Fabric CA": "1.5",
}
_ON_DEVNET = "3.11, 3.14 and 3.15 on devnet"
_MARKS = ("<!-- compatibility -->\n", "<!-- /compatibility -->")
DEMO = "demo"
SUITES = {
    "conformance on Fabric": ({"CONFORMANCE_ENGINE": "fabric"}, ["tests/conformance"]),
    "conformance on devnet": ({"CONFORMANCE_ENGINE": "devnet"}, ["tests/conformance"]),
    "networks, tasks and Fabric's own programs": (
        {},
        ["tests", "--ignore=tests/conformance", "-m", "fabric", "@tests/side_by_side"],
    ),
}
_CASES = ("-o", "pythonpath=tests/support tests/integration", "-o", "python_files=*_cases.py")
DEPLOYMENT = {
    "deployment": [*_CASES, "tests/integration/test_year_fabric.py", "tests/deployment", "@tests/side_by_side"],
    "image": [*_CASES, "tests/deployment/contents_cases.py"],
}
"""The whole of `make test-deployment`, and its part. Each has its own record."""
DOCKER_PARTS = ("network", "site", "samples", "image", "restart")
"""The files of tests/containers. Each has its own record, so that it can be repeated alone."""


def main() -> int:
    """Run all of it, or the suites that are named, and return the process's exit code.

    With --table it prints the page's table instead, and with --page it writes that table into the page.
    """
    if sys.argv[1:] == ["--page"]:
        PAGE.write_text(with_table(PAGE.read_text(), table(json.loads(RECORD.read_text()))))
        return 0
    if sys.argv[1:] == ["--table"]:
        print(table(json.loads(RECORD.read_text())), end="")
        return 0
    if sys.argv[1:2] == ["--deployment"]:
        return deployment(*sys.argv[2:3])
    if sys.argv[1:2] == ["--docker"]:
        return docker(sys.argv[2:] or DOCKER_PARTS)
    if MISSING:
        print(
            f"make test-fabric: {', '.join(MISSING)} not found on PATH or in FABRIC_BIN, and this is about them.",
            file=sys.stderr,
        )
        return 2
    asked = sys.argv[1:] or [*SUITES, DEMO]
    if unknown := [name for name in asked if name not in (*SUITES, DEMO)]:
        print(f"no suite is named {', '.join(unknown)}; there are {', '.join([*SUITES, DEMO])}", file=sys.stderr)
        return 2
    run, checks = made(asked)
    before = json.loads(RECORD.read_text())["runs"]
    minor = minor_version(run["versions"]["Hyperledger Fabric"])
    return write({"runs": dict(sorted({**before, minor: run}.items()))}, checks)


def deployment(part: str = "deployment") -> int:
    """Run the units under systemd and the images' contents, record that, and return the process's exit code."""
    if part not in DEPLOYMENT:
        print(f"no part is named {part}; there is only image", file=sys.stderr)
        return 2
    is_whole = part == "deployment"
    fabric = ["Fabric's programs on PATH or in FABRIC_BIN"] if is_whole and MISSING else []
    if missing := [*missing_for_hosts(with_systemd=is_whole), *fabric]:
        print(f"make test-deployment needs {', '.join(missing)}.", file=sys.stderr)
        return 2
    before = tree()
    remove_abandoned()
    atexit.register(remove_abandoned)
    with available_images() as images, tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
        torch_image(images)  # All files of tests need it or its base, and they run side by side.
        checks = suite(part, {KEPT_VARIABLE: str(images.folder)}, DEPLOYMENT[part], Path(folder) / "report.xml")
    tested = versions() if is_whole else {"Python": platform.python_version()}
    return write({part: described(before, checks, tested)}, checks)


def docker(parts: Sequence[str]) -> int:
    """Run files of tests on a real Docker engine, record each, and return the process's exit code."""
    if unknown := [part for part in parts if part not in DOCKER_PARTS]:
        print(f"no part is named {', '.join(unknown)}; there are {', '.join(DOCKER_PARTS)}", file=sys.stderr)
        return 2
    if missing := missing_for_docker(parts):
        print(f"make test-docker needs {'; '.join(missing)}.", file=sys.stderr)
        return 2
    status = 0
    for part in parts:
        before = tree()
        with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
            checks = suite(part, {}, [f"tests/containers/{part}_cases.py"], Path(folder) / "report.xml")
        if all(check["outcome"] == "skipped" for check in checks):
            print(f"{part} was skipped, and its last record is kept: {checks[0]['reason']}", file=sys.stderr)
            continue
        run = {"contract": rules_digest()} | described(before, checks, engine_versions())
        status |= write({"docker": json.loads(RECORD.read_text()).get("docker", {}) | {part: run}}, checks)
    return status


def write(changes: dict[str, Any], checks: list[dict]) -> int:
    """Change the record and the page, print the checks that did not pass, and return the process's exit code."""
    record = json.loads(RECORD.read_text()) | {"schema": SCHEMA} | changes
    RECORD.write_text(json.dumps(record, indent=1) + "\n")
    PAGE.write_text(with_table(PAGE.read_text(), table(record)))
    for check in checks:
        if check["outcome"] != "passed":
            why = f" ({check['reason']})" if "reason" in check else ""
            print(f"{check['outcome']}: {check['suite']}: {check['check']}{why}", file=sys.stderr)
    passed, failed = (sum(check["outcome"] == name for check in checks) for name in ("passed", "failed"))
    print(f"{passed} of {len(checks)} checks passed; written: {RECORD.relative_to(ROOT)}, {PAGE.name}")
    return 1 if failed else 0


def made(asked: list[str]) -> tuple[dict[str, Any], list[dict]]:
    """Run suites on the programs that are found, and return the run's record and all its checks."""
    before, contract = tree(), rules_digest()
    checks: list[dict] = []
    demos: dict[str, list[str]] = {}
    with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
        for name, (environment, arguments) in SUITES.items():
            if name in asked:
                checks += suite(name, environment, arguments, Path(folder) / "report.xml")
        if DEMO in asked:
            demos = {engine: demo(engine, Path(folder) / engine) for engine in ("devnet", "fabric")}
            equal = bool(demos["devnet"]) and demos["devnet"] == demos["fabric"]
            checks.append({"suite": DEMO, "check": "the same digests on both engines", "outcome": outcome(equal)})
    compared = {"numpy task": digests(checks), DEMO: demos}
    kept = {"contract": contract, "digests": {name: digests for name, digests in compared.items() if digests}}
    return kept | described(before, checks, versions()), checks


def described(before: tuple[str, str], checks: list[dict], tested: dict[str, str]) -> dict[str, Any]:
    """Return the record of a run's checks, given the `tree` at its start and the versions that it has tested."""
    return {
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "commit": before[0],
        "fabric-fl": __version__,
        # also when somebody changed or committed something while this ran
        "uncommitted_changes": bool(before[1]) or tree() != before,
        "versions": tested,
        "machine": f"{platform.system()} {platform.machine()}, {os.cpu_count()} cores",
        "summary": summary(checks),
        "checks": [check for check in checks if check["outcome"] != "passed"],
    }


def suite(name: str, environment: dict[str, str], arguments: list[str], report: Path) -> list[dict]:
    """Run pytest and return a record for each test."""
    command = [sys.executable, "-m", "pytest", "-q", f"--junitxml={report}", "-o", "junit_family=xunit1", *arguments]
    with subprocess.Popen(command, cwd=ROOT, env={**os.environ, **environment}) as pytest:
        while pytest.poll() is None:
            with suppress(KeyboardInterrupt):  # Ctrl-C reaches pytest too, which must still remove what it has started.
                pytest.wait()
    if pytest.returncode not in (0, 1):  # The report of an interrupted run lacks the tests that it has not reached.
        sys.exit(f"{name}: pytest did not finish, so this is not recorded.")
    return [read(name, case) for case in ET.parse(report).iter("testcase")]


def read(name: str, case: ET.Element) -> dict:
    """Return what a test case of a JUnit report says."""
    outcomes = {"failure": "failed", "error": "failed", "skipped": "skipped"}
    module = case.get("classname", "").removeprefix("tests.")
    record = {"suite": name, "check": f"{module}: {case.get('name')}", "outcome": "passed"}
    for child in case:
        if child.tag in outcomes:
            record["outcome"] = outcomes[child.tag]
            if child.tag == "skipped":
                record["reason"] = child.get("message", "")
    values = {property_.get("name"): property_.get("value") for property_ in case.iter("property")}
    return record | ({"values": values} if values else {})


def demo(engine: str, output: Path) -> list[str]:
    """Run the demo and return the digests of its committed models; none where it failed."""
    home = output / "network"
    command = [sys.executable, "-m", "examples.demo", "--home", str(home), "--output", str(output)]
    done = subprocess.run(command, cwd=ROOT, env={**os.environ, "ENGINE": engine}, check=False)
    if done.returncode:
        kept = tempfile.mkdtemp(prefix="fabric-fl-demo-logs-")
        shutil.copytree(home / ".network" / "logs", kept, dirs_exist_ok=True)
        print(f"the demo on {engine} failed; its network's logs are in {kept}", file=sys.stderr)
        return []
    report = json.loads((output / "report.json").read_text())
    assert report["engine"] == engine
    return [round_["digest"] for round_ in report["rounds"] if round_["status"] == "committed"]


def digests(checks: list[dict]) -> dict[str, list[str]]:
    """Return the digests that a test recorded for each engine; nothing where that test did not run."""
    values = next((check["values"] for check in checks if "digests_on_fabric" in check.get("values", {})), None)
    return (
        {}
        if values is None
        else {engine: json.loads(values[f"digests_on_{engine}"]) for engine in ("devnet", "fabric")}
    )


def table(record: dict[str, Any]) -> str:
    """Return the page's table of what was tested, and what did not pass."""
    runs = list(record["runs"].values())
    rows = ["| | tested | supported |", "|---|---|---|"]
    for name, supported in SUPPORTED.items():
        tested = dict.fromkeys(run["versions"][name] for run in runs)
        rows.append(f"| {name} | {', '.join(tested)} | {supported} |")
    pythons = ", ".join(dict.fromkeys(minor_version(run["versions"]["Python"]) for run in runs))
    rows.append(f"| Python | {pythons} on Fabric; {_ON_DEVNET} | 3.11 and newer; TensorFlow Federated 3.11 |")
    rows.append(
        "| Downloading Fabric | from a mirror; not from the official host | Linux and macOS, x86-64 and ARM64 |"
    )
    if parts := record.get("docker"):
        rows.append(f"| Docker | {tested_in_docker(parts)} | Engine 20.10 and newer, with Compose 2 and newer |")
    if run := record.get("deployment"):
        tested = f"{which_code([run])}: a real systemd, and the chart's pod in the image's contents; no kubelet"
        rows.append(f"| Deployment | {tested}{shortfall([run])} | systemd and Kubernetes |")
    if run := record.get("image"):
        tested = f"{which_code([run])}: the demo, the contract and the chart's pod in the images' contents; no engine"
        rows.append(f"| Images | {tested}{shortfall([run])} | Linux x86-64 |")
    failures = [line for run in runs for line in said(run)]
    return "\n".join(
        [
            *rows,
            "",
            *([*failures, ""] if failures else []),
            which_contract(runs, rules_digest()),
            "[The record](../compatibility.json) has the totals, and says which checks were skipped, and why.",
            "devnet [differs from Fabric](../reference/devnet.md#what-is-different) in some respects.",
            "",
        ]
    )


def minor_version(version: str) -> str:
    """Return the first two numbers of a version."""
    return ".".join(version.split(".")[:2])


def tested_in_docker(parts: dict[str, Any]) -> str:
    """Return what the page's table says of the engines and images in the records of `make test-docker`."""
    text = "Engine {}, with images of Fabric {Hyperledger Fabric} that were {Fabric's images}"
    used = [run["versions"] for run in parts.values()]
    tested = "; ".join(dict.fromkeys(text.format(minor_version(each["Docker Engine"]), **each) for each in used))
    lacking = ", ".join(part for part in DOCKER_PARTS if part not in parts)
    untested = "[no Docker Desktop or ARM64](../operate/docker.md#what-was-tested)"
    said = f"{which_code(parts.values())}: {tested}; {untested}{shortfall(parts.values())}"
    return said + f". These parts of `make test-docker` have no finished run: {lacking}" * bool(lacking)


def which_code(runs: Iterable[dict[str, Any]]) -> str:
    """Return the versions of fabric-fl that runs have tested."""
    return "fabric-fl " + " and ".join(dict.fromkeys(run["fabric-fl"] for run in runs))


def totals(runs: Iterable[dict[str, Any]]) -> Counter[str]:
    """Return how many checks of these runs had each outcome."""
    return sum((Counter(each) for run in runs for each in run["summary"].values()), Counter())


def shortfall(runs: Iterable[dict[str, Any]]) -> str:
    """Return what a row of the page's table adds about checks that failed or were skipped."""
    counts = totals(runs)
    if counts["failed"]:
        return f". **{counts.total() - counts['passed']} of {counts.total()} checks did not pass**"
    return ". Some checks were skipped" if counts["skipped"] else ""


def which_contract(runs: list[dict[str, Any]], present: str) -> str:
    """Return the page's sentence that says whether the runs tested the contract with the digest `present`."""
    earlier = [run["versions"]["Hyperledger Fabric"] for run in runs if run.get("contract") != present]
    if not earlier:
        return "These runs tested the present contract."
    return f"On Fabric {' and '.join(earlier)}, an earlier version of the contract was tested."


def said(run: dict[str, Any]) -> list[str]:
    """Return what the page says of the run on one version: nothing where every check passed."""
    counts = totals([run])
    skipped = sorted({check["reason"] for check in run["checks"] if "reason" in check})
    total = sum(counts.values()) - counts.get("skipped", 0)
    failed = total - counts.get("passed", 0)
    per_suite = ", ".join(
        f"{sum(count for name, count in each.items() if name != 'skipped')} {suite_}"
        for suite_, each in run["summary"].items()
    )
    verdict = "every one passed" if not failed else f"**{failed} of them did not pass**"
    if run["digests"]:
        equal = all(digests["devnet"] and digests["devnet"] == digests["fabric"] for digests in run["digests"].values())
        verdict += f"; {'equal digests' if equal else '**different digests**'} of the committed models on both engines"
    if skipped:
        verdict += f". {counts['skipped']} do not apply there: {'; '.join(skipped)}"
    if "**" not in verdict:
        return []
    changed = " with changes that were not committed" if run["uncommitted_changes"] else ""
    return [
        f"- Fabric {run['versions']['Hyperledger Fabric']}, {run['date']}, commit {run['commit'][:7]}{changed}, "
        f"{run['machine']}: {total} checks",
        f"  ({per_suite}), {verdict}.",
    ]


def with_table(page: str, table_: str) -> str:
    """Return the page with another table between its marks."""
    before, start, rest = page.partition(_MARKS[0])
    _, end, after = rest.partition(_MARKS[1])
    if not (start and end):
        raise ValueError(f"{PAGE.name} has no marks {' … '.join(_MARKS)}")
    return before + start + table_ + end + after


def summary(checks: list[dict]) -> dict[str, dict[str, int]]:
    """Return how many checks of each suite had which outcome."""
    counted: dict[str, dict[str, int]] = {}
    for check in checks:
        suite_ = counted.setdefault(check["suite"], {})
        suite_[check["outcome"]] = suite_.get(check["outcome"], 0) + 1
    return counted


def versions() -> dict[str, str]:
    """Return which programs were tried."""
    binaries = {name: path for name in FABRIC_PROGRAMS if (path := find_program(name, os.environ))}
    authority = subprocess.run(
        [binaries["fabric-ca-server"], "version"], capture_output=True, text=True, check=True
    ).stdout
    said = next((line.split()[-1] for line in authority.splitlines() if "Version:" in line), "unknown")
    return {
        "Hyperledger Fabric": ".".join(map(str, Tools(binaries).version())),
        "Fabric CA": said.removeprefix("v"),
        "Python": platform.python_version(),
    }


def tree() -> tuple[str, str]:
    """Return the commit and what differs from it; the files that a run writes do not count."""
    written = [f":!{file.relative_to(ROOT)}" for file in (RECORD, PAGE)]
    return git("rev-parse", "HEAD"), git("status", "--porcelain", "--", ".", *written)


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=True).stdout.strip()


def outcome(passed: bool) -> str:
    return "passed" if passed else "failed"


if __name__ == "__main__":
    sys.exit(main())
